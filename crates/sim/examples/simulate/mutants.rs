//! Plants each defect in turn, and counts the seeds until one fails: the proof that the simulator can find it.
//!
//! Each defect is tried on one thread, starting with the first seed, so the output does not depend
//! on the threads. The seed that finds a defect must pass without the defect, or else its failure
//! proves nothing.

use std::time::Duration;

use cluster::{
    APPLICATION_MUTANTS, CACHE_MUTANTS, COLLECTION_MUTANTS, EXPIRY_MUTANTS, FEED_MUTANTS,
    GROUP_COMMIT_MUTANTS, GROUP_MUTANTS, HISTORY_MUTANTS, LINEAGE_MUTANTS, LISTING_MUTANTS,
    MUTANTS, OPEN_BATCH_MUTANTS, PLACEMENT_MUTANTS, Planted, RELAXED_MUTANTS, REPAIR_MUTANTS,
    STANDALONE_MUTANTS, TRANSACTION_MUTANTS,
};

use crate::args::Args;
use crate::seeds::{bar, kind_of, plan, timed};
use crate::{Outcome, pool, run, say};

/// The result of the search for a planted defect.
struct Found {
    name: &'static str,
    rule: &'static str,
    tried_count: u64,
    real: Duration,
    end: End,
}

enum End {
    /// The seed that found the defect, and the violation.
    Caught(u64, String),
    /// The seed fails without the defect too.
    Void(u64, String),
    Missed,
}

/// Tries all defects, or those whose names contain one of the words, and prints a table in markdown.
pub fn run(args: &Args, words: &[String], seeds_max: u64) -> Outcome {
    let is_asked = |name: &str| words.is_empty() || words.iter().any(|word| name.contains(&**word));
    let known = match (args.has_group, args.has_transactions) {
        _ if args.has_listings => LISTING_MUTANTS,
        _ if args.has_relaxed => RELAXED_MUTANTS,
        _ if args.has_recorder => HISTORY_MUTANTS,
        _ if args.has_caches => CACHE_MUTANTS,
        _ if args.has_events => FEED_MUTANTS,
        _ if args.has_close_deadlines => EXPIRY_MUTANTS,
        _ if args.has_placement_changes => PLACEMENT_MUTANTS,
        _ if args.has_applications => APPLICATION_MUTANTS,
        _ if args.has_images => LINEAGE_MUTANTS,
        _ if args.has_rot => REPAIR_MUTANTS,
        _ if args.has_crowds && args.has_lists => OPEN_BATCH_MUTANTS,
        _ if args.has_crowds => GROUP_COMMIT_MUTANTS,
        _ if args.is_standalone => STANDALONE_MUTANTS,
        _ if args.has_lists => COLLECTION_MUTANTS,
        (true, _) => GROUP_MUTANTS,
        (_, true) => TRANSACTION_MUTANTS,
        _ => MUTANTS,
    };
    let jobs: Vec<_> = known.iter().filter(|(name, _)| is_asked(name)).collect();
    if jobs.is_empty() {
        return Err("no such mutant".to_owned());
    }
    let bar = bar(jobs.len() as u64);
    let mut all = Vec::new();
    let work = |(name, rule): &&(&'static str, &'static str)| find(name, rule, args, seeds_max);
    pool::each(&jobs, args.thread_count(), work, |_, found: Found| {
        bar.inc(1);
        bar.set_message(found.name);
        all.push(found);
        true
    });
    bar.finish_and_clear();
    all.sort_by_key(|found| known.iter().position(|(name, _)| *name == found.name));
    say("| planted | rule | seed | seeds tried | s | seen as |\n|---|---|---|---|---|---|");
    all.iter().for_each(|found| say(&line(found)));
    let caught = all.iter().filter(|found| matches!(found.end, End::Caught(..))).count();
    let real: Duration = all.iter().map(|found| found.real).sum();
    say(&format!("\n{caught} of {} caught, {:.0} s of one core", all.len(), real.as_secs_f64()));
    Ok(caught == all.len())
}

fn find(name: &'static str, rule: &'static str, args: &Args, seeds_max: u64) -> Found {
    let first = args.seeds.0;
    let (found, real) = timed(|| {
        let _planted = Planted::new(name);
        (first..first + seeds_max).find_map(|seed| {
            let violation = run::run(&plan(seed, args)).violation?;
            Some((seed, violation.what))
        })
    });
    let (tried_count, end) = match found {
        None => (seeds_max, End::Missed),
        Some((seed, what)) => {
            let is_void = run::run(&plan(seed, args)).violation.is_some();
            let end = if is_void { End::Void(seed, what) } else { End::Caught(seed, what) };
            (seed - first + 1, end)
        }
    };
    Found { name, rule, tried_count, real, end }
}

fn line(found: &Found) -> String {
    let (seed, seen) = match &found.end {
        End::Caught(seed, what) => (seed.to_string(), kind_of(what)),
        End::Void(seed, what) => {
            (seed.to_string(), format!("**fails without it too**: {}", kind_of(what)))
        }
        End::Missed => ("–".to_owned(), "**not found**".to_owned()),
    };
    let seen = seen.replace('|', "\\|");
    let (name, rule, tried) = (found.name, found.rule, found.tried_count);
    let seconds = found.real.as_secs_f64();
    format!("| {name} | {rule} | {seed} | {tried} | {seconds:.1} | {seen} |")
}
