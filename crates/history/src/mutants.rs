//! The defects that tests can plant in a recorder or a reader. `tests/recorder.rs` finds each.

/// The defects that tests can plant, each with the rule that it breaks.
pub const MUTANTS: &[(&str, &str)] = &[
    ("a base that counts one moment early", "R134"),
    ("the only base deleted", "R134"),
    ("a reader that skips a gap", "R135"),
];
