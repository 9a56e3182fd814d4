//! Lets clients empty their queues and delete keys while a member's disk is full, and refuses what
//! would fill it further (R8, R65). A member whose memory is full counts as one with a full disk
//! (R78).
//!
//! A *drain* is a write that may still use a full disk's reserve, such as a pop. Drains may use
//! only a part of that reserve, the disk's *share for drains*.
//!
//! | the changes | are |
//! |---|---|
//! | only deletes, without a vote or a commit record | accepted, and never come here |
//! | marked as [draining](Purpose::Drain), or no longer than what they replace | accepted if they fit into each full disk's share for drains |
//! | any others, while eviction can make space | tried again during the first 10 s of a full disk (R93) |
//! | any others | refused |
//!
//! A plain put is never a drain, even if it replaces a longer value (`writes`).
//!
//! When a share is used up, merges usually free it again in a moment. So the refusal is at first
//! one that routers retry, which slows the clients down to the pace of merges.
//!
//! Each lease renewal from a full server tells a primary how many bytes of drains that primary may
//! send until the next renewal.

use std::time::Duration;

use crate::event::Refusal;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::txn::steps::Edit;
use crate::types::{ServerId, SlotId, Time};
use crate::update::Purpose;

/// How long writes that wait for space are tried again. A merge of a full data file takes a few
/// seconds.
const PACED_MAX: Duration = Duration::from_secs(10);

/// A shortage is forgotten when no drain has met it for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);

/// A write with more changes than this counts as growth, because comparing them would hold the
/// server's lock for long.
const COMPARED_COUNT_MAX: usize = 1024;

/// If a stored record is this much longer than its replacement, it is not read to find its exact
/// length.
const CLEARLY_LONGER_LEN: usize = 4096;

/// A disk's share for drains is divided among at most this many primaries. It is rare that more
/// primaries drain at once.
const SHARING_COUNT_MAX: usize = 4;

/// A period in which no drain of a slot has fitted into the share for drains, with the times of its
/// first and last refusal.
#[derive(Debug)]
pub(super) struct Shortage {
    since: Time,
    last_at: Time,
}

/// A change, as far as its size matters.
#[derive(Clone, Copy)]
pub(crate) struct ChangeSize<'a> {
    pub(crate) slot: SlotId,
    pub(crate) key: &'a [u8],
    /// `None` for a delete.
    pub(crate) value_len: Option<usize>,
}

impl<'a> ChangeSize<'a> {
    pub(crate) fn of(slot: SlotId, edit: &'a Edit) -> Self {
        Self { slot, key: &edit.key, value_len: edit.value.as_ref().map(|value| value.len()) }
    }

    pub(crate) fn record_len(self) -> usize {
        Edit::HEAD_LEN + self.key.len() + self.value_len.unwrap_or(0)
    }
}

impl Server {
    /// Returns whether the disk of a server that holds the slot is full.
    pub(crate) fn has_full_disk(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        storage.is_full() || self.full_secondaries(slot).next().is_some()
    }

    /// Returns whether a server that shares slots with this one has a full disk.
    #[must_use]
    pub fn has_full_peer(&self) -> bool {
        self.peers.values().any(|peer| peer.health.has_full_disk())
    }

    /// Records whether any database has keys that may be evicted (R93).
    pub fn note_evictable(&mut self, can_evict: bool) {
        self.requests.can_evict = can_evict;
    }

    /// Records since when this server's disk, or any peer's disk, has been full.
    pub(crate) fn watch_full_disks(&mut self, now: Time, storage: &dyn Storage) {
        if storage.is_full() || self.has_full_peer() {
            self.requests.full_since.get_or_insert(now);
        } else {
            self.requests.full_since = None;
        }
    }

    /// Returns the refusal of changes that would add data to a full disk.
    ///
    /// Eviction normally delays writes to caches before a disk is full. But a server that catches
    /// up can fill its disk between two rounds of eviction, and the next round then frees space for
    /// every database. So while there are keys to evict, the refusal is at first one that routers
    /// retry. That period is shared by all slots, or a client would wait again for each of
    /// thousands.
    pub(crate) fn refusal_of_growth(&self) -> Refusal {
        let now = self.ticked_at.unwrap_or_default();
        let is_recent = self.requests.full_since.is_none_or(|since| now.since(since) < PACED_MAX);
        if self.requests.can_evict && is_recent { Refusal::Occupied } else { Refusal::Full }
    }

    fn full_secondaries(&self, slot: SlotId) -> impl Iterator<Item = ServerId> {
        let secondaries =
            self.primary(slot).into_iter().flat_map(|primary| primary.secondaries.keys());
        secondaries
            .filter(|id| self.peers.get(id).is_some_and(|peer| peer.health.has_full_disk()))
            .copied()
    }

    /// Claims space for these changes, and for `extra_len` bytes of other records, on those of the
    /// slot's disks that are full.
    ///
    /// # Errors
    /// `Occupied` if merges or eviction may soon make space for them, and otherwise `Full`.
    pub(crate) fn claim_space<'a>(
        &mut self,
        slot: SlotId,
        changes: impl Iterator<Item = ChangeSize<'a>> + Clone,
        extra_len: usize,
        purpose: Purpose,
        storage: &mut dyn Storage,
    ) -> Result<(), Refusal> {
        if self.has_full_disk(slot, storage) {
            let left_len = self.drain_len(slot, storage).ok_or_else(|| self.refusal_of_growth())?;
            if purpose != Purpose::Drain && self.would_grow(changes.clone(), storage) {
                return Err(self.refusal_of_growth());
            }
            let settings = Some((record_names::SYSTEM_DATABASE, record_names::SETTINGS_KEY));
            let changes_only_settings =
                changes.clone().map(|change| record_names::key_in(change.key)).eq([settings]);
            let len = (extra_len + changes.map(ChangeSize::record_len).sum::<usize>()) as u64;
            // Exempt a change of the settings. When memory is full, drains get no bytes, but a new
            // value of the settings takes no memory. It may also be the change that lets an
            // application's clients in again (R160).
            let is_exempt = left_len == 0 && changes_only_settings;
            if len > left_len && !is_exempt {
                return Err(self.note_shortage(slot));
            }
            self.charge_drain(slot, len);
        }
        self.requests.shortages.remove(&slot);
        Ok(())
    }

    /// Claims space for an optional record. Returns whether it fits on the slot's disks.
    pub(super) fn claim_spare_space(
        &mut self,
        slot: SlotId,
        len: usize,
        storage: &dyn Storage,
    ) -> bool {
        if !self.has_full_disk(slot, storage) {
            return true;
        }
        let fits = self.drain_len(slot, storage).is_some_and(|left_len| len as u64 <= left_len);
        if fits {
            self.charge_drain(slot, len as u64);
        }
        fits
    }

    /// Returns the fewest bytes that a full disk of the slot has left for drains; `None` if one of
    /// them accepts no drains.
    fn drain_len(&self, slot: SlotId, storage: &dyn Storage) -> Option<u64> {
        let mut len = if storage.is_full() { storage.drain_len()? } else { u64::MAX };
        if mutant!("a drain ignores the disks of replicas") {
            return Some(len);
        }
        for id in self.full_secondaries(slot) {
            len = len.min(self.peers.get(&id)?.health.drain_len()?);
        }
        Some(len)
    }

    /// Returns how many bytes of drains each primary may send to this server's full disk.
    pub(crate) fn drain_len_to_grant(&self, storage: &dyn Storage) -> Option<u64> {
        let sharing_count = self.peers.values().count().clamp(1, SHARING_COUNT_MAX);
        Some(storage.drain_len()? / sharing_count as u64)
    }

    fn charge_drain(&mut self, slot: SlotId, len: u64) {
        for id in self.full_secondaries(slot).collect::<Vec<_>>() {
            if let Some(peer) = self.peers.get_mut(&id) {
                peer.health.charge_drain(len);
            }
        }
    }

    /// Returns the refusal of a drain that does not fit.
    fn note_shortage(&mut self, slot: SlotId) -> Refusal {
        let now = self.ticked_at.unwrap_or_default();
        let since = match self.requests.shortages.get(&slot) {
            Some(shortage) if now.since(shortage.last_at) < FORGOTTEN_AFTER => shortage.since,
            _ => now,
        };
        self.requests.shortages.insert(slot, Shortage { since, last_at: now });
        let is_paced = now.since(since) < PACED_MAX && !mutant!("a drain refused at once");
        if is_paced { Refusal::Occupied } else { Refusal::Full }
    }

    /// Returns whether the changes leave more live bytes than they replace.
    fn would_grow<'a>(
        &self,
        changes: impl Iterator<Item = ChangeSize<'a>> + Clone,
        storage: &mut dyn Storage,
    ) -> bool {
        if mutant!("a push taken for a drain") {
            return false;
        }
        if changes.clone().nth(COMPARED_COUNT_MAX).is_some() {
            return true;
        }
        let mut old_len = 0;
        let mut new_len = 0;
        for change in changes {
            match (self.replaced_len(change, storage), change.value_len) {
                (Some(len), value_len) => {
                    old_len += len;
                    new_len += value_len.unwrap_or(0);
                }
                (None, Some(_)) => new_len += change.record_len(),
                (None, None) => {}
            }
        }
        new_len > old_len
    }

    /// Returns the length of the live value that a change replaces; `None` if there is none, or it
    /// cannot be read. A value that is much longer than the change is not read, and gets a low
    /// estimate.
    fn replaced_len(&self, change: ChangeSize<'_>, storage: &mut dyn Storage) -> Option<usize> {
        let ChangeSize { slot, key, .. } = change;
        if !self.local_slot(slot)?.newest(key, storage)?.is_live {
            return None;
        }
        let stored_len = self.stored_len(slot, key, storage);
        if stored_len >= change.record_len() + CLEARLY_LONGER_LEN {
            return Some(stored_len - key.len() - CLEARLY_LONGER_LEN);
        }
        Some(self.read_ledger(slot, key, storage).ok()??.len())
    }
}
