//! The server's support for using the cluster as a cache. The crate `eviction` makes the decisions,
//! and this module executes them.
//!
//! | file | what it does |
//! |---|---|
//! | `gate` | refuses or holds up writes at a limit |
//! | `evictions` | deletes the keys that were chosen |
//! | `relaxed` | knows the databases whose writes wait for no sync |
//! | `hot_keys` | finds a key that takes most requests |
//!
//! **Owns** the admissions of the last round, the count of evictions, and a sample of requests.
//!
//! **May call** `host/` for the state machine, `request/` to write, and `feed/` for the classes of
//! events.

mod evictions;
mod gate;
pub(crate) mod hot_keys;
mod relaxed;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64};

use gate::Gate;
use hot_keys::HotKeys;

/// A server's cache state outside its state machine's lock.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    gate: Gate,
    evicted_count: AtomicU64,
    /// The evictions of each database that have not been collected for its statistics yet.
    untaken_evictions: Mutex<BTreeMap<u8, u64>>,
    /// Whether any database has a data limit.
    has_limit: AtomicBool,
    hot_keys: HotKeys,
    /// A bit for each relaxed database.
    relaxed: AtomicU64,
    /// A bit for each database whose new pages are marked as cache data, which a history leaves
    /// out.
    disposable: AtomicU64,
}
