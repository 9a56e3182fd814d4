//! Prints the measurements of a run, and reports those that kept growing.
//!
//! The verdict compares the second, third and last quarter of each measurement by their 10th
//! percentile. A run fails if that level rose in both steps, and in total by more than this:
//!
//! | measurement | runs from 24 minutes on | shorter runs, in which tombstones still pile up |
//! |---|---|---|
//! | memory of a process | 3 MiB + 3 % | 48 MiB + 3 % |
//! | its descriptors, its threads | 3 | 24 |
//! | its folder | 8 MiB | 48 MiB |
//! | time for a request | 0.2 ms + 100 % | 100 ms + 100 % |

use std::time::Duration;

use super::usage::Usage;
use harness::soak::growth::{self, Levels, SETTLED_AFTER, Sample, Tolerance};

const MB: f64 = 1e6;
const MS: f64 = 1e-3;

/// The request counts and timings of one client.
#[derive(Debug)]
pub(crate) struct Timings {
    pub(crate) name: String,
    pub(crate) request_count: usize,
    pub(crate) connection_count: usize,
    /// For each turn, the mean time of its requests in seconds.
    pub(crate) samples: Vec<Sample>,
}

/// A line of the table.
struct Row<'a> {
    name: String,
    samples: &'a [Sample],
    /// The size of the unit in which the values are shown.
    unit: f64,
    tolerance: Tolerance,
}

impl Row<'_> {
    /// Prints the row, and returns a failure message if its series keeps growing.
    fn print(&self, duration: Duration) -> Option<String> {
        let show =
            |value: f64| format!("{:.*}", if self.unit == 1.0 { 0 } else { 2 }, value / self.unit);
        let levels = Levels::of(self.samples, duration);
        let [early, middle, late] =
            levels.map_or(["-"; 3].map(String::from), |all| all.0.map(show));
        let peak = show(self.samples.iter().map(|sample| sample.value).fold(0.0, f64::max));
        let is_growing = levels.is_some_and(|all| all.keep_growing(self.tolerance, duration));
        let (name, count) = (&self.name, self.samples.len());
        let verdict = if is_growing { "  GROWS" } else { "" };
        println!("{name:<48}{count:>8}{early:>9}{middle:>9}{late:>9}{peak:>9}{verdict}");
        is_growing.then(|| format!("{name} keeps growing: {early}, {middle}, {late}"))
    }
}

/// Prints a progress line, to show that the run is still going.
pub(crate) fn print_progress(minute: u64, usages: &[Usage]) {
    let last = |usage: &Usage| usage.memory.last().map_or(0.0, |sample| sample.value / MB);
    let all = usages.iter().map(|usage| format!("{} {:.1} MB", usage.name, last(usage)));
    println!("minute {minute}: {}", all.collect::<Vec<_>>().join(", "));
}

/// Prints the measurements of a run of `duration`. Returns a failure message for each one that kept
/// growing.
pub(crate) fn print(usages: &[Usage], timings: &[Timings], duration: Duration) -> Vec<String> {
    println!("\n{:<48}{:>8}{:>9}{:>9}{:>9}{:>9}", "", "samples", "early", "middle", "late", "peak");
    let times = timings.iter().map(|Timings { name, samples, .. }| Row {
        name: format!("{name}, ms a request"),
        samples,
        unit: MS,
        tolerance: growth::TIME,
    });
    let rows = usages.iter().flat_map(rows_of).chain(times);
    let complaints = rows.filter_map(|row| row.print(duration)).collect();
    println!("\nEarly, middle, late: the lowest tenth of the second, third and last quarter.");
    if duration / 4 < SETTLED_AFTER {
        let minutes = 4 * SETTLED_AFTER.as_secs() / 60;
        println!("A run of less than {minutes} minutes finds fast growth only.");
    }
    print_totals(usages, timings, duration.as_secs_f64());
    complaints
}

fn rows_of(usage: &Usage) -> [Row<'_>; 4] {
    let row = |name, samples, unit, tolerance| Row {
        name: format!("{}: {name}", usage.name),
        samples,
        unit,
        tolerance,
    };
    [
        row("memory, MB", &usage.memory[..], MB, growth::MEMORY),
        row("descriptors", &usage.descriptors, 1.0, growth::COUNT),
        row("threads", &usage.threads, 1.0, growth::COUNT),
        row("disk, MB", &usage.disk, MB, growth::DISK),
    ]
}

fn print_totals(usages: &[Usage], timings: &[Timings], seconds: f64) {
    let request_count: usize = timings.iter().map(|one| one.request_count).sum();
    let connection_count: usize = timings.iter().map(|one| one.connection_count).sum();
    let used = |usage: &Usage| Some(usage.processor.last()?.value - usage.processor.first()?.value);
    let cores = usages.iter().filter_map(used).sum::<f64>() / seconds;
    let rate = request_count as f64 / seconds;
    println!(
        "{request_count} requests in {seconds:.0} s ({rate:.0} a second) on {connection_count} connections. \
         The cluster used {cores:.2} cores."
    );
}
