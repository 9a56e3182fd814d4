//! Read permits: a permit is withdrawn *before* any event that reads must not miss.
//!
//! A permit lets other threads read a slot without asking the state machine. Once the permit is
//! withdrawn, a read that is still in progress under it does not return its value.

use crate::permit::Permits;
use crate::types::SlotId;

/// Withdraws a slot's permit before a new epoch begins, because other servers may have become its members (R9).
pub(crate) fn before_epoch(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept in a new epoch") {
        permits.withdraw(slot);
    }
}

/// Withdraws a replica's permit before the replica appends a vote. The vote's record does not name
/// the keys that the vote changes, so the permit cannot exclude them (R42).
pub(crate) fn before_pending_vote(permits: &Permits, slot: SlotId) {
    if !mutant!("a replica's permit kept over a vote") {
        permits.withdraw(slot);
    }
}

/// Withdraws a replica's permit before the replica appends a clearing. A clearing deletes keys
/// without naming them (R50).
pub(crate) fn before_pending_clearing(permits: &Permits, slot: SlotId) {
    if !mutant!("a replica's permit kept over a clearing") {
        permits.withdraw(slot);
    }
}

/// Withdraws a replica's permit before the replica confirms that it no longer reads, because its
/// primary then removes it (R21).
pub(crate) fn before_removal(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept though reads are to stop") {
        permits.withdraw(slot);
    }
}

/// Withdraws a primary's permit before the primary requests a change of members, because from then
/// on reads also need the lease of a joining server (R22).
pub(crate) fn before_asking(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept though a joiner counts") {
        permits.withdraw(slot);
    }
}

/// Withdraws a primary's permit before a hand-over, because from then on the primary does not serve
/// the slot (R23).
pub(crate) fn before_hand_over(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept while a slot is handed over") {
        permits.withdraw(slot);
    }
}

/// Withdraws a primary's permit before the primary reports its vote, because from then on the
/// vote's changes may be committed in another slot (R42).
pub(crate) fn before_voting(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept over a vote") {
        permits.withdraw(slot);
    }
}
