//! Enables the planted defects of migrations, for tests (R86).
//! `tests/operations/migrations/mutants.rs` lists them.
//!
//! Those tests run this program as a process beside a real Redis, so a defect is planted with an
//! environment variable, and not per thread.

/// Returns whether `RINGCASK_MUTANT` names the defect. Without the feature `mutants`, which only
/// tests use, this is false and the variable is never read.
pub(crate) fn is_planted(name: &str) -> bool {
    cfg!(feature = "mutants") && std::env::var_os("RINGCASK_MUTANT").is_some_and(|it| it == name)
}
