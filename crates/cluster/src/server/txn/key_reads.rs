//! Reads keys for a transaction. A transaction must build on their newest versions and values, so
//! the reads include pending records (R40, R45).

use super::lock_waits::{Awaited, Intent};
use super::steps::Outcome;
use crate::event::{Ask, OpId, Refusal};
use crate::server::replication::Newest;
use crate::server::requests::ClientOperation;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::HeadLock;
use crate::txn::steps::{Answer, Found, Read, Step};
use crate::types::{Bytes, SlotId, Time};
use crate::update::{Current, Extent};

impl Server {
    /// Executes an optimistic read. It waits while an open vote writes one of its keys (R42).
    pub(super) fn read_without_locks(
        &mut self,
        slot: SlotId,
        op: OpId,
        read: Read,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        let voted = read.keys.iter().find(|key| self.is_locked(slot, key, Intent::Read));
        let Some(key) = voted.cloned() else {
            return self.read_keys(slot, &read, cx.storage).map(Outcome::Reports);
        };
        let operation =
            ClientOperation::new(op, key.clone(), Ask::Step(Box::new(Step::Look(read))));
        self.requests.block(operation, Awaited::new(slot, key, Intent::Read));
        Ok(Outcome::Waits)
    }

    /// Reads a collection's head and pages for a run at this server, when the slot has pending
    /// records or votes and so a permit is of no use. The run accepts the pages only if the head
    /// still has the version that the run has read. The pages then match the head, because a member
    /// that has the head's atomic batch also has all earlier batches (R53).
    ///
    /// A vote that is split into parts changes pages before their head (R69). So while the slot has
    /// a vote, only a run that locks the head may read here.
    pub fn read_busy_copy(
        &self,
        now: Time,
        slot: SlotId,
        read: &Read,
        head: HeadLock,
        storage: &mut dyn Storage,
    ) -> Option<Answer> {
        let local = self.local_slot(slot)?;
        if local.pending.is_empty() && !local.has_votes() {
            return None;
        }
        if head == HeadLock::None
            && local.may_have_votes()
            && !mutant!("a page read between the parts of a vote")
        {
            return None;
        }
        self.may_read(slot, now).ok()?;
        self.read_keys(slot, read, storage).ok()
    }

    /// Returns the newest state of keys, pending records included, or `Large` if their values are
    /// longer than `read` allows.
    pub(super) fn read_keys(
        &self,
        slot: SlotId,
        read: &Read,
        storage: &mut dyn Storage,
    ) -> Result<Answer, Refusal> {
        read.keys.iter().try_for_each(|key| self.check_placement(key))?;
        if let Some(len) = read.len_above_limit(|key| self.stored_len(slot, key, storage)) {
            return Ok(Answer::Large(len));
        }
        let find = |key: &Bytes| self.find_for(read, slot, key, storage);
        let found = read.keys.iter().map(find).collect::<Result<_, _>>()?;
        Ok(Answer::Found(found, self.transactions.age_max))
    }

    /// Returns the newest state of a key. The coordinator judges expiry by the time of its run
    /// (R40). So a published value comes with its deadline, and is returned even if it has expired
    /// here since that time.
    fn find_for(
        &self,
        read: &Read,
        slot: SlotId,
        key: &[u8],
        storage: &mut dyn Storage,
    ) -> Result<Found, Refusal> {
        let extent = read.extent();
        let mut found = self.find(slot, key, extent, read.now_ms, storage)?;
        let is_pending =
            || self.local_slot(slot).is_none_or(|local| local.pending.newest(key).is_some());
        if found.value.is_some() || is_pending() {
            return Ok(found);
        }
        let expires_at_ms = storage.expires_at_ms(slot, key);
        if found.is_live {
            found.expires_at_ms = expires_at_ms;
        } else if expires_at_ms.is_some_and(|at_ms| at_ms > read.now_ms) {
            if extent.is_some() {
                found.value = storage.read(slot, key).ok_or(Refusal::Broken)?.value;
            }
            found.expires_at_ms = expires_at_ms;
        }
        Ok(found)
    }

    /// Returns the newest state of a key, with as much of its value as `extent` asks for. A pending
    /// value is treated as expired if its deadline is at or before `now_ms`.
    pub(super) fn find(
        &self,
        slot: SlotId,
        key: &[u8],
        extent: Option<Extent>,
        now_ms: u64,
        storage: &mut dyn Storage,
    ) -> Result<Found, Refusal> {
        // A key has a version even if it has no record.
        let newest = self.local_slot(slot).and_then(|local| local.newest(key, storage));
        let version = Entry::version(newest.map(Newest::entry), || storage.horizon(slot));
        let Some(newest) = newest else { return Ok(Found { version, ..Found::default() }) };
        let mut found = Found { version, is_live: newest.is_live, ..Found::default() };
        let mut take = |current: Option<Current<'_>>| {
            found.is_live = current.is_some();
            if extent.is_some() {
                found.value = current.map(|current| current.value.into());
            }
            found.expires_at_ms = current.and_then(|current| current.expires_at_ms);
        };

        // Read the value from the pending record, or else from the published one.
        if newest.is_live && newest.is_pending {
            let extent = extent.unwrap_or(Extent::Outline);
            let record = crate::update::read_pending_extent(storage, extent, slot, newest.lsn, key)
                .ok_or(Refusal::Broken)?;
            take(record.current().filter(|value| value.expires_at_ms.is_none_or(|at| at > now_ms)));
        } else if newest.is_live
            && let Some(extent) = extent
        {
            let is_readable = crate::update::look_at_extent(storage, extent, slot, key, &mut take);
            if !is_readable {
                return Err(Refusal::Broken);
            }
        }
        Ok(found)
    }
}
