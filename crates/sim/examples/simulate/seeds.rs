//! Runs seeds, reports each that fails, and prints a summary.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use cluster::{
    APPLICATION_MUTANTS, CACHE_MUTANTS, COLLECTION_MUTANTS, EXPIRY_MUTANTS, FEED_MUTANTS,
    GROUP_COMMIT_MUTANTS, GROUP_MUTANTS, HISTORY_MUTANTS, LINEAGE_MUTANTS, LISTING_MUTANTS,
    MUTANTS, OPEN_BATCH_MUTANTS, PLACEMENT_MUTANTS, Planted, RELAXED_MUTANTS, REPAIR_MUTANTS,
    STANDALONE_MUTANTS, TRANSACTION_MUTANTS,
};
use indicatif::{ProgressBar, ProgressStyle};

use crate::args::{Args, Storage};
use crate::plan::{Plan, Under};
use crate::report::Report;
use crate::{Outcome, pool, run, say};

/// The number of lines shown from a failing run's trace. `--trace` shows all.
const TOLD_COUNT_MAX: usize = 40;

/// Runs what the arguments ask for.
pub fn run(args: &Args) -> Outcome {
    let mutant = args.mutant.as_deref().map(known_mutant).transpose()?;
    let seeds = seeds(args)?;
    let thread_count = args.thread_count().min(seeds.len());
    let bar = bar(seeds.len() as u64);
    let begun_at = now();
    let mut sum = Sum::default();
    let mut failure_left = args.failures;
    let run_seed = |seed: &u64| timed(|| run_seed(*seed, args, mutant));
    pool::each(&seeds, thread_count, run_seed, |seed, (report, real)| {
        bar.inc(1);
        sum.add(&report, real);
        bar.suspend(|| tell(*seed, &report, args));
        if let Some(path) = &args.operations {
            sum.error =
                fs::write(path, &report.history).err().map(|e| format!("{}: {e}", path.display()));
        }
        failure_left -= u64::from(report.violation.is_some());
        failure_left > 0
    });
    bar.finish_and_clear();
    sum.tell(begun_at.elapsed());
    match sum.error {
        Some(error) => Err(error),
        None => Ok(sum.violations == 0),
    }
}

/// Returns the real time. The simulator reports how long its runs really take.
pub fn now() -> Instant {
    Instant::now()
}

/// Runs `work`, and returns its result and how long it took.
pub fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let begun_at = now();
    let done = work();
    (done, begun_at.elapsed())
}

/// Returns the plan of a seed for the modes on the command line.
pub fn plan(seed: u64, args: &Args) -> Plan {
    let plan = plan_of_mode(seed, args);
    let plan = if args.has_relaxed && !plan.has_relaxed { plan.relaxed() } else { plan };
    let plan =
        if args.has_recorder && plan.recorder.is_none() { plan.with_recorder() } else { plan };
    // Every seventh seed also compares copies, to check that comparisons raise no false alarm.
    // Searches for planted defects get no extra comparisons.
    let compares = args.mutant.is_none() && args.command.is_none() && seed % 7 == 6;
    Plan { has_comparisons: plan.has_comparisons || compares, ..plan }
}

fn plan_of_mode(seed: u64, args: &Args) -> Plan {
    if args.is_standalone {
        let plan = Plan::standalone(seed);
        return Plan {
            has_lists: plan.has_lists || args.has_lists,
            has_crowds: args.has_crowds,
            ..plan
        };
    }
    if args.has_rot {
        return Plan::with_rot(seed);
    }
    if args.has_images {
        return Plan::with_images(seed);
    }
    if args.has_placement_changes {
        return Plan::with_pinned(seed);
    }
    if args.has_applications {
        return Plan::with_applications(seed);
    }
    if args.has_clearings {
        return Plan::with_clearings(seed);
    }
    let storage = match args.storage {
        Storage::Model => Under::Model,
        Storage::Bitcask => Under::Engine,
    };
    // Unless a flag or the defect asks for them, defects are planted without transactions, zones
    // and restarts. So the seeds that find the defects stay valid when those features change.
    let is_planting = args.mutant.is_some() || args.command.is_some();
    let plan = match (args.is_elastic, args.has_group) {
        (true, _) => Plan::elastic(seed),
        (_, true) => Plan::with_group(seed),
        _ if args.has_listings => return Plan { storage, ..Plan::with_listings(seed) },
        _ if args.has_caches => return Plan { storage, ..Plan::with_caches(seed) },
        _ if args.has_events => return Plan { storage, ..Plan::with_events(seed) },
        _ if args.has_close_deadlines => {
            return Plan { storage, ..Plan::with_close_deadlines(seed) };
        }
        _ if args.has_restarts => Plan::restarted(seed),
        _ if args.has_transactions || args.has_lists => Plan::new(seed),
        _ if args.has_crowds => return Plan { storage, ..Plan::with_crowds(seed) },
        _ if args.has_recorder && storage == Under::Model && !args.has_pairs => {
            return Plan::with_history(seed);
        }
        _ if args.has_relaxed && !args.has_pairs && storage == Under::Model => {
            return Plan::with_relaxed(seed);
        }
        _ if seed % 20 == 10 && !is_planting => Plan::restarted(seed),
        _ => Plan::any(seed),
    };
    let plan = if seed % 4 == 3 && !is_planting { plan.with_restarts() } else { plan };
    let has_transactions =
        args.has_transactions || args.has_lists || plan.has_transactions && !is_planting;
    let needs_zones = args.mutant.as_ref().is_some_and(|name| name.contains("zone"));
    let zones = if is_planting && !needs_zones { None } else { plan.zones };
    let plan =
        Plan { has_transactions, zones, has_lists: args.has_lists || plan.has_lists, ..plan };
    let plan = Plan { has_crowds: args.has_crowds, ..plan };
    Plan { storage, has_pairs: args.has_pairs && !plan.strain.is_load_alone, ..plan }
}

/// Looks up a planted defect by name, and returns the name as a static string.
fn known_mutant(name: &str) -> Result<&'static str, String> {
    let known = [
        MUTANTS,
        GROUP_MUTANTS,
        TRANSACTION_MUTANTS,
        LISTING_MUTANTS,
        COLLECTION_MUTANTS,
        STANDALONE_MUTANTS,
        GROUP_COMMIT_MUTANTS,
        OPEN_BATCH_MUTANTS,
        FEED_MUTANTS,
        CACHE_MUTANTS,
        REPAIR_MUTANTS,
        LINEAGE_MUTANTS,
        PLACEMENT_MUTANTS,
        APPLICATION_MUTANTS,
        EXPIRY_MUTANTS,
        HISTORY_MUTANTS,
        RELAXED_MUTANTS,
    ];
    let known = known.into_iter().flatten().map(|(known, _)| *known);
    known.clone().find(|known| *known == name).ok_or_else(|| {
        let names: Vec<_> = known.collect();
        format!("no mutant {name:?}; there are:\n  {}", names.join("\n  "))
    })
}

fn seeds(args: &Args) -> Result<Vec<u64>, String> {
    let mut seeds: Vec<u64> = match (args.seed, args.fresh) {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) => {
            let draw = std::env::var("RINGCASK_SEED_BASE").ok().and_then(|text| text.parse().ok());
            // Fresh seeds start far above the small numbers, which have been tried often.
            let first = draw
                .map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed)
                .u64(1 << 32..1 << 62);
            (first..first + count).collect()
        }
        (None, None) => (args.seeds.0..args.seeds.1).collect(),
    };
    if let Some(path) = &args.file {
        let text = fs::read_to_string(path).map_err(|e| format!("{}: {e}", path.display()))?;
        let words = text.lines().filter_map(|line| line.split('#').next()).map(str::trim);
        for word in words.filter(|word| !word.is_empty()) {
            seeds.push(word.parse().map_err(|e| format!("{}: {word:?}: {e}", path.display()))?);
        }
    }
    Ok(seeds)
}

fn run_seed(seed: u64, args: &Args, mutant: Option<&'static str>) -> Report {
    let _planted = mutant.map(Planted::new);
    let is_traced = args.is_traced || args.operations.is_some();
    run::run_and_trace_failure(&Plan { is_traced, ..plan(seed, args) })
}

/// Returns a progress bar that is shown only on a terminal.
pub fn bar(count: u64) -> ProgressBar {
    let style = "{elapsed_precise} {wide_bar} {pos}/{len} {per_sec} {msg}";
    let bar = ProgressBar::new(count);
    match ProgressStyle::with_template(style) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}

/// Prints the trace and faults of a run that failed, or of any run with `--trace`.
fn tell(seed: u64, report: &Report, args: &Args) {
    let skipped = match (&report.violation, args.is_traced) {
        (None, false) => return,
        (_, true) => 0,
        (Some(_), false) => report.trace.len().saturating_sub(TOLD_COUNT_MAX),
    };
    if skipped > 0 {
        say(&format!("… {skipped} lines before this"));
    }
    report.trace.iter().skip(skipped).for_each(|line| say(line));
    report.faults.iter().for_each(|fault| say(&format!("  fault: {fault}")));
    let Some(violation) = &report.violation else { return };
    let mutant = args.mutant.as_ref().map(|name| format!(" --mutant {name:?}")).unwrap_or_default();
    let storage = match args.storage {
        Storage::Model => String::new(),
        Storage::Bitcask => format!(" --storage {}", args.storage.word()),
    };
    say(&format!("seed {seed} FAILED: {violation}"));
    let pairs = if args.has_pairs { " --pairs" } else { "" };
    let clearings = if args.has_clearings { " --clearings" } else { "" };
    let pinned = if args.has_placement_changes { " --pinned" } else { "" };
    let applications = if args.has_applications { " --applications" } else { "" };
    let transactions = if args.has_transactions { " --transactions" } else { "" };
    let lists = if args.has_lists { " --lists" } else { "" };
    let listings = if args.has_listings { " --listings" } else { "" };
    let crowds = if args.has_crowds { " --crowds" } else { "" };
    let caches = if args.has_caches { " --caches" } else { "" };
    let events = if args.has_events { " --events" } else { "" };
    let deadlines = if args.has_close_deadlines { " --deadlines" } else { "" };
    let rot = if args.has_rot { " --rot" } else { "" };
    let images = if args.has_images { " --images" } else { "" };
    let history = if args.has_recorder { " --history" } else { "" };
    let restarts = if args.has_restarts { " --restarts" } else { "" };
    let relaxed = if args.has_relaxed { " --relaxed" } else { "" };
    let ecs = if args.has_group { " --ecs" } else { "" };
    let standalone = if args.is_standalone { " --standalone" } else { "" };
    let elastic = if args.is_elastic { " --elastic" } else { "" };
    say(&format!(
        "again: cargo run --release -p sim --example simulate -- --seed {seed}{mutant}{storage}{pairs}{transactions}{lists}{listings}{crowds}{events}{caches}{deadlines}{rot}{images}{history}{restarts}{ecs}{elastic}{clearings}{pinned}{applications}{relaxed}{standalone} --trace\n"
    ));
}

/// The totals of all runs.
#[derive(Default)]
struct Sum {
    runs: u64,
    violations: u64,
    all: Report,
    /// The real time, and in `lived` the virtual time, of the runs that passed. Failed runs are
    /// left out, because they are run a second time with a trace.
    real: Duration,
    lived: u64,
    /// The failing seeds, grouped by the violation's message without its numbers.
    kinds: BTreeMap<String, Vec<u64>>,
    error: Option<String>,
}

impl Sum {
    fn add(&mut self, report: &Report, real: Duration) {
        self.runs += 1;
        self.all.add(report);
        if report.violation.is_none() {
            self.real += real;
            self.lived += report.lived;
        }
        if let Some(violation) = &report.violation {
            self.violations += 1;
            self.kinds.entry(kind_of(&violation.what)).or_default().push(report.seed);
        }
    }

    fn tell(&self, elapsed: Duration) {
        let all = &self.all;
        let lived = all.lived as f64 / 1e9;
        let share = |part: u64, whole: u64| 100.0 * part as f64 / whole.max(1) as f64;
        let runs = self.runs.max(1) as f64;
        let (begun, done) = all.during;
        let lines = [
            ("seeds", format!("{} in {:.1} s", self.runs, elapsed.as_secs_f64())),
            ("virtual time", format!("{lived:.0} s")),
            (
                "a core's real time",
                format!("1 / {:.0}", self.lived as f64 / 1e9 / self.real.as_secs_f64()),
            ),
            ("operations begun during faults", begun.to_string()),
            ("… completed during faults", format!("{:.2} %", share(done, begun))),
            ("… outcome unknown", format!("{:.2} %", share(all.info, begun))),
            ("commands of pipelines", all.routed.to_string()),
            ("transactions", all.transactions.to_string()),
            ("events heard", all.events.to_string()),
            ("keys evicted", all.evictions.to_string()),
            ("requests that shared a group", all.members.to_string()),
            ("writes that shared a batch", all.shared_writes.to_string()),
            ("writes answered before their syncs", all.promises.to_string()),
            ("… and lost in a power cut", all.lost_promises.to_string()),
            ("reads by permits", all.permitted.to_string()),
            ("changes of members a run", format!("{:.1}", all.changes as f64 / runs)),
            (
                "decisions to grow, shrink or level a run",
                format!("{:.1}", all.elastic as f64 / runs),
            ),
            ("healed after the faults in", format!("{:.2} s", all.healed_in as f64 / 1e9 / runs)),
            ("slots that lost their last copy", all.excused.to_string()),
            ("disks restored from images", all.restores.to_string()),
            ("… from the middle of a copy", all.unfinished_restores.to_string()),
            ("folders aside", all.folders_aside.to_string()),
            ("slots served from an old image", all.forks.to_string()),
            ("… whose loss no commit point showed", all.undecidable.to_string()),
            ("deleted values that came back, and were logged", all.revived.to_string()),
            ("moments of a history", all.restore_points.to_string()),
            ("… restored from a base and compared", all.restored_points.to_string()),
            ("void moments", all.incomplete_restore_points.to_string()),
            ("chains that ended", all.chain_ends.to_string()),
            ("violations", self.violations.to_string()),
        ];
        say("| | |\n|---|---|");
        lines.iter().for_each(|(name, value)| say(&format!("| {name} | {value} |")));
        for (kind, seeds) in &self.kinds {
            say(&format!("{:6} × {kind}  seeds {:?}", seeds.len(), &seeds[..seeds.len().min(5)]));
        }
    }
}

/// Returns the start of a violation's message, with a placeholder for each word that has digits and
/// so differs from seed to seed.
pub fn kind_of(what: &str) -> String {
    /// The number of characters kept, which is enough to tell kinds of violation apart.
    const LEN_MAX: usize = 90;
    let words = what.lines().next().unwrap_or_default().split_whitespace();
    let is_rule = |word: &str| word.starts_with('R') && word.ends_with(':');
    let bare = |word| match word {
        word if is_rule(word) || !word.contains(|c: char| c.is_ascii_digit()) => word,
        _ => "_",
    };
    words.map(bare).collect::<Vec<_>>().join(" ").chars().take(LEN_MAX).collect()
}
