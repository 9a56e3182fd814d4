//! Stores votes, commits and replies as records of their slot, so that they survive a failover.
//! This file builds those records, and loads them for a new primary. [`ledger`](crate::txn::ledger)
//! describes their format.

use super::lock_table::{Committed, LockTable};
use super::places::Places;
use crate::event::Refusal;
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::txn::codec::Wire as _;
use crate::txn::ledger::{Vote, commit_key, vote_key};
use crate::txn::steps::Name;
use crate::types::{Bytes, Lsn, SlotId};
use crate::update::Extent;

/// The records of a slot's numbered places (see `places`) for votes, or for commits.
struct StoredPlaces {
    /// The value of each place. An unreadable value is empty, like the value of a free place.
    values: Vec<Bytes>,
    has_unreadable: bool,
}

/// Returns the record of a place.
pub(super) fn place_record(key: Bytes, value: Vec<u8>) -> Proposal {
    Proposal { key, value: Some(value.into()), expires_at_ms: None, request: None }
}

/// Returns the tombstone of a place.
pub(super) fn place_tombstone(key: Bytes) -> Proposal {
    Proposal { key, value: None, expires_at_ms: None, request: None }
}

impl Server {
    /// Loads a slot's stored votes and commits into its lock table, before this server serves it as
    /// the new primary (R41). Returns whether all their records could be read.
    pub(crate) fn load_ledger(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        if let Some(local) = self.local_slot_mut(slot) {
            local.note_votes(cx.storage);
        }
        let votes = self.read_places(slot, vote_key, cx.storage);
        let commits = self.read_places(slot, commit_key, cx.storage);
        let decode = |value: &Bytes| {
            if mutant!("votes lost at a failover") { None } else { Vote::from_bytes(value) }
        };
        let mut table =
            LockTable::with_stored_votes(votes.values.iter().map(decode).collect(), cx.now);
        table.commits = Places::all_free(commits.values.len());
        for (place, value) in commits.values.iter().enumerate() {
            if let Some((name, others)) = <(Name, Vec<SlotId>)>::from_bytes(value) {
                // The reconciliation has committed all records, so the lsn no longer matters.
                table.commits.fill(place, Committed { name, others, lsn: Lsn(0), due_at: cx.now });
            }
        }
        if !table.is_empty() {
            *self.transactions.tables.get_or_add(slot) = table;
        }
        !votes.has_unreadable && !commits.has_unreadable
    }

    /// Reads the places from zero on, until a place has no record.
    fn read_places(
        &self,
        slot: SlotId,
        key_of: fn(usize) -> Bytes,
        storage: &mut dyn Storage,
    ) -> StoredPlaces {
        let mut places = StoredPlaces { values: Vec::new(), has_unreadable: false };
        loop {
            match self.read_ledger(slot, &key_of(places.values.len()), storage) {
                Ok(Some(value)) => places.values.push(value),
                Ok(None) => return places,
                Err(_) => {
                    places.values.push(Bytes::from([]));
                    places.has_unreadable = true;
                }
            }
        }
    }

    /// Returns the newest value of a key, such as a vote, a commit or a reply. A pending value is
    /// never treated as expired.
    ///
    /// # Errors
    /// `Broken`, if the value cannot be read.
    pub(crate) fn read_ledger(
        &self,
        slot: SlotId,
        key: &[u8],
        storage: &mut dyn Storage,
    ) -> Result<Option<Bytes>, Refusal> {
        let now_ms = 0;
        Ok(self.find(slot, key, Some(Extent::Whole), now_ms, storage)?.value)
    }
}
