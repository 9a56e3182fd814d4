//! Runs a whole benchmark: loads the keys, measures each target in turn, writes the report, deletes
//! the keys, and fails if any reply was bad.
//!
//! With several targets, the runs alternate (A B C A B C …). Noise on the machine (heat, other
//! processes, clock rates) then affects all targets alike, and each ratio is computed within one
//! round.

use std::io::Write;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::json;
use crate::plan::{Choice, Format, Plan, Until};
use crate::report::{self, Series, Summary};
use crate::run::TargetBench;
use crate::stats::{Counts, Stats};
use crate::target::Target;
use crate::values::Values;
use crate::zipf::Zipf;

/// Runs `plan` and writes the report to `out`.
///
/// # Errors
/// If a server fails, or if a reply was wrong, a refusal or of unknown outcome. After such a bad
/// reply, the report is written before the error is returned.
pub(crate) fn run(plan: &Plan, out: &mut dyn Write) -> Result<()> {
    let values = Values::new();
    let workload = &plan.workload;
    let zipf = (workload.choice != Choice::Uniform).then(|| Arc::new(Zipf::new(workload.keys)));
    let bench = |target: &Target| TargetBench::new(target.clone(), workload, &values, zipf.clone());
    let mut benches: Vec<TargetBench<'_>> = plan.targets.iter().map(bench).collect();
    let mut total = Stats::new();
    if plan.load {
        for bench in &mut benches {
            let found = bench.load()?;
            total.merge(&found.stats);
            if plan.format == Format::Table {
                write(out, &report::loaded(&bench.target, &found))?;
            }
        }
    }
    if workload.until != Until::Ops(0) {
        write(out, &measure(plan, &mut benches, &mut total)?)?;
    }
    if plan.clean {
        for bench in &mut benches {
            total.merge(&bench.clean()?.stats);
        }
    }
    verdict(total)
}

/// Performs all runs, adds their counts to `total`, and returns the report.
fn measure(plan: &Plan, benches: &mut [TargetBench<'_>], total: &mut Stats) -> Result<String> {
    let workload = &plan.workload;
    let mut all: Vec<Series> =
        plan.targets.iter().map(|target| Series::new(target.clone())).collect();
    for number in 0..plan.runs {
        for (bench, series) in benches.iter_mut().zip(&mut all) {
            let found = bench.run(u64::from(plan.seed) + number)?;
            total.merge(&found.stats);
            series.runs.push(Summary::new(&found));
        }
    }
    Ok(match &plan.format {
        Format::Table => report::tables(workload, &all),
        Format::Json => json::render(workload, &all),
        Format::Row(title) => {
            note_hints(plan, &all);
            report::row(title, &all)
        }
    })
}

/// Writes hints to standard error, because a table row has no place for them.
fn note_hints(plan: &Plan, all: &[Series]) {
    for series in all {
        for hint in report::hints(&plan.workload, series) {
            // Ignore a write error: if standard error is closed, nobody reads the hint.
            writeln!(std::io::stderr(), "kvbench: {}: {hint}", series.target.protocol).ok();
        }
    }
}

fn write(out: &mut dyn Write, text: &str) -> Result<()> {
    out.write_all(text.as_bytes())
        .and_then(|()| out.flush())
        .map_err(|source| Error::Report { source })
}

/// Returns an error unless all replies were right.
fn verdict(Stats { counts, first_bad, .. }: Stats) -> Result<()> {
    let Counts { wrong, refused, unknown, .. } = counts;
    first_bad.map_or(Ok(()), |first| Err(Error::Replies { wrong, refused, unknown, first }))
}
