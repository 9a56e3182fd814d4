//! The switch for the planted defects of moves (R86). `tests/operations/moving/mutants.rs` lists them.
//!
//! Those tests run this program beside a real Redis, so a variable plants a defect, not a thread.

/// Returns whether `RINGCASK_MUTANT` names the defect. Without the feature `mutants`, which only
/// tests use, this is false and the variable is never read.
pub(crate) fn is_planted(name: &str) -> bool {
    cfg!(feature = "mutants") && std::env::var_os("RINGCASK_MUTANT").is_some_and(|it| it == name)
}
