//! Checks that each job of the queue was popped once, or is still in a list.
//!
//! A pop with an unknown outcome may have taken a job. So at most as many jobs may be missing as
//! there are such pops. A move never takes a job, whatever its outcome.

use std::collections::{BTreeMap, BTreeSet};

/// The kinds of operation. Each must succeed often enough in a run.
pub const KINDS: [&str; 4] = [PUSHES, POPS, MOVES, READS];
pub const PUSHES: &str = "pushes";
pub const POPS: &str = "pops";
pub const MOVES: &str = "moves";
pub const READS: &str = "reads";
pub const UNKNOWN_POPS: &str = "unknown pops";

/// The replies that the queue's clients got.
#[derive(Debug, Default)]
pub struct Jobs {
    /// Each job, and whether its push succeeded, or `None` if that is unknown.
    pub pushed: BTreeMap<String, Option<bool>>,
    pub popped: Vec<String>,
    /// The number of successful operations of each kind, and of pops whose outcome is unknown.
    pub counts: BTreeMap<&'static str, usize>,
}

impl Jobs {
    pub fn count(&mut self, kind: &'static str, count: usize) {
        *self.counts.entry(kind).or_default() += count;
    }

    /// Adds another client's replies.
    pub fn add(&mut self, other: Self) {
        self.pushed.extend(other.pushed);
        self.popped.extend(other.popped);
        other.counts.into_iter().for_each(|(kind, count)| self.count(kind, count));
    }

    /// Checks the replies against `left`, the jobs that remain in the lists.
    ///
    /// # Errors
    /// The first violation that is found.
    pub fn check(&self, left: &[String]) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for job in self.popped.iter().chain(left) {
            if matches!(self.pushed.get(job), None | Some(Some(false))) {
                return Err(format!("a job was never pushed: {job}"));
            }
            if !seen.insert(job) {
                return Err(format!("a job is there twice: {job}"));
            }
        }
        let done = self.pushed.iter().filter(|(_, is_done)| **is_done == Some(true));
        let lost: Vec<_> = done.map(|(job, _)| job).filter(|job| !seen.contains(job)).collect();
        match self.counts.get(UNKNOWN_POPS).copied().unwrap_or(0) {
            count if lost.len() <= count => Ok(()),
            count => {
                Err(format!("jobs are lost, more than {count} unknown pops explain: {lost:?}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_doubled_and_refused_jobs_are_found() {
        for (is_done, (popped_count, left_count), unknown_count, error) in [
            (Some(true), (1, 0), 0, None),
            (Some(true), (0, 1), 0, None),
            (Some(true), (0, 0), 1, None),
            (None, (0, 0), 0, None),
            (None, (1, 0), 0, None),
            (Some(true), (0, 0), 0, Some("jobs are lost")),
            (Some(true), (1, 1), 1, Some("a job is there twice")),
            (None, (2, 0), 0, Some("a job is there twice")),
            (Some(false), (0, 1), 0, Some("a job was never pushed")),
        ] {
            let job = || "job".to_owned();
            let (pushed, counts) =
                ([(job(), is_done)].into(), [(UNKNOWN_POPS, unknown_count)].into());
            let jobs = Jobs { pushed, popped: vec![job(); popped_count], counts };
            let found = jobs.check(&vec![job(); left_count]).err();
            assert_eq!(found.is_some(), error.is_some(), "{found:?}");
            assert!(found.iter().zip(error).all(|(it, error)| it.starts_with(error)), "{found:?}");
        }
    }
}
