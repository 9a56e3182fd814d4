//! The first half of an attempt: it fetches keys, runs the update, and validates the run's guesses
//! (R60).
//!
//! A run uses a single time for all expiry decisions. The attempt fixes that time when it has read
//! its first keys. Otherwise a key could expire between `SET NX` and `INCR`, and the counter would
//! never expire (R40). A key that is locked later is read as of that time. If the attempt changes a
//! key that has expired since, the next attempt locks that key at its start. A collection whose
//! pages have been swept meanwhile counts as deleted.
//!
//! A *guess* is a key's state as read without a lock from this server's own copy. A run that uses
//! guesses may see a state that never existed. So its reply, errors, messages and timeout count
//! only after validation, and each run gets the full time limit. A key that is only deleted or
//! overwritten needs no value. A standalone server also compares the versions of absent keys. That
//! version is the slot's *tombstone floor*, the lsn below which records may have vanished, so such
//! a guess fails if the floor rises during the run.

use std::collections::BTreeMap;

use super::event::{Need, Supply, TxnAction};
use super::gathering;
use super::keys::{Key, KeyNeed, Keys, Origin};
use super::machine::{Interruption, Phase, Transaction, TxnContext};
use super::round::{Piece, Sent};
use super::run::{FETCHED_COUNT_MAX, Results, Runner};
use super::steps::{Found, LOCK_LIFETIME, Lock, Read, Step};
use crate::event::Refusal;
use crate::router::TryOutcome;
use crate::types::{SlotId, millis};
use crate::update::Extent;

/// Number of an attempt's runs that may guess. The next run locks each key at its first use.
const GUESSING_RUN_COUNT: u32 = 2;

/// Bytes of values that a step may return before their size is known. The largest of three
/// allowances applies: the step's part of the allowance per wave, the allowance per step, and the
/// allowance per key times its keys.
const WAVE_VALUES_LEN: usize = 256 << 10;
const STEP_VALUES_LEN: usize = 4096;
const KEY_VALUE_LEN: usize = 1024;

/// A memory claim is this many times the need, so that it seldom has to grow.
const CLAIM_FACTOR: usize = 2;

impl Transaction {
    /// Returns the run that [`TxnAction::Run`] asks for.
    pub fn begin_run(&mut self) -> Runner {
        let keys = std::mem::take(&mut self.attempt.keys);
        self.runner(keys)
    }

    pub(super) fn runner(&self, keys: Keys) -> Runner {
        // A run without any locked key fetches nothing, because it only serves to find out which
        // keys are needed.
        let may_fetch = !self.is_group && keys.has_locks && keys.now_ms.is_some();
        Runner {
            keys,
            fetched_count_max: if may_fetch { FETCHED_COUNT_MAX } else { 0 },
            budget: self.budget,
            setting: self.setting,
            now_ms: self.attempt.run_ms,
            claimed_len: self.claimed_len,
            may_guess: self.attempt.run_count <= GUESSING_RUN_COUNT
                || mutant!("a third run that guesses"),
            has_long_limit: self.is_long,
            awaited: self.attempt.awaited.clone(),
        }
    }

    /// Reads the attempt's keys that no step has read yet, and locks them if it takes locks.
    pub(super) fn fetch_keys(&mut self, cx: &mut TxnContext<'_>) {
        let mut pieces = BTreeMap::<SlotId, Piece>::new();
        for key in self.attempt.keys.all().iter().filter(|key| key.origin != Origin::Fetched) {
            let piece = pieces.entry(key.slot).or_default();
            piece.keys.push(key.name.clone());
            piece.wants_values |= key.used >= KeyNeed::Outline;
            piece.has_outline |= key.used == KeyNeed::Outline;
        }
        for (slot, piece) in pieces {
            self.round.push_read(slot, piece, self.budget.piece_count);
        }
        self.begin_round(Phase::Reading, cx);
    }

    /// Returns the step that reads a piece, as one of `step_count` in a wave.
    pub(super) fn read_step(
        &mut self,
        slot: SlotId,
        piece: &Piece,
        step_count: usize,
        cx: &TxnContext<'_>,
    ) -> Step {
        let len_max = (WAVE_VALUES_LEN / self.use_count_max / step_count)
            .max(STEP_VALUES_LEN)
            .max(piece.keys.len() * KEY_VALUE_LEN)
            // Leave a margin, because the values may have grown since their size was reported.
            .max(piece.known_len.saturating_mul(CLAIM_FACTOR));
        let is_for_a_run = self.attempt.run_count > 0 && self.phase != Phase::Checking;
        let len_max = if piece.has_outline {
            Read::OUTLINES
        } else if piece.wants_values {
            Some(len_max as u64)
        } else {
            None
        };
        let read = Read {
            keys: piece.keys.clone(),
            len_max,
            now_ms: if is_for_a_run { self.attempt.run_ms } else { cx.view.now_ms },
        };
        let Some(name) = self.attempt.name else { return Step::Look(read) };
        let is_first = self.attempt.slots.insert(slot);
        let lifetime_ms = millis(LOCK_LIFETIME);
        Step::Lock(Lock { name, age: self.attempt.age, lifetime_ms, is_first, read })
    }

    pub(super) fn take_found(&mut self, slot: SlotId, piece: Piece, found: Vec<Found>) {
        let pairs = piece.keys.into_iter().zip(found);
        if self.is_running {
            self.attempt.supplied.extend(pairs);
            return;
        }
        for (name, found) in pairs {
            self.attempt.keys.keep(slot, &name, found);
        }
    }

    /// Requeues a piece whose values, `len` bytes in total, exceeded the step's limit.
    pub(super) fn take_large(&mut self, slot: SlotId, sent: Sent, len: usize) {
        if sent.is_first_lock {
            // Nothing was locked, so the next request is the first again.
            self.attempt.slots.remove(&slot);
        }
        let mut piece = Piece { known_len: len, has_outline: false, ..sent.piece };
        let key_len = len.div_ceil(piece.keys.len().max(1)).max(1);
        let mut count_max = (self.budget.piece_len / key_len).max(1);
        if self.is_running {
            // Keep at least two keys, because the head and the first page must be read together.
            // The other pages are only read ahead, and may be dropped.
            count_max = count_max.max(2);
            piece.keys.truncate(count_max);
            piece.known_len = key_len.saturating_mul(piece.keys.len());
        }
        self.round.push_read(slot, piece, count_max);
    }

    /// Returns whether the next wave of reads may be sent. If not, the transaction is refused or
    /// waits for memory.
    pub(super) fn may_read_on(&mut self, cx: &mut TxnContext<'_>) -> bool {
        let Keys { keys_len, values_len, .. } = self.attempt.keys;
        let coming_len = self.round.known_len();
        let held_len = if self.is_running { self.attempt.held_len } else { keys_len + values_len };
        // Count the coming values as new only before the first run. Later, they mostly replace
        // guessed values.
        let new_len = if self.attempt.run_count == 0 { coming_len } else { 0 };
        let checked =
            self.setting.check(&self.budget, keys_len, values_len.saturating_add(new_len));
        if let Err(refusal) = checked {
            self.refuse(refusal, cx);
            return false;
        }
        // A reply may repeat a key's value as often as the request names the key.
        let len =
            held_len.saturating_add(coming_len.max(new_len.saturating_mul(self.use_count_max)));
        if len <= self.claimed_len {
            return true;
        }
        // Refuse a group that needs too much memory, and a group of reads that needs a claim. Reads
        // of large values gain nothing as a snapshot, and their replies would not fit.
        if self.is_group && (len > gathering::MEMORY_LEN_MAX || !self.plan.is_write) {
            self.refuse(Refusal::TooLarge, cx);
            return false;
        }
        self.claimed_len = len.saturating_mul(CLAIM_FACTOR);
        self.phase = Phase::Claiming;
        cx.actions.push(TxnAction::Claim(self.claimed_len));
        false
    }

    /// Ends the transaction because the memory that it needs is not free. Waiting with locks could
    /// deadlock, so the router waits instead. A running update asks for extra memory, because its
    /// final need is unknown.
    pub(super) fn end_without_memory(&mut self, cx: &mut TxnContext<'_>) {
        let factor = if self.is_running { CLAIM_FACTOR } else { 1 };
        self.end(TryOutcome::Large(self.claimed_len.saturating_mul(factor)), cx);
    }

    /// Obtains what the waiting run needs: records, a listing's lock, memory, or more time.
    pub(super) fn take_need(&mut self, need: Need, cx: &mut TxnContext<'_>) {
        self.attempt.held_len = 0;
        match need {
            Need::Records { slot, key, extent, pages: mut keys, held_len } => {
                self.attempt.held_len = held_len;
                keys.insert(0, key);
                let has_outline = extent == Extent::Outline;
                let piece = Piece { keys, wants_values: true, has_outline, known_len: 0 };
                self.round.push_read(slot, piece, usize::MAX);
            }
            Need::Listing(pattern) => {
                if let Err(refusal) = self.lock_listing(pattern, cx) {
                    return self.refuse(refusal, cx);
                }
            }
            Need::Memory(len) => self.attempt.held_len = len,
            Need::Time => self.become_long(cx),
        }
        self.begin_round(Phase::Reading, cx);
    }

    /// Continues after all keys of the round have been read.
    pub(super) fn end_reading(&mut self, cx: &mut TxnContext<'_>) {
        if self.is_running {
            self.phase = Phase::Running;
            let supply = Supply {
                found: std::mem::take(&mut self.attempt.supplied),
                claimed_len: self.claimed_len,
                listing_attempt: self.listing_attempt(),
            };
            cx.actions.push(TxnAction::Resume(Some(supply)));
            return;
        }
        if self.is_group && !self.attempt.has_members {
            return self.ask_for_members(cx);
        }
        match self.attempt.results.take() {
            Some(results)
                if !self.attempt.keys.has_wrong_guess && !self.attempt.has_unseen_waits =>
            {
                self.conclude(*results, cx)
            }
            _ => self.ask_for_run(cx),
        }
    }

    /// Asks the host for a run. The runs' time is fixed after the first locks, so that requests for
    /// one key get their times in commit order.
    fn ask_for_run(&mut self, cx: &mut TxnContext<'_>) {
        let attempt = &mut self.attempt;
        attempt.has_new_time = attempt.keys.now_ms.is_none();
        attempt.run_ms = attempt.keys.now_ms.unwrap_or(cx.view.now_ms);
        if !attempt.keys.all().is_empty() {
            attempt.keys.now_ms = Some(attempt.run_ms);
        }
        attempt.run_count += 1;
        attempt.has_unseen_waits = false;
        self.phase = Phase::Running;
        self.is_running = true;
        cx.actions.push(TxnAction::Run { now_ms: attempt.run_ms, is_long: self.is_long });
    }

    pub(super) fn take_run(&mut self, mut results: Box<Results>, cx: &mut TxnContext<'_>) {
        self.is_running = false;
        self.attempt.keys = std::mem::take(&mut results.keys);
        match self.interruption.take() {
            Some(Interruption::End(outcome)) => return self.end(outcome, cx),
            Some(Interruption::NextAttempt) => return self.begin_attempt(cx),
            None => {}
        }
        let keys = &mut self.attempt.keys;
        if let Some(Need::Records { key, pages, .. }) = results.unmet.take() {
            // The host cannot suspend the run, so the next attempt reads these records first.
            self.lock_early(pages.into_iter().chain([key]));
            self.begin_attempt(cx);
        } else if let Some(
            refusal @ (Refusal::TooLarge | Refusal::TooMuchUsed | Refusal::NoMemory),
        ) = results.refusal
        {
            self.refuse(refusal, cx);
        } else if let Some(len) = results.wanted_claim_len {
            // Waiting for memory with locks could deadlock, so the router waits instead.
            self.end(TryOutcome::Large(len), cx);
        } else if results.wants_time {
            self.is_long = true;
            self.begin_attempt(cx);
        } else if keys.has_wrong_guess && !keys.has_locks {
            // A key has changed during the run, and would probably change again. So retry with
            // locks.
            self.needs_locks = true;
            self.begin_attempt(cx);
        } else {
            // If a run's time was taken before any lock, the run only serves to find out which keys
            // are needed, and is repeated. A long run is not repeated for that, because its time is
            // old in any case. Its keys count as locked late instead (R40).
            if self.is_long && keys.all().iter().all(|key| key.origin != Origin::Fetched) {
                keys.now_ms = Some(self.attempt.run_ms);
            }
            let was_read = |key: &Key| key.origin != Origin::Unread;
            keys.has_wrong_guess |= keys.now_ms.is_none() && keys.used().any(was_read);
            self.attempt.results = Some(results);
            self.fetch_keys(cx);
        }
    }
}
