//! What this server tells the ECS of each database: its share of the keys, and how it is written.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use bitcask::KeyCounts;
use cluster::coordinator::DatabaseStatus;
use names::DATABASE_COUNT;
use node::Node;

/// A count looks at all keys that lie near expired ones. One that took over 5 ms is used this
/// many times as long, so that counts take half a percent of one processor.
const KEPT_FACTOR: u32 = 200;
const KEPT_FROM: Duration = Duration::from_millis(5);

/// The writes of this server's Redis clients, and the last count of its keys.
#[derive(Debug, Default)]
pub struct DatabaseUse {
    writes: [Writes; DATABASE_COUNT as usize],
    /// The count, and until when it is used.
    key_counts: Mutex<Option<(Vec<KeyCounts>, Instant)>>,
}

#[derive(Debug, Default)]
struct Writes {
    count: AtomicU64,
    batch_count: AtomicU64,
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

    fn key_counts(&self, node: &Node) -> Vec<KeyCounts> {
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

/// Appends the answer to `databases`, as one line.
pub(crate) fn write_databases(
    databases: &DatabaseUse,
    shared: &redis::Shared,
    node: &Node,
    out: &mut Vec<u8>,
) {
    let key_counts = databases.key_counts(node);
    let pinned = node.forms().pinned;
    let figures = node.own_database_lens().into_iter().zip(&databases.writes);
    let share_of = |(database, (bytes, writes)): (u8, (u64, &Writes))| DatabaseStatus {
        database,
        is_pinned: pinned.has(database),
        keys: key_counts.get(usize::from(database)).map_or(0, |counts| counts.live as u64),
        bytes,
        policy: shared.cache.rule_of(database).policy.name().to_owned(),
        writes: writes.count.load(Relaxed),
        voted_writes: writes.batch_count.load(Relaxed),
        ..DatabaseStatus::default()
    };
    let mut shares: Vec<DatabaseStatus> = (0..).zip(figures).map(share_of).collect();
    shares.retain(|share| share.is_pinned || share.keys > 0 || share.writes > 0);
    out.extend_from_slice(b"databases_success ");
    // Our own types can always be written as JSON.
    out.extend_from_slice(&serde_json::to_vec(&shares).unwrap_or_default());
    out.extend_from_slice(b"\r\n");
}
