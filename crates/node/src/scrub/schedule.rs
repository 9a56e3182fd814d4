//! Decides when a pass of the scrub (one reading of all files) begins, and which file it reads
//! next. The schedule is stored, so that a server which restarts often still finishes its passes.
//!
//! The file `scrub` in the data folder has one checksummed line: `RCSCRUB1`, and the [`Schedule`]
//! as JSON. If the file is missing or damaged, the schedule starts from scratch.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::metrics::sync_times::timed;
use crate::storage::metadata::MetadataError;

const FILE_NAME: &str = "scrub";
const FORMAT: &str = "RCSCRUB1 ";

/// The first pass of a folder begins no later than this after a start. It does not begin at once,
/// because a server that has just started is busy with its copies.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(60 * 60);

/// The state that the scrub must remember across a restart. Times are seconds since 1970-01-01 UTC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Schedule {
    began_at_s: Option<u64>,
    pub(super) ended_at_s: Option<u64>,
    /// The ids of the data files that the running pass has yet to read. Files with higher ids were
    /// written after it began.
    unread: Option<Unread>,
    /// The ids of the files with damage that is not repaired yet. A restart would not find that
    /// damage again, so the scrub's thread asks the store to inspect these files when it begins.
    pub(super) damaged_files: BTreeSet<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Unread {
    first: u32,
    last: u32,
}

impl Schedule {
    pub(super) fn load(dir: &Path) -> Self {
        let lines = journal::read_snapshot(&dir.join(FILE_NAME)).unwrap_or_default();
        let json = lines.first().and_then(|line| line.strip_prefix(FORMAT));
        json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    pub(super) fn store(&self, dir: &Path) -> Result<(), MetadataError> {
        let json = serde_json::to_string(self).unwrap_or_default();
        let mut line = Vec::new();
        journal::write_line(&mut line, &format!("{FORMAT}{json}"));
        Ok(journal::replace_file(dir, FILE_NAME, &line, timed)?)
    }

    pub(super) fn is_running(&self) -> bool {
        self.unread.is_some()
    }

    /// Returns whether a new pass is due at a server that has run for `uptime`.
    pub(super) fn is_due(&self, now_s: u64, uptime: Duration, interval: Duration) -> bool {
        match self.began_at_s {
            _ if self.is_running() => false,
            _ if mutant!("a scrub timed from the last start") => uptime >= interval,
            // Use the absolute difference, so that a clock that was once far ahead does not
            // postpone the next pass for years.
            Some(began_at_s) => now_s.abs_diff(began_at_s) >= interval.as_secs(),
            None => uptime >= interval.min(FIRST_PASS_AFTER),
        }
    }

    /// Begins a pass over the data files up to the id `last`.
    pub(super) fn begin(&mut self, now_s: u64, last: u32) {
        self.began_at_s = Some(now_s);
        self.unread = Some(Unread { first: 0, last });
    }

    /// Returns whether the running pass has yet to read the file `id`.
    pub(super) fn is_unread(&self, id: u32) -> bool {
        self.unread.is_some_and(|unread| (unread.first..=unread.last).contains(&id))
    }

    /// Notes that the running pass has read all files up to this one.
    pub(super) fn note_read(&mut self, id: u32) {
        if let Some(unread) = &mut self.unread
            && !mutant!("a scrub forgets what it has read")
        {
            unread.first = id.saturating_add(1);
        }
    }

    pub(super) fn end(&mut self, now_s: u64) {
        self.unread = None;
        self.ended_at_s = Some(now_s);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn a_pass_is_due_once_per_interval_however_often_the_server_starts_r82() {
        let mut schedule = Schedule::default();
        assert!(!schedule.is_due(5, FIRST_PASS_AFTER - Duration::from_secs(1), DAY));
        assert!(schedule.is_due(5, FIRST_PASS_AFTER, DAY));
        schedule.begin(1_000_000, 9);
        assert!(!schedule.is_due(9_000_000, DAY, DAY), "the running one comes first");
        schedule.end(1_000_500);
        for (now_s, is_due) in [(1_086_399, false), (1_086_400, true), (999_000, false), (5, true)]
        {
            assert_eq!(schedule.is_due(now_s, Duration::ZERO, DAY), is_due, "{now_s}");
        }
    }

    #[test]
    fn a_stored_pass_resumes_at_its_next_file_and_a_damaged_schedule_is_reset() {
        let dir = tempfile::tempdir().unwrap();
        let mut schedule = Schedule::default();
        schedule.begin(7, 9);
        schedule.note_read(4);
        schedule.store(dir.path()).unwrap();
        let loaded = Schedule::load(dir.path());
        assert_eq!([4, 5, 9, 10].map(|id| loaded.is_unread(id)), [false, true, true, false]);
        std::fs::write(dir.path().join(FILE_NAME), "nonsense\n").unwrap();
        assert_eq!(Schedule::load(dir.path()), Schedule::default());
    }

    #[test]
    fn every_planted_defect_of_the_schedule_is_found() {
        let guards: [(&str, fn()); 2] = [
            (
                "a scrub timed from the last start",
                a_pass_is_due_once_per_interval_however_often_the_server_starts_r82,
            ),
            (
                "a scrub forgets what it has read",
                a_stored_pass_resumes_at_its_next_file_and_a_damaged_schedule_is_reset,
            ),
        ];
        for (name, guard) in guards {
            let _planted = cluster::Planted::new(name);
            assert!(std::panic::catch_unwind(guard).is_err(), "{name}");
        }
    }
}
