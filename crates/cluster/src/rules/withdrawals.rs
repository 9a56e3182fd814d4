//! Permits: withdrawn *before* the event that reads must not miss.
//!
//! A permit lets other threads read a slot without asking the state machine. After it is withdrawn, a value that is still being
//! read with it is not returned.

use crate::permit::Permits;
use crate::types::SlotId;

/// Withdraws a slot's permit before a new epoch begins, because other servers may have become its members (R9).
pub(crate) fn before_epoch(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept in a new epoch") {
        permits.withdraw(slot);
    }
}

/// Withdraws a replica's permit before it appends a vote. The record does not name the keys that
/// the vote changes, so the permit cannot leave them out (R42).
pub(crate) fn before_pending_vote(permits: &Permits, slot: SlotId) {
    if !mutant!("a replica's permit kept over a vote") {
        permits.withdraw(slot);
    }
}

/// Withdraws a replica's permit before it appends a clearing, which deletes keys that it does not
/// name (R50).
pub(crate) fn before_pending_clearing(permits: &Permits, slot: SlotId) {
    if !mutant!("a replica's permit kept over a clearing") {
        permits.withdraw(slot);
    }
}

/// Withdraws a backup's permit before it confirms that it no longer reads, because its primary then removes it (R21).
pub(crate) fn before_removal(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept though reads are to stop") {
        permits.withdraw(slot);
    }
}

/// Withdraws a primary's permit before it requests a change of members, because from then on reads also need the lease of a joining
/// server (R22).
pub(crate) fn before_asking(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept though a joiner counts") {
        permits.withdraw(slot);
    }
}

/// Withdraws a primary's permit before it hands the slot over, because from then on it does not serve the slot (R23).
pub(crate) fn before_hand_over(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept while a slot is handed over") {
        permits.withdraw(slot);
    }
}

/// Withdraws a primary's permit before it says that it has voted, because from then on the vote's changes may be committed in
/// another slot (R42).
pub(crate) fn before_voting(permits: &Permits, slot: SlotId) {
    if !mutant!("a permit kept over a vote") {
        permits.withdraw(slot);
    }
}
