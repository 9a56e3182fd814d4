//! What this server keeps for its reports of each database: its share of the keys, and how it is written.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bitcask::KeyCounts;
use names::STORED_DATABASE_COUNT;
use node::Node;

/// A count looks at all keys that lie near expired ones. One that took over 5 ms is used this
/// many times as long, so that counts take half a percent of one processor.
const KEPT_FACTOR: u32 = 200;
const KEPT_FROM: Duration = Duration::from_millis(5);

/// The writes of this server's Redis clients, and the last count of its keys.
#[derive(Debug)]
pub struct DatabaseUse {
    writes: Vec<Writes>,
    /// The count, and until when it is used.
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
    /// Counts writes to a database, `batch_count` of which no single primary could execute.
    pub(crate) fn note_writes(&self, database: u8, count: u64, batch_count: u64) {
        let Some(writes) = self.writes.get(usize::from(database)) else { return };
        writes.count.fetch_add(count, Relaxed);
        if batch_count > 0 {
            writes.batch_count.fetch_add(batch_count, Relaxed);
        }
    }

    /// Returns a database's writes, and those of them that no single primary could execute.
    pub(crate) fn write_counts(&self, database: u8) -> (u64, u64) {
        let writes = self.writes.get(usize::from(database));
        writes.map_or((0, 0), |it| (it.count.load(Relaxed), it.batch_count.load(Relaxed)))
    }

    /// Returns the keys of each database in the slots that this server leads.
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
