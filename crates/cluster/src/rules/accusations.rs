//! Accusations: when a server may ask the ECS to remove another, and when the ECS believes it (R15, R16).

use std::time::Duration;

use crate::config::Config;
use crate::pauses::Pauses;
use crate::types::Time;

/// Returns how long a peer has been silent. Time before the peer was listed does not count, so a
/// server that has just started waits a full failure timeout. Pauses of this server do not count
/// either (R15).
pub(crate) fn silence(
    heard_at: Option<Time>,
    listed_at: Time,
    pauses: &Pauses,
    now: Time,
) -> Duration {
    if mutant!("no grace after a restart") {
        return now.since(heard_at.unwrap_or(Time(0)));
    }
    pauses.awake(heard_at.unwrap_or(listed_at).max(listed_at), now)
}

/// Returns how long a peer has not heard this server, judging by the peer's echoes. A replica that
/// cannot hear is removed before it accuses its healthy primary (R15).
pub(crate) fn deafness(
    echoed_at: Option<Time>,
    listed_at: Time,
    pauses: &Pauses,
    now: Time,
) -> Duration {
    if mutant!("a deaf backup kept") {
        return Duration::ZERO;
    }
    pauses.awake(echoed_at.unwrap_or(listed_at).max(listed_at), now)
}

/// Returns the failure timeout: how long a primary must be silent before a replica accuses it. By
/// then the primary's leases have ended (R15).
pub(crate) fn grace(config: &Config) -> Duration {
    if mutant!("grace shorter than the leases") { config.lease / 2 } else { config.grace }
}

/// Returns whether a peer that refuses connections has been silent for its `lease` plus a margin.
/// The refusal alone proves nothing, because a firewall may refuse connections to a working server
/// (R27).
pub(crate) fn is_gone(silence: Duration, lease: Duration, extra_wait: Duration) -> bool {
    silence >= Config::with_margin(lease).saturating_add(extra_wait)
        || mutant!("a refused connection taken for proof")
}

/// Returns the lease duration that an accuser waits out: the duration that the peer says it relies
/// on, not the accuser's own (R27).
pub(crate) fn awaited_lease(peers: Duration, own: Duration) -> Duration {
    if mutant!("the accuser's own lease awaited") { own } else { peers }
}

/// Returns whether a primary that was heard within the failure timeout may be accused. The leases
/// that this server granted it must have ended (R27).
pub(crate) fn are_grants_over(is_lease_over: bool) -> bool {
    is_lease_over
        || mutant!("a stalled primary accused while its lease lasts")
        || mutant!("a refused connection taken for proof")
}

/// Returns whether a replica must wait a full failure timeout before it accuses its primary. After
/// a restart the replica does not know which leases its previous incarnation granted (R27).
pub(crate) fn is_new_member(listed_for: Duration, grace: Duration) -> bool {
    listed_for < grace && !mutant!("grants of the life before forgotten")
}

/// Returns whether a server assumes that the fault is its own. If the server hears none of the
/// others, or none of them hears it, it waits longer before it accuses anyone (R15).
pub(crate) fn is_own_fault(is_cut_off: bool) -> bool {
    is_cut_off && !mutant!("who hears nobody accuses at once")
}

/// Returns whether the ECS believes an accusation. It does not if every peer suspects the accuser, unless the accused is suspected
/// too (R15).
pub(crate) fn is_believed(is_accuser_suspected: bool, is_accused_suspected: bool) -> bool {
    !is_accuser_suspected
        || is_accused_suspected
        || mutant!("an accuser believed whom everybody doubts")
}

/// Returns whether a server must fall silent, because records or a map have been waiting too long
/// to become durable (R16).
pub(crate) fn must_fall_silent(is_stuck: bool) -> bool {
    is_stuck && !mutant!("beacon sent although the data path stands still")
}
