//! Tests that blocked clients get their jobs and subscribers their messages, and that the checks
//! find each planted defect.

use cluster::Planted;

use super::run;

/// Each defect, with the first seed that finds it, and a part of the violation's message.
const FOUND: &[(&str, u64, &str)] = &[
    ("a string that begins like a head", 1, "taken for a head"),
    ("a client writes a page", 1, "has damaged"),
    ("a resumed restore adds to its key", 4, "a restored list"),
    ("a cursor by rank", 1, "a scan skips"),
    ("a rank counted from the leaves", 1, "a rank takes"),
    ("a message sent before its commit", 22, "a write that was lost"),
    ("a slow subscriber skipped", 14, "waits for ever"),
    ("subscribers kept after a gap", 6, "waits for ever"),
    ("a gap told only once", 690, "waits for ever"),
    ("a push without a hint", 2, "sleeps beside"),
    ("waiters that rely on hints", 13, "sleeps beside"),
    ("a turn that is not passed on", 2, "sleeps beside"),
    ("a hint dropped by the last pop", 124, "sleeps beside"),
    ("a consumer that keeps its turn", 2, "sleeps beside"),
    ("one queue for all consumer groups", 130, "sleeps beside"),
    ("one reader of a stream woken", 4, "sleeps beside"),
    ("a first try before its client queues", 193, "sleeps beside"),
    ("a pop for a client that has gone", 31, "has gone"),
    ("a time-out that abandons a try", 1, "lost or doubled"),
    ("a stream's end taken anew by each try", 1, "sleeps beside"),
];

/// How many seeds are tried, starting with the listed one. A change to the clients changes what a
/// seed does.
const SEED_COUNT: u64 = 300;

#[test]
fn no_job_is_lost_or_left_while_a_worker_waits_and_no_message_is_missed_r57() {
    let (mut job_count, mut message_count) = (0, 0);
    for seed in 1..=100 {
        let counts = run(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
        (job_count, message_count) = (job_count + counts.0, message_count + counts.1);
    }
    assert!(job_count > 2000 && message_count > 2000, "{job_count} jobs, {message_count} messages");
}

#[test]
#[ignore = "heavy: seeds that nobody has tried"]
fn blocked_clients_and_subscribers_are_served_with_new_seeds() {
    let draw = std::env::var("RINGCASK_SEED_BASE").ok().and_then(|text| text.parse().ok());
    let first =
        draw.map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed).u64(1 << 32..1 << 62);
    for seed in first..first + 300 {
        run(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    assert!((1..=8).all(|seed| run(seed) == run(seed)));
}

#[test]
fn every_planted_defect_of_blocking_and_messages_breaks_its_promise_r56() {
    for (name, first, promise) in FOUND {
        let planted = Planted::new(name);
        let found = (*first..first + SEED_COUNT).find_map(|seed| Some((seed, run(seed).err()?)));
        drop(planted);
        let (seed, what) = found.unwrap_or_else(|| panic!("no seed finds {name:?}"));
        assert!(what.contains(promise), "{name:?}, seed {seed}: {what}");
        assert!(run(seed).is_ok(), "seed {seed} fails without {name:?}");
    }
}
