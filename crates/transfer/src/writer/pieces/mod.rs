//! Stores pieces with Redis's commands, which a server's usual port also takes.
//!
//! The caller collects a batch with [`PieceWriter::add`], and [`PieceWriter::flush`] stores it. A server
//! overlaps only requests of the same shape (R30), and only some of one connection. So a batch is
//! sorted and sent over several connections, and hundreds of keys share a sync. The pieces of one key
//! keep their order. Thousands of small keys that replace existing ones go in one *bulk transaction*,
//! in which the keys of a slot share their replication.
//!
//! | file | what it does |
//! |---|---|
//! | `batch` | joins pieces into writes, and decides their order |
//! | `lane` | sends writes over one connection |
//! | `requests` | encodes a write, and reads its replies |
//!
//! **Owns** the batch, and the connections that store it.
//!
//! **May call** no other folder of `writer/`.

mod batch;
mod lane;
mod requests;

use std::io;

use client::Config;

use crate::keys::entry::Place;
use crate::keys::piece::Piece;
use crate::threads::at_once;
use batch::{Batch, LANE_COUNT};
use lane::Lane;

/// What happens to a key that the store has already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    Replace,
    Keep,
}

/// What became of a key, or of a piece that was not stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    Stored {
        has_replaced: bool,
    },
    /// The key existed, and is unchanged.
    Kept,
    Refused(String),
    Unknown(String),
    /// It was not sent, because of a signal or after an unknown outcome.
    Unsent,
}

/// A key, and what became of it.
#[derive(Debug)]
pub struct Outcome {
    pub place: Place,
    pub database: u8,
    pub key: Vec<u8>,
    pub written: Written,
}

/// Writes pieces to one server.
#[derive(Debug)]
pub(crate) struct PieceWriter {
    server: String,
    config: Config,
    existing: Existing,
    batch: Batch,
    /// They are opened for the first piece.
    lanes: Vec<Lane>,
}

impl PieceWriter {
    pub(crate) fn new(server: String, config: Config, existing: Existing) -> Self {
        Self { server, config, existing, batch: Batch::default(), lanes: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batch.is_empty()
    }

    /// Returns whether the batch has a piece of this key of database 0.
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.batch.has_name(key)
    }

    /// Returns whether the batch can take another piece.
    pub(crate) fn has_room(&self) -> bool {
        self.batch.has_room()
    }

    /// Adds a piece for which there is room. After an error nothing of it is done.
    pub(crate) fn add(&mut self, place: Place, piece: Piece) -> io::Result<()> {
        if self.lanes.is_empty() {
            let open = || Lane::open(&self.server, &self.config, self.existing);
            self.lanes.push(open()?);
            // A server that is short of connections gets fewer.
            self.lanes.extend((1..LANE_COUNT).map_while(|_| open().ok()));
        }
        self.batch.add(place, piece);
        Ok(())
    }

    /// Stores the batch. Returns the keys that are complete now, and the first failure of each other
    /// one, in the order in which they were added.
    pub(crate) fn flush(&mut self) -> Vec<Outcome> {
        let shares = std::mem::take(&mut self.batch).into_shares(self.lanes.len());
        let mut work: Vec<_> = self.lanes.iter_mut().zip(&shares).collect();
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
}
