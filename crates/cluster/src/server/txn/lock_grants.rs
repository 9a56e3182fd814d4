//! Keeps transactions that use the same keys apart, by granting and ending their locks (R40, R44).
//!
//! Wound-wait: an older attempt takes the locks of a younger one that has not voted, and a younger
//! one waits. So there are no deadlocks. A request gets all its locks or none.

use std::collections::BTreeSet;
use std::time::Duration;

use super::lock_table::{Candidate, Holder, Rank};
use super::steps::reply_without_record;
use crate::event::{OpId, Refusal, Reply};
use crate::server::requests::WAIT_MAX;
use crate::server::server_machine::{Context, Server};
use crate::txn::steps::{Answer, LONG_AGE, Lock, Name};
use crate::types::{Bytes, SlotId, Time};

impl Server {
    /// Queues a request for locks. `grant_locks` answers it, at the end of this step at the
    /// earliest.
    pub(super) fn ask_for_locks(&mut self, slot: SlotId, op: OpId, lock: Lock, now: Time) {
        self.transactions.age_max = self.transactions.age_max.max(lock.age);
        let rank = Rank::of(&lock);
        let candidate = Candidate { op, lock, since: now, renewed_at: now };
        self.transactions.tables.get_or_add(slot).candidates.insert(rank, candidate);
        self.transactions.grants_due.insert(slot);
    }

    /// Answers the requests for locks that need not wait, the oldest first.
    pub(crate) fn grant_locks(&mut self, cx: &mut Context<'_>) {
        if cx.now < self.transactions.votes_paused_until {
            return;
        }
        let mut due_again = Vec::new();
        while let Some(slot) = self.transactions.grants_due.pop_first() {
            let mut reserved = self.keys_left_to_scripts(slot, cx.now);
            if !reserved.is_empty() {
                due_again.push(slot);
            }
            let Some(table) = self.transactions.tables.get_mut(&slot) else { continue };
            let mut candidates = std::mem::take(&mut table.candidates);
            candidates.retain(|_, candidate| {
                if let Some(reply) = self.try_candidate(slot, candidate, &reserved, cx) {
                    cx.reply(candidate.op, reply);
                    return false;
                }
                // A younger attempt must not take what an older one waits for.
                reserved.extend(candidate.lock.read.keys.iter().cloned());
                true
            });
            self.transactions.tables.get_or_add(slot).candidates = candidates;
        }
        self.transactions.grants_due.extend(due_again);
    }

    /// Returns the unlocked keys for which scripts or commands on collections await their turn.
    /// These keys are not granted yet. Like other writes, such commands run between two holders of
    /// a lock (R44), but each needs a step of its own (R26). Those that arrive meanwhile are
    /// ignored, or they could starve the next holder.
    fn keys_left_to_scripts(&mut self, slot: SlotId, now: Time) -> BTreeSet<Bytes> {
        let Some(table) = self.transactions.tables.get_mut(&slot) else { return BTreeSet::new() };
        let since = table.yielding_since.take().unwrap_or(now);
        if table.candidates.is_empty()
            || mutant!("locks granted before scripts that wait for a turn")
        {
            return BTreeSet::new();
        }
        let waiting = self.requests.keys_awaiting_turn(slot, since);
        let keys: BTreeSet<_> = waiting.filter(|key| table.owner(key).is_none()).cloned().collect();
        if !keys.is_empty() {
            table.yielding_since = Some(since);
        }
        keys
    }

    /// Grants or refuses a request for locks, and returns its reply. `None`: it goes on waiting.
    fn try_candidate(
        &mut self,
        slot: SlotId,
        candidate: &Candidate,
        reserved: &BTreeSet<Bytes>,
        cx: &mut Context<'_>,
    ) -> Option<Reply> {
        let lock = &candidate.lock;
        // Refuse a request whose coordinator has gone silent. Otherwise each request of a dead
        // server would get the locks in turn, and hold them until they expire.
        let is_gone = cx.now.since(candidate.renewed_at) >= Duration::from_millis(lock.lifetime_ms);
        if is_gone && !mutant!("locks granted to a coordinator that is gone") {
            return Some(Reply::Refused(Refusal::Locked));
        }
        if !lock.read.keys.iter().any(|key| reserved.contains(key)) {
            match self.try_lock(slot, lock, cx) {
                Ok(Some(answer)) => return Some(reply_without_record(answer)),
                Ok(None) => {}
                Err(refusal) => return Some(Reply::Refused(self.note_refusal(slot, refusal, cx))),
            }
        }
        let is_late = cx.now.since(candidate.since) >= WAIT_MAX;
        // A short attempt does not wait for a long one. It would keep its other keys locked all
        // that time, and the clients of those keys would hold up shared links (R61).
        if (is_late || lock.age != LONG_AGE) && self.meets_long_attempt(slot, lock, cx.now) {
            return Some(Reply::Refused(Refusal::Occupied));
        }
        if is_late {
            return Some(Reply::Refused(Refusal::Locked));
        }
        None
    }

    fn meets_long_attempt(&self, slot: SlotId, lock: &Lock, now: Time) -> bool {
        let Some(table) = self.transactions.tables.get(&slot) else { return false };
        let mut owners = lock.read.keys.iter().filter_map(|key| table.owner(key));
        owners.any(|(name, holder)| name != lock.name && self.is_occupying(holder, now))
    }

    /// Grants a request all its locks, or none if it must wait.
    ///
    /// The values may be pending, and no lease is checked. That is safe because the attempt has no
    /// effect unless its locks still stand at a later step. That step is answered only when these
    /// values are committed and this server is known to be still the primary.
    fn try_lock(
        &mut self,
        slot: SlotId,
        lock: &Lock,
        cx: &mut Context<'_>,
    ) -> Result<Option<Answer>, Refusal> {
        self.may_take_steps(slot)?;
        let Some(table) = self.transactions.tables.get(&slot) else { return Ok(None) };

        // An attempt that has lost its earlier locks must restart, because what it has read may
        // have changed (R40).
        let has_lost = !lock.is_first && table.unvoted(lock.name).is_none();
        if has_lost && !mutant!("lost locks granted anew") {
            return Ok(Some(Answer::No));
        }

        // Wound-wait: revoke the locks of younger and expired attempts, but only if no other holder
        // is in the way.
        let owners = lock.read.keys.iter().filter_map(|key| table.owner(key));
        let mut wounded = Vec::new();
        for (name, holder) in owners.filter(|(name, _)| *name != lock.name) {
            if self.is_stuck(holder, cx.now) {
                return Err(Refusal::Locked);
            }
            if !must_yield(name, holder, lock, cx.now) {
                return Ok(None);
            }
            wounded.push(name);
        }
        for name in wounded {
            self.revoke_locks(slot, name);
        }

        // Read the keys, and lock them.
        let answer = self.read_keys(slot, &lock.read, cx.storage)?;
        if let Answer::Found(found, _) = &answer
            && let Some(table) = self.transactions.tables.get_mut(&slot)
        {
            table.grant(lock, found.iter().map(|found| found.is_live), cx.now);
        }
        Ok(Some(self.complete_grant(answer, slot, &lock.read.keys, cx.storage)))
    }

    /// Schedules a check of everything that waits for a key of the slot, for when this step ends.
    pub(super) fn wake_lock_waiters(&mut self, slot: SlotId) {
        self.requests.wake_waiting();
        self.transactions.grants_due.insert(slot);
    }

    /// Ends the locks of an attempt that has no open vote in the slot. Returns whether it had any.
    pub(super) fn release_locks(&mut self, slot: SlotId, name: Name) -> bool {
        self.wake_lock_waiters(slot);
        let Some(table) = self.transactions.tables.get_mut(&slot) else { return false };
        table.release(name)
    }

    /// Takes an attempt's locks away. The attempt learns of that when it next locks, votes or
    /// commits in this slot.
    pub(super) fn revoke_locks(&mut self, slot: SlotId, name: Name) {
        let had_locks = self.release_locks(slot, name);
        if had_locks {
            self.transactions.counts.conflict_count += 1;
        }
    }

    /// Forgets a slot's locks, because this server's term as its primary has ended.
    pub(crate) fn drop_locks(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(table) = self.transactions.tables.remove(&slot) else { return };
        for candidate in table.candidates.values() {
            cx.refuse(candidate.op, Refusal::Stopped);
        }
    }

    /// Forgets the locks of all slots, because this server stops.
    pub(crate) fn drop_all_locks(&mut self, cx: &mut Context<'_>) {
        for slot in self.transactions.slots().clone().iter() {
            self.drop_locks(slot, cx);
        }
    }
}

/// Returns whether the attempt `name` loses its locks to a request for one of its keys.
fn must_yield(name: Name, holder: &Holder, request: &Lock, now: Time) -> bool {
    if holder.open_vote.is_some() {
        return mutant!("a lock taken from a vote");
    }
    let is_younger = Rank { age: holder.age, name } > Rank::of(request);
    is_younger || holder.has_expired(now) || mutant!("a lock taken from an older attempt")
}
