//! Measures, without random faults, how long a slot is unavailable after a crash, and whether a
//! pause changes its members.

use crate::measure::{Strike, measure};
use crate::{Outcome, pool, say};

/// Simulates each kind of fault `runs` times, with one thread for each kind, and prints the
/// results.
pub fn run(runs: u64) -> Outcome {
    let strikes = [Strike::Primary, Strike::Backup, Strike::Pause];
    let mut is_whole = true;
    let work = |strike: &Strike| measure(*strike, 1..runs + 1);
    pool::each(&strikes, strikes.len(), work, |_, measured| {
        say(&measured.to_string());
        if let Some(violation) = &measured.violation {
            say(violation);
            is_whole = false;
        }
        true
    });
    Ok(is_whole)
}
