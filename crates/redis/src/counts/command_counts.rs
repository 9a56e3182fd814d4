//! Counts the calls of each command in each stored database, for `INFO commandstats`.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::per_database::{Audience, PerDatabase};

/// The counts of one command: calls, nanoseconds, rejected calls and failed calls.
pub(crate) type Counts = [u64; 4];

/// The counters of one database, in the order of the command table. Most databases are never used,
/// so the counters are allocated at a database's first command.
type Row = OnceLock<Box<[[AtomicU64; 4]]>>;

/// A server's command counts since the last reset.
#[derive(Debug)]
pub(crate) struct CommandCounts {
    rows: PerDatabase<Row>,
    command_count: usize,
}

fn counters_of(row: &Row) -> &[[AtomicU64; 4]] {
    row.get().map_or(&[], |counters| counters)
}

impl CommandCounts {
    /// Returns the counts for a table of up to `command_count` commands.
    pub(crate) fn new(command_count: usize) -> Self {
        Self { rows: PerDatabase::default(), command_count }
    }

    /// Adds to the counts of the command at a position of the table.
    #[inline]
    pub(crate) fn add(&self, database: u8, position: usize, counts: Counts) {
        if let Some(row) = self.rows.get(database) {
            self.add_to(row, position, counts);
        }
    }

    #[inline]
    fn add_to(&self, row: &Row, position: usize, counts: Counts) {
        let zeros = || (0..self.command_count).map(|_| Default::default()).collect();
        let counters = row.get_or_init(zeros).get(position).into_iter().flatten();
        for (counter, more) in counters.zip(counts).filter(|(_, more)| *more > 0) {
            counter.fetch_add(more, Relaxed);
        }
    }

    /// Resets a database's counts to zero, and adds them to the row that sums all databases which
    /// applications have given up.
    pub(crate) fn forget(&self, database: u8) {
        let Some(row) = self.rows.get(database) else { return };
        for (position, counters) in counters_of(row).iter().enumerate() {
            let counts = counters.each_ref().map(|counter| counter.swap(0, Relaxed));
            self.add_to(&self.rows.former, position, counts);
        }
    }

    pub(crate) fn reset(&self) {
        for counter in self.rows.all().flat_map(counters_of).flatten() {
            counter.store(0, Relaxed);
        }
    }

    /// Returns the calls of all commands in all databases.
    pub(crate) fn call_count(&self) -> u64 {
        self.rows.all().flat_map(counters_of).map(|[calls, ..]| calls.load(Relaxed)).sum()
    }

    /// Returns the counts that `audience` may see, in the order of the table.
    pub(crate) fn shown_to(&self, audience: Audience) -> Vec<Counts> {
        let mut sums = vec![Counts::default(); self.command_count];
        for (row, _) in self.rows.shown_to(audience) {
            for (sum, counter) in sums.iter_mut().flatten().zip(counters_of(row).iter().flatten()) {
                *sum += counter.load(Relaxed);
            }
        }
        sums
    }
}
