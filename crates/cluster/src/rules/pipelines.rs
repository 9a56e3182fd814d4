//! The order of a connection's commands (R30), and what may be repeated (R24, R31).

use crate::types::SlotId;

/// Returns whether a command may be sent together with the one before it. It may within a slot,
/// whose log has one order. Two slots commit in any order, so a pointer could be seen before its
/// data (R30).
pub(crate) fn may_overlap(slot: SlotId, slot_before: SlotId) -> bool {
    slot == slot_before || mutant!("a series across slots")
}

/// Returns whether a read stays behind a read that waits in its slot. It does, or a connection's
/// later read would show an older state than its earlier one (R30).
pub(crate) fn stays_behind_waiting_read() -> bool {
    !mutant!("a read that passes a waiting read")
}

/// Returns whether a series of commands waits until the series before it has ended. It does, or a
/// lock would be released before the write that it guards (R30).
pub(crate) fn waits_for_earlier_series() -> bool {
    !mutant!("a run that overlaps the one before it")
}

/// Returns whether a command is given up. It is if a later write of its slot may have been
/// executed, because another try would take effect after that write (R30).
pub(crate) fn is_given_up(is_overtaken: bool) -> bool {
    is_overtaken && !mutant!("an overtaken command tried again")
}

/// Returns whether a failed write halts the later writes of its pipeline. It does, or a pointer
/// would be stored without its data (R183).
pub(crate) fn halts_after_failure() -> bool {
    !mutant!("a write executed behind a failed one")
}

/// Returns whether a write is tried again with the same number. It is if an earlier try may have
/// been executed (R24). A refused one gets a new number, since its slot may have seen higher ones.
pub(crate) fn keeps_its_number(is_lost: bool) -> bool {
    is_lost && !mutant!("a lost write sent with a new number")
}

/// Returns whether a client may repeat a pipeline whose time is over. It may if none of its writes
/// can have been executed (R31).
pub(crate) fn may_repeat(has_written: bool) -> bool {
    !has_written || mutant!("a pipeline called repeatable after a write")
}
