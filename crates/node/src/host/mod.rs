//! The host of the state machine ([`cluster::Server`]). The state machine decides; the host gives
//! it events, executes its actions in their order, and reports the results back as events.
//!
//! ```text
//! any thread ─▶ lock ─▶ events ─▶ unlock ─▶ effects: replies, writes to sockets, reads, syncs
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `stepping` | the entry points that step the state machine |
//! | `machine`, `effects` | execute its actions under the lock, and after it |
//! | `lock`, `turns` | decide who gets the lock next |
//! | `submit`, `inbox`, `open_operations` | give it clients' operations, and collect their outcomes |
//! | `ticker`, `accept_watch` | give it the time, and whether this server is healthy |
//! | `file_changes` | begins new data files outside its lock |
//! | `start`, `threads`, `lifecycle` | start and stop the server |
//!
//! **Owns** the state machine and its lock, the operations that wait for it, and the server's
//! threads.
//!
//! **May call** `ecs/`, `peer/`, `request/` and `storage/` to execute actions; `metrics/` for the
//! times of syncs; `feed/`, `cache/`, `scrub/` and `compaction/` to start them.

mod accept_watch;
mod effects;
mod file_changes;
mod inbox;
pub(crate) mod lifecycle;
mod lock;
pub(crate) mod machine;
mod open_operations;
mod placement_watch;
pub(crate) mod start;
mod stepping;
mod submit;
pub(crate) mod threads;
mod ticker;
mod turns;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};

use arc_swap::ArcSwap;
use cluster::{Map, PageTicket};
use crossbeam_channel::Sender;

use crate::host::inbox::Inbox;
use crate::host::lifecycle::End;
use crate::host::machine::Core;
use crate::host::placement_watch::PlacementWatch;
use crate::host::turns::Turns;
use crate::node::Node;

/// A borrowed map. Borrowing does not touch the reference count, which all processors would contend
/// for.
pub type BorrowedMap = arc_swap::Guard<Arc<Map>>;

/// The state machine behind its lock, and the facts about it that threads may read without the
/// lock.
#[derive(Debug)]
pub(crate) struct Host {
    core: Mutex<Core>,
    turns: Arc<Turns>,
    inbox: Inbox,
    /// The map that is in force.
    map: Arc<ArcSwap<Map>>,
    /// Whether no other server holds copies of this server's slots.
    has_sole_copies: AtomicBool,
    /// The callback for changes of a database's placement.
    placement_watch: Mutex<Option<PlacementWatch>>,
    /// Whether writes waited for flow-control credit at the last tick.
    is_throttled: AtomicBool,
    /// Whether a peer's disk was full at the last tick.
    has_full_peer: AtomicBool,
    /// When this server and all its peers last made progress.
    well_at: AtomicU64,
    /// Whether the server has permanently closed its connections to peers and the ECS.
    is_ending: AtomicBool,
    /// Sends requests for pages to the thread `pages`.
    pages: Sender<PageTicket>,
    /// Reports to the process why the server must stop.
    ends: Sender<End>,
}

impl Host {
    fn new(core: Core, inbox: Inbox, pages: Sender<PageTicket>, ends: Sender<End>) -> Self {
        Self {
            turns: Arc::clone(&core.turns),
            map: Arc::clone(&core.map),
            core: Mutex::new(core),
            inbox,
            has_sole_copies: AtomicBool::new(false),
            placement_watch: Mutex::default(),
            is_throttled: AtomicBool::new(false),
            has_full_peer: AtomicBool::new(false),
            well_at: AtomicU64::new(0),
            is_ending: AtomicBool::new(false),
            pages,
            ends,
        }
    }
}

impl Node {
    /// Returns the map that is in force.
    pub fn map(&self) -> Arc<Map> {
        self.host.map.load_full()
    }

    /// Like [`map`](Self::map), but cheaper, for code that runs for every request.
    pub(crate) fn borrow_map(&self) -> BorrowedMap {
        self.host.map.load()
    }
}
