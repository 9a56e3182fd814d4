//! Tests that every planted defect is found by a seed that passes without the defect, which proves
//! that the simulator can fail. Defects that seeds find too rarely have scripted tests in
//! `tests/machine`.
//!
//! `simulate mutants` prints the table `FOUND_BY`. If the simulator's random draws change, other
//! seeds find the defects, and that command gives the new table.

use cluster::{MUTANTS, Planted};
use sim::plan::Plan;
use sim::run;

/// Each defect, with the first seed from 1 on that finds it.
const FOUND_BY: &[(&str, u64)] = &[
    ("reads without a lease", 1),
    ("lease counted from receipt", 11),
    ("a permit kept in a new epoch", 1),
    ("a permit that reads a pending key", 1),
    ("a key released before it is published", 1),
    ("a permit kept though reads are to stop", 3),
    ("a permit kept though a joiner counts", 1),
    ("a permit kept while a slot is handed over", 10),
    ("lease longer than the grace", 2),
    ("a read that waited served without a look at the leases", 13),
    ("dirty read at the primary", 1),
    ("dirty read at a backup", 3),
    ("read lease granted without own lease", 561),
    ("a pair's grant used for a slot that changed since", 41),
    ("a grant of a newer map used", 91),
    ("epoch unchecked in prepares", 294),
    ("epoch unchecked in acknowledgements", 8),
    ("requests to the ECS unnumbered", 60),
    ("settled before the map is in force", 49),
    ("acknowledgement before a backup's", 1),
    ("commit without a member not yet removed", 2),
    ("a write committed though others hold the slot", 4),
    ("acknowledgement before fsync", 1),
    ("resend not idempotent: it cuts the log", 36),
    ("what is unacknowledged is not sent again", 1),
    ("an unreadable record left out", 153),
    ("promotion of a learner", 22),
    ("no reconciliation", 1),
    ("tail dropped instead of kept", 12),
    ("adopted records not awaited", 12),
    ("serves before it is reconciled", 50),
    ("lsn reused after a restart", 1),
    ("orphans not repaired", 17),
    ("a learner's orphan adopted", 17),
    ("the committed instead of the newest value proposed again", 198),
    ("level before what was noted is there", 118),
    ("a learner's commit point that moves early", 4),
    ("removal asked before the reader has stopped", 2),
    ("joiner not counted while asked for, for writes", 95),
    ("joiner not counted while asked for, for reads", 366),
    ("\"level\" by highest lsn", 26),
    ("a learner's stream of committed records only", 1),
    ("level before the walk ends", 5),
    ("asked for before it knows that it is level", 216),
    ("hand-over that keeps serving", 44),
    ("a condition answered from pending state", 44),
    ("request ids ignored", 4),
    ("request table not moved", 2),
    ("tombstone floor ignored", 2),
    ("tombstone floor not moved", 2),
    ("a learner's floor that a crash takes back", 8),
    ("heartbeats not counted as signs of life", 60),
    ("a hung disk not accused", 239),
    ("a stuck server not accused", 84),
    ("a dead data connection not accused", 31),
    ("a value on its way taken for a stall", 20),
    ("a slow sync taken for a stall", 60),
    ("a lost write sent with a new number", 45),
    ("a run that overlaps the one before it", 3),
    ("a series across slots", 3),
    ("an overtaken command tried again", 63),
    ("a pipeline called repeatable after a write", 24),
];

/// The defects that `tests/machine` or other tests here find.
const FOUND_BY_UNIT_TEST: &[&str] = &[
    "a stop without a hand-over",
    "a stop that waits for the ECS",
    "a stop below --min-copies",
    "a stopping server accuses",
    "a signal leaves too few servers",
    "an unseen server counted as remaining",
    "a leave kept though too few remain",
    "one copy where the map asks for two",
    "two copies never required",
    "an absent server ends the need for two copies",
    "two copies required after a leave",
    "a read by a permit not confirmed",
    "a validation that overlooks a pending key",
    "a replica's permit kept over a vote",
    "a replica's permit kept over a clearing",
    "a read checked only before its value is read",
    "grants of the primary before forgotten",
    "a pending state told without a lease",
    "no grace after a restart",
    "grace shorter than the leases",
    "an accuser believed whom everybody doubts",
    "who hears nobody accuses at once",
    "a deaf backup kept",
    "a joiner's zone ignored",
    "a registration answered below the oldest level",
    "data moved for zones without a command",
    "acknowledged on fewer copies than a write must be on",
    "a group appended record by record",
    "a group sent record by record",
    "a permit kept while a group is published",
    "a clearing passes locks",
    "a pending clearing overlooked",
    "a learner keeps a leftover clearing",
    "a leftover clearing written again",
    "keys left under a member's leftover clearing",
    "two sessions alive",
    "grants while its removal is asked",
    "beacon sent although the data path stands still",
    "removal without waiting for readers",
    "a write begun without credit",
    "no credit kept for small writes",
    "a write that overtakes one of its key",
    "a window without the round trip",
    "writes that wait for a silent learner",
    "all waiting scripts run in one step",
    "a refused connection taken for proof",
    "the accuser's own lease awaited",
    "a stalled primary accused while its lease lasts",
    "grants to a stalled server",
    "grants of the life before forgotten",
    "a pause as long as the margin unnoticed",
    "the accuser's own disk ignored",
    "a stalled server promoted at once",
    "no time for slow disks to join",
    "expiry by the server's own clock",
    "expiry by the slowest clock",
    "a late heartbeat taken for a late clock",
    "merges expire before another clock is heard",
    "writes taken before another clock is heard",
    "merges follow a jump of the only clock",
    "a retry without a change leaves no record",
    "reads of one key tried at two places",
    "a read that passes a waiting read",
    "a write executed behind a failed one",
];

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 100;

/// Returns what is wrong with a planted defect's row in `FOUND_BY`, if anything.
fn complaint(name: &'static str, rule: &str) -> Option<String> {
    let seed = FOUND_BY.iter().find(|(found, _)| *found == name).map(|(_, seed)| *seed);
    let Some(seed) = seed else { return Some(format!("no seed finds {name:?}")) };
    let fails = |seed| {
        run::run(&Plan { has_transactions: false, zones: None, ..Plan::any(seed) })
            .violation
            .is_some()
    };
    let planted = Planted::new(name);
    let found = (seed..seed + SEED_COUNT).find(|seed| fails(*seed));
    drop(planted);
    let Some(found) = found else {
        return Some(format!("{name:?}, against {rule}, passes the seeds from {seed} on"));
    };
    fails(found).then(|| format!("seed {found} fails without {name:?}"))
}

/// The rules that have a test of their own below.
const TESTED_APART: [&str; 2] = ["R20", "R22"];

fn assert_found(is_wanted: impl Fn(&str) -> bool) {
    let by_seed =
        MUTANTS.iter().filter(|(name, rule)| is_wanted(rule) && !FOUND_BY_UNIT_TEST.contains(name));
    assert!(by_seed.clone().count() > 0);
    let complaints: Vec<_> = by_seed.filter_map(|(name, rule)| complaint(name, rule)).collect();
    assert!(complaints.is_empty(), "\n  {}\n", complaints.join("\n  "));
}

#[test]
fn every_planted_defect_is_found_by_its_seed_which_passes_without_it() {
    assert_found(|rule| !TESTED_APART.contains(&rule));
}

#[test]
fn leftovers_of_a_returning_server_never_come_back_unless_a_defect_is_planted_r20() {
    assert_found(|rule| rule == TESTED_APART[0]);
}

#[test]
fn a_joining_member_counts_early_unless_a_defect_is_planted_r22() {
    assert_found(|rule| rule == TESTED_APART[1]);
}
