//! Leases: which servers get one, how long it lasts, and for which slots it counts (R9, R13 to R15).

use std::time::Duration;

use crate::config::Config;
use crate::types::{ServerId, Time, Version};

/// Returns when a lease began: when its holder **sent** the lease renewal that the grantor echoed (R13). The grantor counts from
/// when it received that lease renewal, so the holder's lease always ends first. `now` is when the grant arrived.
pub(crate) fn began_at(sent_at: Time, now: Time) -> Time {
    if mutant!("lease counted from receipt") { now } else { sent_at }
}

/// Returns how long a primary's lease lasts. This is shorter than the failure timeout, after which
/// a replica asks to replace the primary (R13).
pub(crate) fn primary_lease(config: &Config) -> Duration {
    if mutant!("lease longer than the grace") { config.grace * 4 } else { config.lease }
}

/// Returns how long a grant is remembered. A grant carries a primary's lease and a read lease, so
/// the longer of the two counts.
pub(crate) fn remembered_for(config: &Config) -> Duration {
    primary_lease(config).max(config.read_lease)
}

/// Returns whether a lease counts for a slot (R9). The maps of both the grantor and the holder must have the slot's newest change.
/// `granted` is the version of the grantor's map, `changed` the slot's newest change, and `at` the version of the holder's map.
pub(crate) fn counts_for_slot(granted: Version, changed: Version, at: Version) -> bool {
    if mutant!("a pair's grant used for a slot that changed since") {
        return true;
    }
    granted >= changed && (granted <= at || mutant!("a grant of a newer map used"))
}

/// Returns the replicas from which a primary must hold leases before the read leases that it grants
/// count: all of them (R14). Otherwise a replica could read under a lease from a primary that has
/// been replaced.
pub(crate) fn primary_needs(backups: &[ServerId]) -> &[ServerId] {
    if mutant!("read lease granted without own lease") { &[] } else { backups }
}

/// Returns whether this server stops granting leases to a peer because the peer is stalled.
/// Otherwise the peer's leases would never end, and it could not be replaced (R27).
pub(crate) fn is_withheld(is_stalled: bool) -> bool {
    is_stalled && !mutant!("grants to a stalled server")
}

/// Returns how far this server's clock must fall behind to count as paused. The value is half the
/// lease margin, so that no unnoticed pause exceeds the margin (R27).
pub(crate) fn clock_pause_min() -> Duration {
    Config::MARGIN_MIN * if mutant!("a pause as long as the margin unnoticed") { 4 } else { 1 } / 2
}

/// Returns whether a peer may be granted leases. Once this server has requested the peer's removal,
/// it grants none until the outcome is known (R15).
pub(crate) fn may_grant(is_accused: bool) -> bool {
    !is_accused || mutant!("grants while its removal is asked")
}
