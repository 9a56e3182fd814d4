//! Every planted defect is found by a seed that passes without it: proof that the simulator can fail. One that seeds find too
//! rarely is found by hand, in `tests/machine`.
//!
//! The table is what `simulate mutants` prints. A change of what the simulator draws makes other seeds find them; then that
//! command gives the new table, here and in docs/TESTING.md.

use cluster::{MUTANTS, Planted};

use crate::plan::Plan;
use crate::run;

/// Each defect, with the first seed from 1 on that finds it; one too rare for that, with one from further on.
const FOUND_BY: &[(&str, u64)] = &[
    ("reads without a lease", 1),
    ("lease counted from receipt", 15),
    ("a permit kept in a new epoch", 1),
    ("a permit kept with a record pending", 1),
    ("a permit withdrawn behind the record", 1),
    ("a permit kept though reads are to stop", 3),
    ("a permit kept though a joiner counts", 4),
    ("a permit kept while a slot is handed over", 7),
    ("lease longer than the grace", 1),
    ("grace shorter than the leases", 20),
    ("a read that waited served without a look at the leases", 3),
    ("dirty read at the primary", 3),
    ("dirty read at a backup", 3),
    ("read lease granted without own lease", 293),
    ("a pair's grant used for a slot that changed since", 30),
    ("a grant of a newer map used", 17),
    ("epoch unchecked in prepares", 299),
    ("epoch unchecked in acknowledgements", 1),
    ("requests to the ECS unnumbered", 8417),
    ("settled before the map is in force", 17),
    ("acknowledgement before a backup's", 1),
    ("commit without a member not yet removed", 1),
    ("a write committed though others hold the slot", 4),
    ("acknowledgement before fsync", 1),
    ("two sessions alive", 1260),
    ("resend not idempotent: it cuts the log", 26),
    ("what is unacknowledged is not sent again", 2),
    ("grants while its removal is asked", 809),
    ("beacon sent although the data path stands still", 228),
    ("no grace after a restart", 264),
    ("an unreadable record left out", 17),
    ("promotion of a learner", 12),
    ("no reconciliation", 1),
    ("tail dropped instead of kept", 2),
    ("adopted records not awaited", 2),
    ("serves before it is reconciled", 106),
    ("lsn reused after a restart", 1),
    ("orphans not repaired", 1),
    ("a learner's orphan adopted", 1),
    ("the committed instead of the newest value proposed again", 45),
    ("level before what was noted is there", 17),
    ("a learner's commit point that moves early", 3),
    ("removal asked before the reader has stopped", 17),
    ("removal without waiting for readers", 5333),
    ("joiner not counted while asked for, for writes", 38),
    ("joiner not counted while asked for, for reads", 304),
    ("\"level\" by highest lsn", 17),
    ("a learner's stream of committed records only", 2),
    ("level before the walk ends", 7),
    ("asked for before it knows that it is level", 10),
    ("hand-over that keeps serving", 16),
    ("a condition answered from pending state", 3),
    ("request ids ignored", 5),
    ("request table not moved", 2),
    ("tombstone floor ignored", 2),
    ("tombstone floor not moved", 2),
    ("a learner's floor that a crash takes back", 12),
];

/// Those that `tests/machine` finds, in `accusing.rs`, `bounds.rs`, `groups.rs` and `reads.rs`, and `deaf.rs` and `copies.rs` here.
const FOUND_BY_HAND: &[&str] = &[
    "a read by a permit not confirmed",
    "a read checked only before its value is read",
    "grants of the primary before forgotten",
    "a pending state told without a lease",
    "an accuser believed whom everybody doubts",
    "who hears nobody accuses at once",
    "a deaf backup kept",
    "acknowledged on fewer copies than a write must be on",
    "a group appended record by record",
    "a group sent record by record",
    "a permit kept while a group is published",
];

/// Returns what is wrong with a planted defect's line of the table.
fn complaint(name: &'static str, rule: &str) -> Option<String> {
    let seed = FOUND_BY.iter().find(|(found, _)| *found == name).map(|(_, seed)| *seed);
    let Some(seed) = seed else { return Some(format!("no seed finds {name:?}")) };
    if run::run(&Plan::any(seed)).violation.is_some() {
        return Some(format!("seed {seed} fails without {name:?}"));
    }
    let _planted = Planted::new(name);
    let is_found = run::run(&Plan::any(seed)).violation.is_some();
    (!is_found).then(|| format!("{name:?}, against {rule}, passes seed {seed}"))
}

#[test]
fn every_planted_defect_is_found_by_its_seed_which_passes_without_it() {
    let by_seed = MUTANTS.iter().filter(|(name, _)| !FOUND_BY_HAND.contains(name));
    let complaints: Vec<_> = by_seed.filter_map(|(name, rule)| complaint(name, rule)).collect();
    assert!(complaints.is_empty(), "\n  {}\n", complaints.join("\n  "));
}
