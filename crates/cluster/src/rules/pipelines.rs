//! The order of a connection's commands (R30), and what may be repeated (R24, R31).

/// Returns whether a series of commands waits until the series before it has ended. It does, or a
/// lock would be released before the write that it guards (R30).
pub(crate) fn waits_for_earlier_series() -> bool {
    !mutant!("a run that overlaps the one before it")
}

/// Returns whether a command is given up. It is if a later write of its key may have been executed,
/// because another try would take effect after that write (R30).
pub(crate) fn is_given_up(is_overtaken: bool) -> bool {
    is_overtaken && !mutant!("an overtaken command tried again")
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
