//! Stores pieces with Redis's commands, which a server's usual port also accepts.
//!
//! The caller collects a batch with [`PieceWriter::add`], and [`PieceWriter::send`] stores it while
//! the caller collects the next.
//!
//! A server executes a connection's requests in order (R30). So requests for different slots share
//! their syncs only within a transaction, which has a cost for each slot. A batch is therefore
//! sorted by slot, and sent over several connections. The pieces of one key keep their order.
//! Thousands of small keys that replace existing ones go in one *bulk transaction*. The server
//! commits the other requests in groups (R68).
//!
//! | file | what it does |
//! |---|---|
//! | `batch` | joins pieces into writes, and decides their order |
//! | `lane` | sends writes over one connection |
//! | `requests` | encodes a write, and reads its replies |
//!
//! **Owns** the batch, and the connections that store it.
//!
//! **May call** `link`, `transaction` and `staging`.

mod batch;
mod lane;
mod requests;

use std::thread::{self, JoinHandle};
use std::{io, mem, panic};

use hashring::SlotId;

use crate::connections::routes::Routes;
use crate::keys::entry::Place;
use crate::keys::piece::Piece;
use crate::threads::at_once;
use crate::writer::link::Link;
use batch::{Batch, LANE_COUNT, Names};
use lane::Lane;

/// What to do with a key that the store already has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// The source's value replaces the existing one.
    Replace,
    /// The key stays as it is.
    Keep,
}

/// The outcome of writing a key, or of a piece that was not stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// The key is stored.
    Stored {
        /// Whether the key is known to have had a value before.
        has_replaced: bool,
    },
    /// The key existed, and is unchanged.
    Kept,
    /// The write was refused, for this reason.
    Refused(String),
    /// The write may or may not have taken effect, for this reason.
    Unknown(String),
    /// The write was not sent, because of a signal or an earlier unknown outcome.
    Unsent,
}

/// A key, and the outcome of writing it.
#[derive(Debug)]
pub struct Outcome {
    /// The key's position in the source.
    pub place: Place,
    /// The number of the key's database.
    pub database: u8,
    /// The key.
    pub key: Vec<u8>,
    /// The outcome of writing the key.
    pub written: Written,
}

/// Writes pieces to a cluster.
#[derive(Debug)]
pub(crate) struct PieceWriter {
    /// The link from which each lane's own link is copied.
    link: Link,
    routes: Routes,
    existing: Existing,
    /// Whether the user may check the existence of any key in a transaction. That check shows
    /// whether a string has replaced a value. Without the permission, it is made only in
    /// database 0.
    pub(crate) may_ask_for_keys: bool,
    batch: Batch,
    /// The memory use at which a batch is full.
    batch_len_max: usize,
    /// The lanes, which are opened for the first piece. While a batch is being stored, its thread
    /// owns them.
    lanes: Vec<Lane>,
    sent: Option<SentBatch>,
}

/// A batch that is being stored.
#[derive(Debug)]
struct SentBatch {
    names: Names,
    thread: JoinHandle<(Vec<Lane>, Vec<Outcome>)>,
}

impl PieceWriter {
    pub(crate) fn new(link: Link, routes: Routes, existing: Existing) -> Self {
        Self {
            link,
            routes,
            existing,
            may_ask_for_keys: false,
            batch: Batch::default(),
            batch_len_max: batch::MEMORY_LEN_MAX,
            lanes: Vec::new(),
            sent: None,
        }
    }

    /// Keeps batches small enough for a server that has `free_len` bytes left. A server checks its
    /// quotas only periodically, so it may accept a whole batch beyond them (R186).
    pub(crate) fn fit_batches_into(&mut self, free_len: usize) {
        /// A batch may take `1 / FREE_PART` of the free space. A copy leaves an eighth of its space
        /// free, which is then enough for several batches.
        const FREE_PART: usize = 64;
        /// Smaller batches would spend their time waiting for syncs.
        const LEN_MIN: usize = 128 << 10;
        self.batch_len_max = (free_len / FREE_PART).clamp(LEN_MIN, batch::MEMORY_LEN_MAX);
    }

    /// Returns whether the outcomes of all added pieces have been collected.
    pub(crate) fn is_empty(&self) -> bool {
        self.batch.is_empty() && self.sent.is_none()
    }

    /// Returns whether a piece of this key in database 0 is still waiting for its outcome.
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.batch.has_name(key) || self.sent.as_ref().is_some_and(|it| it.names.contains_key(key))
    }

    /// Returns whether the batch has a piece that is not a string.
    pub(crate) fn has_collection(&self) -> bool {
        self.batch.has_collection
    }

    /// Returns whether the batch can take another piece.
    pub(crate) fn has_room(&self) -> bool {
        self.batch.has_room(self.batch_len_max)
    }

    /// Adds a piece to the batch. The batch must have space for it, and its database must have a
    /// route. After an error, the piece has not been added. Consecutive pieces with the same
    /// `streak_slot` form a bulk transaction, however few they are.
    pub(crate) fn add(
        &mut self,
        place: Place,
        piece: Piece,
        streak_slot: Option<SlotId>,
    ) -> io::Result<()> {
        if self.lanes.is_empty() && self.sent.is_none() {
            let open = || Lane::open(&self.link, self.routes.clone(), self.existing);
            self.lanes.push(open()?);
            // If the server is short of connections, work with fewer lanes.
            self.lanes.extend((1..LANE_COUNT).map_while(|_| open().ok()));
        }
        self.batch.add(place, piece, streak_slot);
        Ok(())
    }

    /// Starts storing the batch. The previous batch's outcomes must have been collected.
    pub(crate) fn send(&mut self) {
        assert!(self.sent.is_none(), "the pieces of a key keep their order");
        if self.batch.is_empty() {
            return;
        }
        let mut batch = mem::take(&mut self.batch);
        if self.may_ask_for_keys {
            batch.ask_for_all_keys();
        }
        let names = batch.take_names();
        let mut lanes = mem::take(&mut self.lanes);
        let thread = thread::spawn(move || {
            let outcomes = store(batch, &mut lanes);
            (lanes, outcomes)
        });
        self.sent = Some(SentBatch { names, thread });
    }

    /// Drops the batch that is not sent yet.
    pub(crate) fn discard(&mut self) {
        self.batch = Batch::default();
    }

    /// Waits for the batch that was sent. Returns the outcomes of the keys that are now complete,
    /// and the first failure of each other key, in the order in which they were added.
    pub(crate) fn wait(&mut self) -> Vec<Outcome> {
        let Some(SentBatch { thread, .. }) = self.sent.take() else { return Vec::new() };
        let (lanes, outcomes) = thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause));
        self.lanes = lanes;
        outcomes
    }
}

fn store(batch: Batch, lanes: &mut [Lane]) -> Vec<Outcome> {
    let shares = batch.into_shares(lanes.len());
    let mut work: Vec<_> = lanes.iter_mut().zip(&shares).collect();
    work.retain(|(_, writes)| !writes.is_empty());
    let outcomes = at_once(&mut work, |(lane, writes)| lane.store(writes));
    let mut outcomes: Vec<_> = outcomes.into_iter().flatten().collect();
    outcomes.sort_by_key(|(write, _)| write.index);
    let outcomes = outcomes.into_iter().map(|(write, written)| Outcome {
        place: write.place.clone(),
        database: write.database,
        key: write.key.clone(),
        written,
    });
    outcomes.collect()
}
