//! The order of a connection's commands (R30), and what may be repeated (R24, R31).

use crate::types::SlotId;

/// Returns whether a command may be sent together with the previous command. It may if both are for
/// the same slot, because a slot's log is ordered. Two slots commit in any order, so a key that
/// refers to another key could become visible before that key (R30).
pub(crate) fn may_overlap(slot: SlotId, slot_before: SlotId) -> bool {
    slot == slot_before || mutant!("a series across slots")
}

/// Returns whether a read queues behind a read that waits in the same slot. It always does;
/// otherwise a connection's later read could show an older state than its earlier read (R30).
pub(crate) fn stays_behind_waiting_read() -> bool {
    !mutant!("a read that passes a waiting read")
}

/// Returns whether a series of commands waits until the previous series has ended. It always does;
/// otherwise a lock could be released before the write that it guards (R30).
pub(crate) fn waits_for_earlier_series() -> bool {
    !mutant!("a run that overlaps the one before it")
}

/// Returns whether a command is abandoned instead of retried. It is abandoned if a later write to
/// its slot may have been executed, because a retry would take effect after that write (R30).
pub(crate) fn is_given_up(is_overtaken: bool) -> bool {
    is_overtaken && !mutant!("an overtaken command tried again")
}

/// Returns whether a failed write halts the later writes of its pipeline. It always does; otherwise
/// a key could be stored that refers to data whose write has failed (R183).
pub(crate) fn halts_after_failure() -> bool {
    !mutant!("a write executed behind a failed one")
}

/// Returns whether a write is retried with the same request number. It keeps the number if an
/// earlier attempt may have been executed (R24). A refused write gets a new number, since its slot
/// may have seen higher numbers.
pub(crate) fn keeps_its_number(is_lost: bool) -> bool {
    is_lost && !mutant!("a lost write sent with a new number")
}

/// Returns whether a client may repeat a pipeline that has timed out. It may if none of the
/// pipeline's writes can have been executed (R31).
pub(crate) fn may_repeat(has_written: bool) -> bool {
    !has_written || mutant!("a pipeline called repeatable after a write")
}
