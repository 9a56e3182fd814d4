//! Answers a transaction's optimistic reads from this server's copy, by a permit. Such reads need
//! neither the state machine's lock nor the primary. There is no clock or thread here, so the
//! simulator runs the same code.

use bitcask::Store;
use cluster::txn::{Answer, Found, Read};
use cluster::{Current, Entry, Extent, Lsn, Permits, SlotId, Time, has_just_expired};

use crate::simulation::{self, Delay};
use crate::storage::conversions::{current, engine_slot};

/// The error for a record that cannot be read.
#[derive(Clone, Copy, Debug)]
pub struct Unreadable;

/// The published records of a server: those that reads see. They may change between any two calls.
pub trait Published {
    /// Returns the lsn of a key's newest record, which may be a tombstone.
    fn newest_lsn(&self, slot: SlotId, key: &[u8]) -> Option<Lsn>;

    /// Returns the length of a key's newest record, or 0 if there is none.
    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize;

    /// Returns whether a key's newest record is a value, even an expired one.
    fn has_stored_value(&self, slot: SlotId, key: &[u8]) -> bool;

    /// Returns the time that decides whether values have expired.
    fn now_ms(&self) -> u64;

    /// Returns whether a key has a value that has not expired.
    fn is_live(&self, slot: SlotId, key: &[u8]) -> Result<bool, Unreadable>;

    /// Returns a key's live value. Fails if its record has more than `len_max` bytes, or cannot be
    /// read. `buf` is memory for reading it.
    fn live_value<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Current<'b>>, Unreadable>;

    /// Like [`live_value`](Self::live_value), but may return the [outline](record_names::outlined_len) of
    /// a long string.
    fn live_outline<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Current<'b>>, Unreadable> {
        self.live_value(slot, key, len_max, buf)
    }

    /// Returns the expiry time of a key's newest value, if it has one. The time may be in the past.
    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64>;

    /// Returns the lsn below which records of the slot may have vanished.
    fn horizon(&self, slot: SlotId) -> Lsn;
}

/// Answers an optimistic read by a permit. Returns `None` if the primary must answer it.
/// `now` is the clock of leases. On a standalone server the answer may not be durable yet.
pub fn answer_by_permit(
    records: &impl Published,
    permits: &Permits,
    slot: SlotId,
    read: &Read,
    now: impl Fn() -> Time,
) -> Option<Answer> {
    let answer = || {
        let answer = answer_unchecked(records, slot, read)?;
        let Answer::Found(found, _) = &answer else { return Some(answer) };
        let mut misses = read.keys.iter().zip(found).filter(|(_, found)| !found.is_live);
        if misses.all(|(key, _)| may_report_miss(records, slot, key)) { Some(answer) } else { None }
    };
    let answer = with_permit(permits, slot, &read.keys, now(), answer, || true, now)?;
    let placements = permits.placements();
    read.keys.iter().all(|key| placements.admits(key)).then_some(answer)
}

/// Returns whether a read by a permit may report that a key has no value. Returns `false` if the
/// value expired in the last minute, because only the primary's state machine knows whether a write
/// that extends the expiry is in flight (R76). Also returns `false` if the key has a live value by
/// now, because such a write may have been published since the read.
pub fn may_report_miss(records: &impl Published, slot: SlotId, key: &[u8]) -> bool {
    if !records.has_stored_value(slot, key) || mutant!("an expiry told by a permit") {
        return true;
    }
    let now_ms = records.now_ms();
    let deadline = records.expires_at_ms(slot, key);
    deadline.is_some_and(|at_ms| at_ms <= now_ms && !has_just_expired(at_ms, now_ms))
}

/// Answers a read from records that may be old or incomplete. That is enough for an optimistic
/// read, which the transaction validates when it locks the key (R60).
pub fn answer_unchecked(records: &impl Published, slot: SlotId, read: &Read) -> Option<Answer> {
    if let Some(len) = read.len_above_limit(|key| records.record_len(slot, key)) {
        return Some(Answer::Large(len));
    }
    let mut buf = Vec::new();
    let found = read.keys.iter().map(|key| find(records, slot, key, read, &mut buf));
    Some(Answer::Found(found.collect::<Option<_>>()?, 0))
}

/// Returns the result of `read`, if the slot's permit covers `keys`, and is valid both before and
/// after the read.
pub(super) fn with_permit<T>(
    permits: &Permits,
    slot: SlotId,
    keys: &[impl AsRef<[u8]>],
    begun_at: Time,
    read: impl FnOnce() -> Option<T>,
    await_sync: impl FnOnce() -> bool,
    now: impl FnOnce() -> Time,
) -> Option<T> {
    let permit = permits.snapshot(slot, begun_at)?;
    if !keys.iter().all(|key| permits.covers(slot, key.as_ref())) {
        return None;
    }
    simulation::delay(Delay::Preemption);
    let found = read()?;
    simulation::delay(Delay::Preemption);
    // The thread may have been paused for longer than the lease, so the time is taken last (R13).
    if await_sync() && permits.confirm(permit, now()) { Some(found) } else { None }
}

fn live_extent<'b>(
    records: &impl Published,
    extent: Extent,
    slot: SlotId,
    key: &[u8],
    buf: &'b mut Vec<u8>,
) -> Result<Option<Current<'b>>, Unreadable> {
    match extent {
        Extent::Whole => records.live_value(slot, key, usize::MAX, buf),
        Extent::Outline => records.live_outline(slot, key, usize::MAX, buf),
    }
}

/// Returns the state of one key; `None` if the primary must be asked.
fn find(
    records: &impl Published,
    slot: SlotId,
    key: &[u8],
    read: &Read,
    buf: &mut Vec<u8>,
) -> Option<Found> {
    let newest_lsn = records.newest_lsn(slot, key);
    let extent = read.extent();
    let is_live = if newest_lsn.is_none() {
        false
    } else if extent.is_none() && records.is_live(slot, key).ok()? {
        true
    } else if let Some(extent) = extent
        && let Some(found) = live_extent(records, extent, slot, key, buf).ok()?
    {
        let Current { value, expires_at_ms, version } = found;
        return Some(Found { version, is_live: true, value: Some(value.into()), expires_at_ms });
    } else if records.expires_at_ms(slot, key) > Some(read.now_ms) {
        // The value was still live at the time of the run. Only the primary can return it.
        return None;
    } else {
        false
    };
    let newest = newest_lsn.map(|lsn| Entry { lsn, is_live });
    let version = Entry::version(newest, || records.horizon(slot));
    Some(Found { version, is_live, ..Found::default() })
}

impl Published for Store {
    fn newest_lsn(&self, slot: SlotId, key: &[u8]) -> Option<Lsn> {
        Some(self.entry(engine_slot(slot), key)?.lsn)
    }

    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.entry(engine_slot(slot), key).map_or(0, |entry| entry.record_len as usize)
    }

    fn has_stored_value(&self, slot: SlotId, key: &[u8]) -> bool {
        self.entry(engine_slot(slot), key).is_some_and(|entry| !entry.is_tombstone)
    }

    fn now_ms(&self) -> u64 {
        self.config().clock.now_ms()
    }

    fn is_live(&self, slot: SlotId, key: &[u8]) -> Result<bool, Unreadable> {
        self.contains(engine_slot(slot), key).or(Err(Unreadable))
    }

    #[inline]
    fn live_value<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Current<'b>>, Unreadable> {
        let found = self.get_up_to(engine_slot(slot), key, len_max, buf).or(Err(Unreadable))?;
        Ok(found.map(current))
    }

    fn live_outline<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Current<'b>>, Unreadable> {
        let found = self.get_outline(engine_slot(slot), key, len_max, buf).or(Err(Unreadable))?;
        Ok(found.map(current))
    }

    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        Store::expires_at_ms(self, engine_slot(slot), key)
    }

    fn horizon(&self, slot: SlotId) -> Lsn {
        Store::horizon(self, engine_slot(slot))
    }
}
