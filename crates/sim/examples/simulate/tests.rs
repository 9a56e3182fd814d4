//! Runs every mode of the simulator with new random seeds, and replays all seeds that ever failed.

use clap::{ArgAction, CommandFactory, Parser, ValueEnum};

use crate::args::{Args, Storage};
use crate::seeds;

/// The flags of each mode, and its number of new seeds in the long test.
const MODES: [(&str, u64); 24] = [
    ("--storage model --file past.txt", 1000),
    ("--storage bitcask --file past.txt", 100),
    ("--elastic", 200),
    ("--pairs", 100),
    ("--crowds", 300),
    ("--listings", 200),
    ("--events", 200),
    ("--caches", 200),
    ("--crowds --standalone", 30),
    ("--ecs", 500),
    ("--transactions --ecs", 50),
    ("--standalone", 50),
    ("--restarts", 100),
    ("--clearings", 100),
    ("--pinned", 200),
    ("--applications", 200),
    ("--transactions", 100),
    ("--lists", 100),
    ("--deadlines", 100),
    ("--rot", 100),
    ("--images", 300),
    ("--history", 500),
    ("--relaxed", 500),
    ("--relaxed --history", 200),
];

/// The short test divides each mode's number of new seeds by this, to fit the time limit of
/// `.ci/run`.
const SHORT_DIVISOR: u64 = 5;

/// Runs every mode with its number of seeds divided by `divisor`.
fn assert_promises_hold(divisor: u64) {
    for (flags, seed_count) in MODES {
        let line = format!("simulate --fresh {} {flags}", seed_count.div_ceil(divisor));
        crate::say(&line);
        assert_eq!(seeds::run(&Args::parse_from(line.split(' '))), Ok(true), "{line}");
    }
}

#[test]
#[ignore = "heavy: seeds that nobody has tried, and all that ever failed"]
fn clusters_keep_their_promises_with_new_seeds() {
    assert_promises_hold(1);
}

#[test]
#[ignore = "heavy: seeds that nobody has tried, and all that ever failed"]
fn every_mode_keeps_its_promises_with_some_new_seeds() {
    assert_promises_hold(SHORT_DIVISOR);
}

#[test]
fn every_mode_that_the_command_line_offers_gets_new_seeds() {
    let command = Args::command();
    // Every switch but `--trace` chooses a mode, and so does each kind of storage.
    let switches =
        command.get_arguments().filter(|it| matches!(it.get_action(), ArgAction::SetTrue));
    let names = switches.filter_map(|it| it.get_long()).filter(|name| *name != "trace");
    let mut modes: Vec<_> = names.map(|name| format!("--{name}")).collect();
    assert!(modes.contains(&"--ecs".to_owned()), "{modes:?}");
    modes.extend(Storage::value_variants().iter().map(|it| format!("--storage {}", it.word())));
    // A mode needs a row of its own, because one flag can override another.
    let has_row =
        |mode: &str| MODES.iter().any(|(flags, _)| flags.split(" --file").next() == Some(mode));
    modes.retain(|mode| !has_row(mode));
    assert!(modes.is_empty(), "MODES has no row for {modes:?}");
}
