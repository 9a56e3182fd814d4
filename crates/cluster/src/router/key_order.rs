//! Preserves the order of each slot's commands after a round in which some of them have failed
//! (R30).
//!
//! If a read was answered before the retry of an earlier command, the read is repeated. It is
//! refused instead if a later write may have been executed. Reads of one slot that are tried
//! together go to one server. Otherwise the first could wait at the primary and see a new value,
//! while a replica gives the second an old value.

use std::collections::BTreeSet;

use super::event::{Route, Settings};
use super::routed::{RouteState, Routed};
use crate::rules::pipelines;

/// Returns whether a later write of a failed command's slot may have been executed. Another try
/// would then take effect out of order.
pub(super) fn is_overtaken(failed: &Routed, later: &[Routed], settings: Settings) -> bool {
    let mut ordered =
        later.iter().filter(|other| must_keep_order(&other.route, &failed.route, settings));
    // Two writes with unknown outcomes may both be retried. They keep their order, because a slot
    // accepts no lower request number after a higher one.
    ordered.any(|other| other.may_have_written() && (other.is_ended() || !failed.is_lost))
}

/// Returns whether a write's unknown outcome can no longer be learned, because one of `others` has
/// ended with a higher request number. A slot remembers only a client's last request (R24).
pub(super) fn is_forgotten(failed: &Routed, others: &[Routed]) -> bool {
    let replaces_it = |other: &Routed| {
        other.is_ended() && other.route.slot == failed.route.slot && other.request > failed.request
    };
    failed.is_lost && others.iter().any(replaces_it)
}

/// Repeats the reads that were answered before a failed command of their slot, although they come
/// after it.
pub(super) fn repeat_early_reads(failed: &Route, later: &mut [Routed], settings: Settings) {
    let mut rest = later;
    while let [read, behind @ ..] = rest {
        let has_read = matches!(&read.state, RouteState::Ended(reply) if reply.is_reading());
        if has_read && must_keep_order(&read.route, failed, settings) {
            read.reopen();
            // The read's second try would come too late if a later write has been executed.
            let overtakes =
                |other: &Routed| other.may_have_written() && other.route.slot == read.route.slot;
            if pipelines::is_given_up(behind.iter().any(overtakes)) {
                read.give_up();
            }
        }
        rest = behind;
    }
}

/// Sends all reads of a slot to the primary if the replica has refused one of them. At two servers
/// the reads would have no order, and the later read could see the older state.
pub(super) fn keep_reads_together(round: &mut [Routed]) {
    let missed = round.iter().filter(|routed| routed.has_missed);
    let missed_slots: BTreeSet<_> = missed.map(|routed| routed.route.slot).collect();
    for routed in round.iter_mut().filter(|routed| routed.is_open()) {
        routed.has_missed = missed_slots.contains(&routed.route.slot);
    }
}

/// Returns whether two commands of a series must take effect in order. On a standalone server all
/// commands must.
fn must_keep_order(a: &Route, b: &Route, settings: Settings) -> bool {
    settings.is_standalone || a.slot == b.slot
}
