//! Keeps transactions that use the same keys apart, by granting and ending their locks (R40, R44).
//!
//! Wound-wait: an older attempt takes the locks of a younger attempt that has not voted, and a
//! younger attempt waits for an older one. So there are no deadlocks. A request gets all its locks
//! or none.

use std::collections::BTreeSet;
use std::time::Duration;

use super::listing_locks::{HolderId, ListingRequest};
use super::lock_table::{Candidate, Holder, Rank};
use super::steps::reply_without_record;
use crate::event::{OpId, Refusal, Reply};
use crate::server::requests::WAIT_MAX;
use crate::server::server_machine::{Context, Server};
use crate::txn::steps::{Answer, LONG_AGE, ListingLock, Lock, Name};
use crate::types::{Bytes, SlotId, Time};

impl Server {
    /// Queues a request for locks. `grant_locks` answers it, at the end of this step at the
    /// earliest.
    pub(super) fn ask_for_locks(
        &mut self,
        slot: SlotId,
        op: OpId,
        lock: Lock,
        listing: Option<Box<ListingLock>>,
        now: Time,
    ) {
        self.transactions.age_max = self.transactions.age_max.max(lock.age);
        let rank = Rank::of(&lock);
        let listing = listing.map(|lock| ListingRequest::Asked { lock, yielding_since: None });
        let candidate = Candidate { op, lock, listing, since: now, renewed_at: now };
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
                // A listing waits for other slots, whose changes do not wake this slot, so check it
                // again.
                if candidate.listing.is_some() {
                    due_again.push(slot);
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
    /// Locks on these keys are not granted yet. Like other writes, such commands run between two
    /// holders of a lock (R44), but each needs a step of its own (R26). Commands that arrive
    /// meanwhile are ignored, or they could starve the next holder.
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

    /// Grants or refuses a request for locks, and returns its reply. Returns `None` if the request
    /// keeps waiting.
    fn try_candidate(
        &mut self,
        slot: SlotId,
        candidate: &mut Candidate,
        reserved: &BTreeSet<Bytes>,
        cx: &mut Context<'_>,
    ) -> Option<Reply> {
        // Refuse a request whose coordinator has gone silent. Otherwise each request of a dead
        // server would get the locks in turn, and hold them until they expire.
        let lifetime = Duration::from_millis(candidate.lock.lifetime_ms);
        let is_gone = cx.now.since(candidate.renewed_at) >= lifetime;
        if is_gone && !mutant!("locks granted to a coordinator that is gone") {
            return Some(Reply::Refused(Refusal::Locked));
        }
        if !candidate.lock.read.keys.iter().any(|key| reserved.contains(key)) {
            match self.try_lock(slot, candidate, cx) {
                Ok(Some(answer)) => return Some(reply_without_record(answer)),
                Ok(None) => {}
                Err(refusal) => return Some(Reply::Refused(self.note_refusal(slot, refusal, cx))),
            }
        }
        let is_late = cx.now.since(candidate.since) >= WAIT_MAX;
        // Refuse a short attempt instead of letting it wait for a long one. It would keep its other
        // keys locked all that time, and the clients of those keys would hold up shared links
        // (R61).
        let may_give_up = is_late || candidate.lock.age != LONG_AGE;
        if may_give_up && self.meets_long_attempt(slot, candidate, cx.now) {
            return Some(Reply::Refused(Refusal::Occupied));
        }
        if is_late {
            return Some(Reply::Refused(Refusal::Locked));
        }
        None
    }

    fn meets_long_attempt(&self, slot: SlotId, candidate: &Candidate, now: Time) -> bool {
        let rivals = match &candidate.listing {
            Some(request) => self.rivals_of_listing(request),
            None => self.rivals_for_keys(slot, &candidate.lock),
        };
        let others = rivals.into_iter().filter(|id| id.name != candidate.lock.name);
        others.filter_map(|id| self.holder(id)).any(|holder| self.is_occupying(holder, now))
    }

    /// Returns the other attempts that have locked a key of the request, or a listing that covers
    /// such a key.
    fn rivals_for_keys(&self, slot: SlotId, lock: &Lock) -> Vec<HolderId> {
        let table = self.transactions.tables.get(&slot);
        let mut rivals = Vec::new();
        for key in &lock.read.keys {
            let owner = table.and_then(|it| it.owner(key)).map(|(name, _)| HolderId { slot, name });
            let listers = self.listers_of(slot, key).map(|(id, _)| id);
            let listers = listers.filter(|_| !mutant!("a key locked under a listing"));
            rivals.extend(owner.into_iter().chain(listers).filter(|id| id.name != lock.name));
        }
        rivals
    }

    /// Grants a request all its locks, or none if it must wait.
    ///
    /// The values may be pending, and no lease is checked. That is safe because the attempt has no
    /// effect unless its locks still stand at a later step. That step is answered only when these
    /// values are committed and this server is known to be still the primary.
    fn try_lock(
        &mut self,
        slot: SlotId,
        candidate: &mut Candidate,
        cx: &mut Context<'_>,
    ) -> Result<Option<Answer>, Refusal> {
        // The attempt must see the changes of open batches (R198). A listing covers all slots.
        if candidate.listing.is_some() {
            self.seal_all(cx);
        } else if !mutant!("a lock granted beside an open batch") {
            self.seal(slot, cx);
        }
        self.may_take_steps(slot)?;
        let Some(table) = self.transactions.tables.get(&slot) else { return Ok(None) };

        // An attempt that has lost its earlier locks must restart, because what it has read may
        // have changed (R40).
        let lock = &candidate.lock;
        let has_lost = !lock.is_first && table.unvoted(lock.name).is_none();
        if has_lost && !mutant!("lost locks granted anew") {
            return Ok(Some(Answer::No));
        }
        if candidate.listing.is_some() {
            return self.try_listing(slot, candidate, cx.now);
        }
        if !self.wound(&self.rivals_for_keys(slot, lock), lock, cx.now)? {
            return Ok(None);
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

    /// Wound-wait: revokes the locks of the `rivals`, the attempts that hold the requested keys, if
    /// all of them are younger or have expired. Returns `false` if the request must wait for a
    /// rival.
    pub(super) fn wound(
        &mut self,
        rivals: &[HolderId],
        lock: &Lock,
        now: Time,
    ) -> Result<bool, Refusal> {
        let others = rivals.iter().filter(|id| id.name != lock.name);
        for id in others.clone() {
            let Some(holder) = self.holder(*id) else { continue };
            if self.is_stuck(holder, now) {
                return Err(Refusal::Locked);
            }
            if !must_yield(id.name, holder, lock, now) {
                return Ok(false);
            }
        }
        for id in others {
            self.revoke_locks(id.slot, id.name);
        }
        Ok(true)
    }

    /// Schedules a check of everything that waits for a key of the slot, for when this step ends.
    pub(super) fn wake_lock_waiters(&mut self, slot: SlotId) {
        self.requests.wake_waiting();
        self.transactions.grants_due.insert(slot);
        self.forget_ended_listings();
    }

    /// Ends the locks of an attempt that has no open vote in the slot. Returns whether it had any.
    pub(super) fn release_locks(&mut self, slot: SlotId, name: Name) -> bool {
        let had_locks = self.transactions.tables.get_mut(&slot).is_some_and(|it| it.release(name));
        self.wake_lock_waiters(slot);
        had_locks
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
        self.drop_listings_of(slot);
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
pub(super) fn must_yield(name: Name, holder: &Holder, request: &Lock, now: Time) -> bool {
    if holder.open_vote.is_some() {
        return mutant!("a lock taken from a vote");
    }
    let is_younger = Rank { age: holder.age, name } > Rank::of(request);
    is_younger || holder.has_expired(now) || mutant!("a lock taken from an older attempt")
}
