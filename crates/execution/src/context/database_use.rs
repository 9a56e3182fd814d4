//! This server's statistics for its reports on each database: key counts and write counts.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bitcask::KeyCounts;
use node::Node;
use record_names::STORED_DATABASE_COUNT;

/// Counting keys can be slow, because it examines all keys that lie near expired ones. A count that
/// took over 5 ms is cached for this multiple of its duration, so that counting uses half a percent
/// of one CPU.
const KEPT_FACTOR: u32 = 200;
const KEPT_FROM: Duration = Duration::from_millis(5);

/// The write counts of this server's Redis clients, and the server's last key counts.
#[derive(Debug)]
pub struct DatabaseUse {
    writes: Vec<Writes>,
    /// The cached key counts, and when they expire.
    key_counts: Mutex<Option<(Vec<KeyCounts>, Instant)>>,
}

#[derive(Debug, Default)]
struct Writes {
    count: AtomicU64,
    batch_count: AtomicU64,
}

impl Default for DatabaseUse {
    fn default() -> Self {
        let writes = (0..STORED_DATABASE_COUNT).map(|_| Writes::default()).collect();
        Self { writes, key_counts: Mutex::default() }
    }
}

impl DatabaseUse {
    /// Counts `count` writes to a database. `batch_count` of them ran as batches, because no single
    /// primary could execute them.
    pub(crate) fn note_writes(&self, database: u8, count: u64, batch_count: u64) {
        let Some(writes) = self.writes.get(usize::from(database)) else { return };
        writes.count.fetch_add(count, Relaxed);
        if batch_count > 0 {
            writes.batch_count.fetch_add(batch_count, Relaxed);
        }
    }

    /// Returns the number of writes to a database, and how many of them no single primary could
    /// execute.
    pub(crate) fn write_counts(&self, database: u8) -> (u64, u64) {
        let writes = self.writes.get(usize::from(database));
        writes.map_or((0, 0), |it| (it.count.load(Relaxed), it.batch_count.load(Relaxed)))
    }

    /// Returns each database's key counts in the slots that this server leads.
    pub(crate) fn key_counts(&self, node: &Node) -> Vec<KeyCounts> {
        let mut kept = self.key_counts.lock().unwrap_or_else(PoisonError::into_inner);
        let begun_at = Instant::now();
        if let Some((counts, _)) = kept.as_ref().filter(|(_, until)| begun_at < *until) {
            return counts.clone();
        }
        let counts = node.own_key_counts_by_database();
        let took = begun_at.elapsed();
        *kept = if took > KEPT_FROM {
            Some((counts.clone(), begun_at + took * KEPT_FACTOR))
        } else {
            None
        };
        counts
    }
}
