//! Reads keys for a transaction: their newest versions and values, pending records included (R40,
//! R45).

use super::lock_waits::{Awaited, Intent};
use super::steps::Done;
use crate::event::{Ask, OpId, Refusal};
use crate::map::feature::Feature;
use crate::server::replication::Newest;
use crate::server::requests::Operation;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::steps::{Answer, Found, Read, Step};
use crate::types::{Bytes, SlotId, Time};
use crate::update::Current;

/// How much is wanted of a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Version,
    Value,
}

impl Server {
    /// Executes an optimistic read. It waits while an open vote writes one of its keys (R42).
    pub(super) fn read_without_locks(
        &mut self,
        slot: SlotId,
        op: OpId,
        read: Read,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        let voted = read.keys.iter().find(|key| self.is_locked(slot, key, Intent::Read));
        let Some(key) = voted.cloned() else {
            return self.read_keys(slot, &read, cx.storage).map(Done::Told);
        };
        let asked = Operation { op, key: key.clone(), ask: Ask::Step(Box::new(Step::Look(read))) };
        self.requests.block(asked, Awaited::new(slot, key, Intent::Read));
        Ok(Done::Later)
    }

    /// Reads a head and its pages for a run at this server, where pending records or votes make a
    /// permit useless. The run takes them only if the head has the version that it has locked. A
    /// member that has that batch has all before it (R53).
    #[doc(hidden)]
    pub fn read_busy_copy(
        &self,
        now: Time,
        slot: SlotId,
        read: &Read,
        storage: &mut dyn Storage,
    ) -> Option<Answer> {
        let replica = self.replica(slot)?;
        if replica.pending.is_empty() && !replica.has_votes() {
            return None;
        }
        self.may_read(slot, now).ok()?;
        self.read_keys(slot, read, storage).ok()
    }

    /// Returns the newest state of keys, pending records included.
    pub(super) fn read_keys(
        &self,
        slot: SlotId,
        read: &Read,
        storage: &mut dyn Storage,
    ) -> Result<Answer, Refusal> {
        if let Some(len_max) = read.len_max {
            let len = read.keys.iter().map(|key| self.stored_len(slot, key, storage) as u64).sum();
            if len > len_max {
                return Ok(Answer::Large(len));
            }
        }
        let find = |key: &Bytes| self.find_for(read, slot, key, storage);
        let found = read.keys.iter().map(find).collect::<Result<_, _>>()?;
        Ok(Answer::Found(found, self.transactions.age_max))
    }

    /// Returns the newest state of a key, with what a coordinator needs to let it expire by the
    /// time of its run (R40).
    fn find_for(
        &self,
        read: &Read,
        slot: SlotId,
        key: &[u8],
        storage: &mut dyn Storage,
    ) -> Result<Found, Refusal> {
        let detail = if read.len_max.is_some() { Detail::Value } else { Detail::Version };
        let mut found = self.find(slot, key, detail, read.now_ms, storage)?;
        let is_pending =
            || self.replica(slot).is_none_or(|replica| replica.pending.newest(key).is_some());
        // An older coordinator would write an expired value back.
        if found.value.is_some() || !self.map.allows(Feature::ReadsAtRunTime) || is_pending() {
            return Ok(found);
        }
        let expires_at_ms = storage.expires_at_ms(slot, key);
        if found.is_live {
            found.expires_at_ms = expires_at_ms;
        } else if expires_at_ms.is_some_and(|at_ms| at_ms > read.now_ms) {
            if detail == Detail::Value {
                found.value = storage.read(slot, key).ok_or(Refusal::Broken)?.value;
            }
            found.expires_at_ms = expires_at_ms;
        }
        Ok(found)
    }

    /// Returns the newest state of a key. A pending value expires by `now_ms`.
    pub(super) fn find(
        &self,
        slot: SlotId,
        key: &[u8],
        detail: Detail,
        now_ms: u64,
        storage: &mut dyn Storage,
    ) -> Result<Found, Refusal> {
        let newest = self.replica(slot).and_then(|replica| replica.newest(key, storage));
        let version = Entry::version(newest.map(Newest::entry), || storage.horizon(slot));
        let Some(newest) = newest else { return Ok(Found { version, ..Found::default() }) };
        let mut found = Found { version, is_live: newest.is_live, ..Found::default() };
        let mut take = |current: Option<Current<'_>>| {
            found.is_live = current.is_some();
            if detail == Detail::Value {
                found.value = current.map(|current| current.value.into());
            }
            found.expires_at_ms = current.and_then(|current| current.expires_at_ms);
        };
        if newest.is_live && newest.is_pending {
            let record = storage.read_pending(slot, newest.lsn, key).ok_or(Refusal::Broken)?;
            take(record.current().filter(|value| value.expires_at_ms.is_none_or(|at| at > now_ms)));
        } else if newest.is_live && detail == Detail::Value {
            let is_readable = storage.look_at(slot, key, &mut take);
            if !is_readable {
                return Err(Refusal::Broken);
            }
        }
        Ok(found)
    }
}
