//! Permits let other threads read a slot without asking the state machine.
//!
//! ```text
//! machine:      grant until T ─────────▶ [ until T, withdrawn n times ] ◀───────── withdraw, before anything changes
//! any thread:                  snapshot: now < T? ─▶ read the committed value ─▶ confirm: now < T, and not withdrawn since?
//! ```
//!
//! A permit says that this server may read the slot, and when its leases end (R13, R14). The state
//! machine withdraws the permit *before* anything changes that it depends on: the server's role,
//! the servers whose leases are needed, or a vote. A thread returns a value only if the permit is
//! still valid after the read. So a thread that is delayed in between returns no stale value. A
//! thread that finds no permit asks the state machine, which grants a new one if it can.
//!
//! A read by a permit sees only published records. So where a pending record may have been
//! acknowledged, the permit does not [cover](Permits::covers) that record's key. This is always so
//! at a replica (R14), and at a primary that has answered relaxed writes before their commit
//! (R141). A thread checks the coverage *before* it reads the key, because the record may be
//! published right after the read.
//!
//! Threads never wait for a permit. The simulator uses permits without threads.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::time::Duration;

use crate::map::placements::{Placements, SharedPlacements};
use crate::pending_keys::PendingKeys;
use crate::router::write_counts::WriteCounts;
use crate::rules::safe_reads;
use crate::types::{SlotId, Time};

/// For how long after its last use a permit keeps being renewed.
const USED_FOR: Duration = Duration::from_secs(2);

/// The number of slots in one word of a bit set.
const WORD_LEN: usize = u64::BITS as usize;

/// The permits of all slots of a server.
#[derive(Debug)]
pub struct Permits {
    slots: Box<[Permit]>,
    /// For each slot, whether clients are blocked on its keys. Every put checks this, so it is kept
    /// compact.
    are_awaited: Box<[AtomicBool]>,
    /// A bit for each slot that was read since the state machine last checked.
    were_read: Box<[AtomicU64]>,
    /// The placement of the databases in the state machine's map.
    placements: SharedPlacements,
    pending_keys: PendingKeys,
    write_counts: WriteCounts,
}

#[derive(Debug, Default)]
struct Permit {
    /// When the permit ends, in nanoseconds of the state machine's clock. Zero if there is no
    /// permit.
    until: AtomicU64,
    withdrawn_count: AtomicU64,
    /// Whether a pending record of the slot may have been acknowledged to a client.
    excludes_pending_keys: AtomicBool,
    /// The number of reads by this permit. The state machine learns of them in no other way.
    read_count: AtomicU64,
}

/// A permit as it was before the read, to be confirmed after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PermitSnapshot {
    slot: SlotId,
    withdrawn_count: u64,
}

impl Permits {
    /// Returns the permits of this many slots. None is granted yet.
    pub(crate) fn new(slot_count: usize) -> Self {
        Self {
            slots: (0..slot_count).map(|_| Permit::default()).collect(),
            are_awaited: (0..slot_count).map(|_| AtomicBool::new(false)).collect(),
            were_read: (0..slot_count.div_ceil(WORD_LEN)).map(|_| AtomicU64::new(0)).collect(),
            placements: SharedPlacements::default(),
            pending_keys: PendingKeys::new(slot_count),
            write_counts: WriteCounts::new(slot_count),
        }
    }

    /// Returns the placement of the databases. A permit covers only the names that this placement
    /// admits after the read (R106).
    #[must_use]
    #[inline]
    pub fn placements(&self) -> &SharedPlacements {
        &self.placements
    }

    /// Returns the counts of the writes of this server's clients (R196).
    #[must_use]
    #[inline]
    pub fn write_counts(&self) -> &WriteCounts {
        &self.write_counts
    }

    pub(crate) fn set_placements(&self, placements: Placements) {
        self.placements.set(placements);
    }

    fn slot(&self, slot: SlotId) -> Option<&Permit> {
        self.slots.get(usize::from(slot.index()))
    }

    /// Returns the slot's permit for [`confirm`](Self::confirm), if the slot may be read now.
    #[must_use]
    pub fn snapshot(&self, slot: SlotId, now: Time) -> Option<PermitSnapshot> {
        let permit = self.slot(slot)?;
        let withdrawn_count = permit.withdrawn_count.load(Ordering::Acquire);
        let is_granted = now.0 < permit.until.load(Ordering::Acquire);
        is_granted.then_some(PermitSnapshot { slot, withdrawn_count })
    }

    /// Returns whether the value that was read since the snapshot may be returned. Take the time `now` after reading.
    #[must_use]
    pub fn confirm(&self, snapshot: PermitSnapshot, now: Time) -> bool {
        let Some(permit) = self.slot(snapshot.slot) else { return false };
        // The fence orders the read of the value before the second check of the permit.
        fence(Ordering::Acquire);
        let is_same = permit.withdrawn_count.load(Ordering::Relaxed) == snapshot.withdrawn_count;
        let is_confirmed = is_same && now.0 < permit.until.load(Ordering::Relaxed);
        if is_confirmed {
            permit.read_count.fetch_add(1, Ordering::Relaxed);
            let index = usize::from(snapshot.slot.index());
            let bit = 1 << (index % WORD_LEN);
            if let Some(word) = self.were_read.get(index / WORD_LEN)
                && word.load(Ordering::Relaxed) & bit == 0
            {
                word.fetch_or(bit, Ordering::Relaxed);
            }
        }
        safe_reads::may_return_by_permit(is_confirmed)
    }

    pub(crate) fn grant(&self, slot: SlotId, until: Time) {
        if let Some(permit) = self.slot(slot) {
            permit.until.store(until.0, Ordering::Release);
        }
    }

    /// Withdraws a permit. Call this *before* anything changes that the permit depends on.
    pub(crate) fn withdraw(&self, slot: SlotId) {
        if let Some(permit) = self.slot(slot) {
            permit.until.store(0, Ordering::Relaxed);
            // A thread that sees the new count does not see the old end time.
            permit.withdrawn_count.fetch_add(1, Ordering::Release);
            // A thread that sees any later change also sees the withdrawal.
            fence(Ordering::Release);
        }
    }

    /// Withdraws a permit while `change` runs, and then restores it. No read spans the change.
    pub(crate) fn suspend(&self, slot: SlotId, change: impl FnOnce()) {
        let until = self.until(slot);
        self.withdraw(slot);
        change();
        self.grant(slot, until);
    }

    /// Returns whether a key may be read by its slot's permit, because its published record is at
    /// least as new as every write that was acknowledged so far. Call this after the
    /// [`snapshot`](Self::snapshot), and before the read.
    #[must_use]
    #[inline]
    pub fn covers(&self, slot: SlotId, name: &[u8]) -> bool {
        let excludes_pending_keys = self
            .slot(slot)
            .is_some_and(|permit| permit.excludes_pending_keys.load(Ordering::Acquire));
        !(excludes_pending_keys && self.pending_keys.may_contain(name))
    }

    /// Sets whether a slot's permit excludes the keys with pending records. Set this before such a
    /// record can be acknowledged, and clear it only after all such records are published.
    pub(crate) fn exclude_pending_keys(&self, slot: SlotId, are_excluded: bool) {
        if let Some(permit) = self.slot(slot) {
            permit.excludes_pending_keys.store(are_excluded, Ordering::Release);
        }
    }

    pub(crate) fn pending_keys(&self) -> &PendingKeys {
        &self.pending_keys
    }

    /// Returns whether a value of the slot may be replaced without being read. That is forbidden
    /// while blocked clients could be waiting for its elements (R90).
    #[must_use]
    #[inline]
    pub fn allows_blind_puts(&self, slot: SlotId) -> bool {
        !self
            .are_awaited
            .get(usize::from(slot.index()))
            .is_some_and(|it| it.load(Ordering::Relaxed))
    }

    pub(crate) fn forbid_blind_puts(&self, slot: SlotId) {
        if let Some(is_awaited) = self.are_awaited.get(usize::from(slot.index())) {
            is_awaited.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn allow_blind_puts(&self, slot: SlotId) {
        if let Some(is_awaited) = self.are_awaited.get(usize::from(slot.index())) {
            is_awaited.store(false, Ordering::Relaxed);
        }
    }

    pub(crate) fn withdraw_all(&self) {
        SlotId::all().take(self.slots.len()).for_each(|slot| self.withdraw(slot));
    }

    /// Returns how many reads the slot's permits have allowed.
    pub(crate) fn read_count(&self, slot: SlotId) -> u64 {
        self.slot(slot).map_or(0, |permit| permit.read_count.load(Ordering::Relaxed))
    }

    /// Returns when the slot's permit ends; zero if it has none.
    fn until(&self, slot: SlotId) -> Time {
        Time(self.slot(slot).map_or(0, |permit| permit.until.load(Ordering::Relaxed)))
    }
}

/// Tracks which permits are in use. The state machine checks some of them at each tick, so that no
/// tick takes long.
#[derive(Debug, Default)]
pub(crate) struct UsedPermits {
    /// When each slot was last read, if it is in `in_use`.
    used_at: Vec<Time>,
    /// A bit for each slot that was read recently.
    in_use: Vec<u64>,
    checked_at: Option<Time>,
    /// The slots that were checked last.
    part: Range<usize>,
}

/// Returns the indexes of the words of a bit set that contain these slots, each with a mask of the
/// slots' bits.
fn words_of(slots: Range<usize>) -> impl Iterator<Item = (usize, u64)> {
    let words =
        if slots.is_empty() { 0..0 } else { slots.start / WORD_LEN..slots.end.div_ceil(WORD_LEN) };
    words.map(move |word| {
        let first = word * WORD_LEN;
        let from_start = u64::MAX << slots.start.saturating_sub(first);
        let before_end = u64::MAX >> (first + WORD_LEN).saturating_sub(slots.end);
        (word, from_start & before_end)
    })
}

/// Returns the indexes of the slots whose bits are set in a word.
fn indexes_in(word: usize, mut bits: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let bit = (bits != 0).then(|| bits.trailing_zeros())?;
        bits &= bits - 1;
        Some(word * WORD_LEN + bit as usize)
    })
}

impl UsedPermits {
    /// Records that a slot was read through the state machine.
    pub(crate) fn note(&mut self, slot: SlotId, now: Time) {
        self.note_at(usize::from(slot.index()), now);
    }

    fn note_at(&mut self, index: usize, now: Time) {
        let word = self.in_use.get_mut(index / WORD_LEN);
        if let Some((used_at, word)) = self.used_at.get_mut(index).zip(word) {
            *used_at = now;
            *word |= 1 << (index % WORD_LEN);
        }
    }

    /// Checks the next few slots, so that all slots are checked within the time `every`.
    pub(crate) fn check_next(&mut self, permits: &Permits, now: Time, every: Duration) {
        let count = permits.slots.len();
        self.used_at.resize(count, Time(0));
        self.in_use.resize(permits.were_read.len(), 0);
        let since = self.checked_at.map_or(every, |at| now.since(at)).min(every);
        self.checked_at = Some(now);
        // Round up, so that even a short time checks a slot.
        let len = (count as u128 * since.as_nanos()).div_ceil(every.as_nanos().max(1));
        let begin = if self.part.end >= count { 0 } else { self.part.end };
        self.part = begin..begin.saturating_add(usize::try_from(len).unwrap_or(count)).min(count);
        for (word, mask) in words_of(self.part.clone()) {
            let Some(were_read) = permits.were_read.get(word) else { break };
            for index in indexes_in(word, were_read.fetch_and(!mask, Ordering::Relaxed) & mask) {
                self.note_at(index, now);
            }
            let Some(in_use) = self.in_use.get_mut(word) else { break };
            for index in indexes_in(word, *in_use & mask) {
                if self.used_at.get(index).is_none_or(|at| now.since(*at) >= USED_FOR) {
                    *in_use &= !(1 << (index % WORD_LEN));
                }
            }
        }
    }

    /// Returns the slots that were read recently.
    pub(crate) fn slots(&self) -> impl Iterator<Item = SlotId> {
        let words = self.in_use.iter().enumerate();
        let indexes = words.flat_map(|(word, bits)| indexes_in(word, *bits));
        indexes.filter_map(|index| SlotId::new(index.try_into().ok()?))
    }

    /// Of the slots that were just checked, returns those that are in use and whose permits end
    /// within `rest`.
    pub(crate) fn ending<'a>(
        &'a self,
        permits: &'a Permits,
        now: Time,
        rest: Duration,
    ) -> impl Iterator<Item = SlotId> + 'a {
        let in_use = |(word, mask)| indexes_in(word, self.in_use.get(word).unwrap_or(&0) & mask);
        let used = words_of(self.part.clone()).flat_map(in_use);
        let used = used.filter_map(|index| SlotId::new(index.try_into().ok()?));
        used.filter(move |slot| permits.until(*slot) < now + rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot() -> SlotId {
        SlotId::all().nth(3).unwrap()
    }

    #[test]
    fn a_permit_lasts_until_its_end_r13() {
        let permits = Permits::new(4);
        assert_eq!(permits.snapshot(slot(), Time(1)), None);
        permits.grant(slot(), Time(10));
        let snapshot = permits.snapshot(slot(), Time(9)).unwrap();
        assert_eq!(permits.snapshot(slot(), Time(10)), None);
        assert!(permits.confirm(snapshot, Time(9)));
        assert!(!permits.confirm(snapshot, Time(10)), "the value was told too late");
        permits.grant(slot(), Time(20));
        assert!(permits.confirm(snapshot, Time(19)), "it was renewed meanwhile");
        assert_eq!(permits.read_count(slot()), 2);
    }

    #[test]
    fn a_read_that_spans_a_withdrawal_is_not_confirmed_even_under_a_new_permit_r13() {
        let permits = Permits::new(4);
        permits.grant(slot(), Time(10));
        let snapshot = permits.snapshot(slot(), Time(1)).unwrap();
        permits.withdraw(slot());
        assert_eq!(permits.snapshot(slot(), Time(1)), None);
        permits.grant(slot(), Time(10));
        assert!(!permits.confirm(snapshot, Time(2)));
        assert!(
            permits
                .snapshot(slot(), Time(2))
                .is_some_and(|snapshot| permits.confirm(snapshot, Time(3)))
        );
        permits.withdraw_all();
        assert_eq!(permits.snapshot(slot(), Time(2)), None);
    }

    #[test]
    fn a_permit_in_use_is_listed_for_renewal_before_it_ends() {
        let (permits, mut used, every) =
            (Permits::new(7), UsedPermits::default(), Duration::from_nanos(100));
        let mut check = |permits: &Permits, at| {
            used.check_next(permits, Time(at), every);
            used.ending(permits, Time(at), Duration::from_nanos(200)).collect::<Vec<_>>()
        };
        assert_eq!(check(&permits, 1000), [], "nothing was read");
        permits.grant(slot(), Time(1500));
        let read = permits.snapshot(slot(), Time(1000)).unwrap();
        assert!(permits.confirm(read, Time(1001)));
        let found: Vec<Vec<SlotId>> =
            (1..=20).map(|tick| check(&permits, 1000 + 30 * tick)).collect();
        let when = |from: usize, to: usize| found[from..to].iter().flatten().count();
        assert_eq!((when(0, 10), found.concat().iter().all(|id| *id == slot())), (0, true));
        assert!((2..=5).contains(&when(10, 20)), "{found:?}");
        let late = 2_000_000_000 + 2000;
        assert!(
            (0..4).all(|tick| check(&permits, late + 30 * tick).is_empty()),
            "it is used no more"
        );
    }

    #[test]
    fn concurrent_readers_never_confirm_a_value_read_during_a_withdrawal_r13() {
        let permits = Permits::new(4);
        // The value has two halves, so that a read in the middle of a change shows. A complete
        // value has equal, even halves.
        let value = [AtomicU64::new(0), AtomicU64::new(0)];
        let is_over = AtomicU64::new(0);
        std::thread::scope(|scope| {
            let reader = || {
                let mut confirmed_count = 0;
                while is_over.load(Ordering::Relaxed) == 0 {
                    let Some(snapshot) = permits.snapshot(slot(), Time(1)) else { continue };
                    let read = value.each_ref().map(|half| half.load(Ordering::Acquire));
                    if permits.confirm(snapshot, Time(1)) {
                        assert!(read[0] == read[1] && read[0] % 2 == 0, "{read:?}");
                        confirmed_count += 1;
                    }
                }
                confirmed_count
            };
            let readers = [scope.spawn(reader), scope.spawn(reader)];
            for round in 0..200_000 {
                permits.withdraw(slot());
                for half in &value {
                    half.store(2 * round + 1, Ordering::Release);
                }
                for half in value.iter().rev() {
                    half.store(2 * round + 2, Ordering::Release);
                }
                permits.grant(slot(), Time(10));
            }
            is_over.store(1, Ordering::Relaxed);
            let confirmed_count: u64 = readers.map(|reader| reader.join().unwrap()).iter().sum();
            assert_eq!(permits.read_count(slot()), confirmed_count);
        });
    }
}
