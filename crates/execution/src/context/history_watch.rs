//! Remembers the newest restore point that a recorder has reported, so that a stalled history
//! (continuous backup) is noticed. A *recorder* is the `kvclient` process that writes the history.
//!
//! A dead recorder reports nothing, so the restore point's age grows and raises an alarm. A restart
//! of the server must not clear that alarm. So the times are also stored in the file `LAST_MOMENT`:
//! three numbers of 20 digits, with 0 for none. The file is overwritten in place, which works on a
//! full disk. It is not synced: after a power loss the restore point merely seems older.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use cluster::history::Status;

const FILE_NAME: &str = "LAST_MOMENT";

/// The times that a server knows of a history, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Times {
    /// When a recorder first contacted this server.
    first_heard_at_ms: u64,
    told: Status,
}

impl Times {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split_whitespace().map(|word| word.parse::<u64>().ok());
        let first_heard_at_ms = numbers.next()??;
        let mut next_time = || numbers.next().flatten().filter(|at_ms| *at_ms > 0);
        let told = Status { restorable_at_ms: next_time(), chain_ended_at_ms: next_time() };
        Some(Self { first_heard_at_ms, told })
    }

    fn to_line(self) -> String {
        format!(
            "{:020} {:020} {:020}\n",
            self.first_heard_at_ms,
            self.told.restorable_at_ms.unwrap_or(0),
            self.told.chain_ended_at_ms.unwrap_or(0)
        )
    }
}

/// Monitors the history of this server's store, from a recorder's first request until an operator
/// ends the history.
#[derive(Debug)]
pub struct HistoryWatch {
    path: PathBuf,
    /// Guards the file, separately from `times` so that readers never wait for the disk. Lock this
    /// first. The flag records whether the last write failed.
    file_lock: Mutex<bool>,
    times: Mutex<Option<Times>>,
}

impl HistoryWatch {
    /// Loads the times from before the server's start. If the file is damaged, the age counts from
    /// now.
    #[must_use]
    pub fn open(dir: &Path) -> Self {
        let path = dir.join(FILE_NAME);
        let times = fs::read(&path).ok().map(|bytes| {
            Times::parse(&String::from_utf8_lossy(&bytes)).unwrap_or_else(first_times)
        });
        Self { path, file_lock: Mutex::new(false), times: Mutex::new(times) }
    }

    /// Records a recorder's report. A time that the report lacks keeps its old value, so that a
    /// recorder that keeps restarting in an empty folder does not look healthy.
    pub(crate) fn note(&self, told: Status) {
        let mut has_failed = lock(&self.file_lock);
        let old = *lock(&self.times);
        let mut new = old.unwrap_or_else(first_times);
        new.told.restorable_at_ms = told.restorable_at_ms.or(new.told.restorable_at_ms);
        new.told.chain_ended_at_ms = told.chain_ended_at_ms.or(new.told.chain_ended_at_ms);
        if old == Some(new) && !*has_failed {
            return;
        }
        *lock(&self.times) = Some(new);
        let file = File::options().write(true).create(true).truncate(false).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(new.to_line().as_bytes()));
        if let Some(error) = written.as_ref().err().filter(|_| !*has_failed) {
            log::warn!("cannot note the history's newest restore point: {error}");
        }
        *has_failed = written.is_err();
    }

    /// Forgets the history, until a recorder contacts this server again.
    pub(crate) fn end(&self) -> io::Result<()> {
        let _file = lock(&self.file_lock);
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => *lock(&self.times) = None,
        }
        Ok(())
    }

    /// Returns the history's fields for `info`; none if no history is recorded.
    pub(crate) fn fields(&self, now_ms: u64) -> Vec<(&'static str, u64)> {
        let Some(Times { first_heard_at_ms, told }) = *lock(&self.times) else { return Vec::new() };
        // Use the absolute difference: a time in the future comes from a wrong clock, and must not
        // silence the alarm until that time.
        let age_s = |at_ms: u64| now_ms.abs_diff(at_ms) / 1000;
        let fields = [
            ("history_age_s", Some(age_s(told.restorable_at_ms.unwrap_or(first_heard_at_ms)))),
            ("history_restorable_at_ms", told.restorable_at_ms),
            ("history_chain_ended_at_ms", told.chain_ended_at_ms),
            ("history_chain_ended_ago_s", told.chain_ended_at_ms.map(age_s)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

fn first_times() -> Times {
    Times { first_heard_at_ms: node::wall_clock::now_ms(), told: Status::default() }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
