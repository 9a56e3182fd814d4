//! Locks of transactions at a slot's primary, and who waits for them (R42, R44).
//!
//! | who meets a key | that is locked | that an open vote reads | that an open vote writes |
//! |---|---|---|---|
//! | a read | goes on | goes on | waits |
//! | a write | waits | waits | waits |
//! | the clearing of its slot | waits | waits | waits |
//! | a younger attempt | waits | waits | waits |
//! | an older attempt | takes the lock | waits | waits |
//!
//! Reads and writes wait among the writes that wait for credit, which keeps their order. Locks are
//! granted at the end of a step, after those have had their turn, so that they go between two holders.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::event::{Action, Ask, OpId, Refusal, Reply};
use crate::rules::clearings;
use crate::server::replica::{Phase, Primary};
use crate::server::requests::credit::WAIT_MAX;
use crate::server::requests::wait_queue::Operation;
use crate::server::server_machine::{Context, Server};
use crate::server::txn::lock_table::{Candidate, Holder, LockTable};
use crate::txn::settlement::Settlement;
use crate::txn::steps::{Answer, LONG_AGE, Lock, Name};
use crate::types::{Bytes, Lsn, SlotId, Time};

/// A vote that is open for this long waits for a slot that is unavailable.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// How often an old vote is asked about, and how often all tables are checked.
pub(in crate::server) const ASK_EVERY: Duration = Duration::from_millis(100);

/// How long a commit waits for its coordinator's word before the home slot resolves the others.
pub(in crate::server) const TELL_EVERY: Duration = Duration::from_secs(1);

/// Locks that nobody else wants end this long after their lifetime.
const UNWANTED_FOR: Duration = Duration::from_secs(30);

/// A key that an operation waits for.
#[derive(Clone, Debug)]
pub(in crate::server) struct Awaited {
    pub(in crate::server) slot: SlotId,
    pub(in crate::server) key: Bytes,
    pub(in crate::server) is_write: bool,
    /// For a get that has seen the key's vote end: this server's role, and the lsn that must be published.
    pub(in crate::server) upto: Option<(u64, Lsn)>,
}

/// What a server has counted of transactions, as the primary of their slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionCounts {
    /// Commits in its slots since its start.
    pub commit_count: u64,
    /// Attempts that have lost their locks to another request since its start.
    pub conflict_count: u64,
    /// Votes since its start.
    pub vote_count: u64,
    /// Attempts whose locks stand now, with or without a vote.
    pub holder_count: usize,
    /// Votes that are open now.
    pub open_count: usize,
    /// Those that stay open: the slot of each, the home slot that it waits for, and for how long.
    pub stuck: Vec<(SlotId, SlotId, Duration)>,
}

impl Server {
    /// Returns the attempt that keeps a read or a write from a key.
    fn holder_of(&self, slot: SlotId, key: &[u8], is_write: bool) -> Option<(Name, &Holder)> {
        let table = self.locks.get(&slot)?;
        if clearings::needs_all_locks(key) {
            return table.holders.first_key_value().map(|(name, holder)| (*name, holder));
        }
        let (name, holder) = table.owner(key)?;
        let is_kept = match &holder.open {
            Some(open) if open.vote.writes(key) && !is_write => !mutant!("a read passes a vote"),
            Some(open) if open.vote.writes(key) => !mutant!("a write passes a vote"),
            Some(_) => is_write && !mutant!("a write passes what a vote has read"),
            None => is_write && !mutant!("a write passes a lock"),
        };
        is_kept.then_some((name, holder))
    }

    /// Returns whether a read or a write of a key must wait.
    #[inline]
    pub(in crate::server) fn is_locked(&self, slot: SlotId, key: &[u8], is_write: bool) -> bool {
        !self.locks.is_empty() && self.holder_of(slot, key, is_write).is_some()
    }

    /// Lets the operation that is beginning wait for a key.
    pub(in crate::server) fn block(
        &mut self,
        asked: Operation,
        slot: SlotId,
        key: Bytes,
        is_write: bool,
    ) {
        self.blocked = Some((asked, Awaited { slot, key, is_write, upto: None }));
    }

    /// Returns whether a get at the primary must wait for a vote, and lets it wait. Gets read published
    /// records, so it also waits until the vote's changes are. Later votes do not concern it.
    pub(in crate::server) fn holds_get(&mut self, slot: SlotId, op: OpId, key: &Bytes) -> bool {
        // A new primary has not read the votes yet, and refuses the get.
        let knows_votes = |primary: &Primary| {
            primary.phase != Phase::Reconciling || mutant!("a get waits by votes that are not read")
        };
        let replica =
            self.replica(slot).filter(|it| it.has_votes && it.primary().is_some_and(knows_votes));
        let Some(replica) = replica else { return false };
        let is_locked = self.is_locked(slot, key, false);
        let pending = replica.pending.newest(key).filter(|_| !is_locked);
        let pending = pending.filter(|_| !mutant!("a get passes a vote's pending changes"));
        let upto = pending.map(|item| (replica.role_number, item.info.lsn));
        if is_locked || upto.is_some() {
            let asked = Operation { op, key: key.clone(), ask: Ask::Get };
            self.blocked = Some((asked, Awaited { slot, key: key.clone(), is_write: false, upto }));
        }
        self.blocked.is_some()
    }

    /// Returns whether a key is free for an operation that waits. It ends locks that have expired.
    ///
    /// # Errors
    /// `Locked`, if it is no use to wait.
    pub(in crate::server) fn is_free(
        &mut self,
        awaited: &Awaited,
        now: Time,
    ) -> Result<bool, Refusal> {
        if let Some(((role_number, lsn), replica)) = awaited.upto.zip(self.replica(awaited.slot)) {
            return Ok(replica.role_number != role_number || replica.commit >= lsn);
        }
        match self.holder_of(awaited.slot, &awaited.key, awaited.is_write) {
            None => Ok(true),
            Some((name, holder)) if holder.has_expired(now) => {
                self.take_locks(awaited.slot, name);
                Ok(true)
            }
            Some(_) if self.is_hopeless(awaited, now) => Err(Refusal::Locked),
            Some(_) => Ok(false),
        }
    }

    /// Returns whether a key may stay locked for seconds. A command that waited for it would hold up all
    /// others on the link that has brought it, so it is refused, and its router tries again.
    pub(in crate::server) fn is_hopeless(&self, awaited: &Awaited, now: Time) -> bool {
        self.holder_of(awaited.slot, &awaited.key, awaited.is_write).is_some_and(|(_, holder)| {
            let is_long =
                holder.open.is_none() && holder.age == LONG_AGE && !holder.has_expired(now);
            self.is_stuck(holder, now) || is_long && !self.config.is_standalone
        })
    }

    fn is_stuck(&self, holder: &Holder, now: Time) -> bool {
        holder.open.as_ref().is_some_and(|open| now.since(open.since) >= self.stuck_after())
    }

    /// Returns how long a vote may be open: it needs a sync here, one at home, and may follow others.
    fn stuck_after(&self) -> Duration {
        STUCK_AFTER + 4 * self.syncs.slowest
    }

    /// Ends an attempt's locks, because it has ended. Returns whether it had any.
    pub(in crate::server) fn release(&mut self, slot: SlotId, name: Name) -> bool {
        self.has_new_credit = true;
        self.unlocked.insert(slot);
        self.locks.get_mut(&slot).and_then(|table| table.release(name)).is_some()
    }

    /// Ends an attempt's locks against its will. It learns that when it votes or commits.
    pub(in crate::server) fn take_locks(&mut self, slot: SlotId, name: Name) {
        self.counts.conflict_count += u64::from(self.release(slot, name));
    }

    /// Lets a request for locks wait until the end of the step at least.
    pub(in crate::server) fn ask_for_locks(
        &mut self,
        slot: SlotId,
        op: OpId,
        lock: Lock,
        now: Time,
    ) {
        self.age_max = self.age_max.max(lock.age);
        let candidates = &mut self.locks.entry(slot).or_default().candidates;
        candidates
            .insert((lock.age, lock.name), Candidate { op, lock, since: now, renewed_at: now });
        self.unlocked.insert(slot);
    }

    /// Answers the requests for locks that need not wait, the oldest first.
    pub(in crate::server) fn grant_locks(&mut self, cx: &mut Context<'_>) {
        while cx.now >= self.votes_paused_until
            && let Some(slot) = self.unlocked.pop_first()
        {
            let Some(table) = self.locks.get_mut(&slot) else { continue };
            let mut candidates = std::mem::take(&mut table.candidates);
            // A younger attempt must not take what an older one waits for.
            let mut wanted = BTreeSet::new();
            candidates.retain(|_, Candidate { op, lock, since, renewed_at }| {
                // Otherwise all requests of a dead server would have their turn, each for a lifetime.
                let is_gone = cx.now.since(*renewed_at) >= Duration::from_millis(lock.lifetime_ms);
                if is_gone && !mutant!("locks granted to a coordinator that is gone") {
                    Self::reply(*op, Reply::Refused(Refusal::Locked), cx);
                    return false;
                }
                let is_next = !lock.read.keys.iter().any(|key| wanted.contains(key));
                let reply = match is_next.then(|| self.try_lock(slot, lock, cx)) {
                    Some(Ok(Some(answer))) => Reply::answered(answer, false),
                    Some(Err(refusal)) => Reply::Refused(self.note_refusal(slot, refusal)),
                    _ if cx.now.since(*since) >= WAIT_MAX => Reply::Refused(Refusal::Locked),
                    _ => {
                        wanted.extend(lock.read.keys.iter().cloned());
                        return true;
                    }
                };
                Self::reply(*op, reply, cx);
                false
            });
            self.locks.entry(slot).or_default().candidates = candidates;
        }
    }

    /// Grants a request all its locks, or none if it must wait.
    ///
    /// The values may be pending, and no lease is checked. That is safe because nothing follows from them
    /// unless the locks still stand at a later step, whose answer waits for both.
    fn try_lock(
        &mut self,
        slot: SlotId,
        lock: &Lock,
        cx: &mut Context<'_>,
    ) -> Result<Option<Answer>, Refusal> {
        self.may_resolve(slot)?;
        let Some(table) = self.locks.get(&slot) else { return Ok(None) };
        let has_lost = !lock.is_first && table.unvoted(lock.name).is_none();
        if has_lost && !mutant!("lost locks granted anew") {
            return Ok(Some(Answer::No));
        }
        let owners = lock.read.keys.iter().filter_map(|key| table.owner(key));
        let mut losers = Vec::new();
        for (name, holder) in owners.filter(|(name, _)| *name != lock.name) {
            let is_younger = (holder.age, name) > (lock.age, lock.name)
                || mutant!("a lock taken from an older attempt");
            match holder.open {
                Some(_) if self.is_stuck(holder, cx.now) => return Err(Refusal::Locked),
                Some(_) if mutant!("a lock taken from a vote") => losers.push(name),
                None if is_younger || holder.has_expired(cx.now) => losers.push(name),
                _ => return Ok(None),
            }
        }
        losers.into_iter().for_each(|name| self.take_locks(slot, name));
        let answer = self.read_keys(slot, &lock.read, cx.storage)?;
        if let (Answer::Found(found, _), Some(table)) = (&answer, self.locks.get_mut(&slot)) {
            table.grant(lock, found.iter().map(|found| found.is_live), cx.now);
        }
        Ok(Some(answer))
    }

    /// Forgets a slot's locks, because this server's term as its primary has ended.
    pub(in crate::server) fn drop_locks(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let candidates = self.locks.remove(&slot).into_iter().flat_map(|table| table.candidates);
        candidates.for_each(|(_, it)| Self::reply(it.op, Reply::Refused(Refusal::Stopped), cx));
    }

    /// Has old votes and commits settled, and removes what is over.
    pub(in crate::server) fn check_locks(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.locks_checked_at) < ASK_EVERY {
            return;
        }
        self.locks_checked_at = cx.now;
        self.diverted.retain(|_, (_, until)| cx.now < *until);
        let mut idle = Vec::new();
        for (slot, table) in &mut self.locks {
            let commit = self.replicas.get(usize::from(slot.index())).map(|it| it.commit);
            table.resolving.retain(|(lsn, _)| Some(*lsn) > commit);
            settle_overdue((*slot, commit), table, cx);
            if !table.candidates.is_empty() {
                self.unlocked.insert(*slot);
            }
            if table.tidy_at <= cx.now && table.commits.last().is_some_and(Option::is_none) {
                idle.push(*slot);
            }
        }
        idle.into_iter().for_each(|slot| self.delete_forgotten_commits(slot, cx));
        self.locks.retain(|_, table| !table.is_empty());
    }

    /// Returns what it has counted of transactions.
    #[must_use]
    pub fn transaction_counts(&self, now: Time) -> TransactionCounts {
        let mut counts = self.counts.clone();
        for (slot, table) in &self.locks {
            counts.holder_count += table.holders.values().filter(|it| !it.has_expired(now)).count();
            counts.open_count += table.open_votes().count();
            let ages = table.open_votes().map(|it| (*slot, it.vote.home, now.since(it.since)));
            counts.stuck.extend(ages.filter(|(.., age)| *age >= self.stuck_after()));
        }
        counts
    }

    /// Returns whether a vote from before `at` may have changes that are not published, and will soon be.
    /// Its client may have been answered, so a list of keys waits for that.
    #[must_use]
    pub fn has_vote_from_before(&self, at: Time, now: Time) -> bool {
        let counts = |since: Time| since <= at && now.since(since) < self.stuck_after();
        self.locks.iter().any(|(slot, table)| {
            let commit = self.replica(*slot).map(|replica| replica.commit);
            let resolving = table.resolving.iter().filter(|(lsn, _)| Some(*lsn) > commit);
            resolving
                .map(|(_, since)| *since)
                .chain(table.open_votes().map(|it| it.since))
                .any(counts)
        })
    }
}

/// Asks about the votes that are due, tells of the commits that are, and ends abandoned locks.
fn settle_overdue(
    (slot, committed): (SlotId, Option<Lsn>),
    table: &mut LockTable,
    cx: &mut Context<'_>,
) {
    let mut abandoned = Vec::new();
    for (name, holder) in &mut table.holders {
        match &mut holder.open {
            Some(open) if open.due_at <= cx.now => {
                open.due_at = cx.now + ASK_EVERY;
                let (name, home) = (*name, open.vote.home);
                cx.actions.push(Action::Settle(Settlement::Decide { name, home, slot }));
            }
            None if holder.until + UNWANTED_FOR <= cx.now => abandoned.push(*name),
            _ => {}
        }
    }
    abandoned.into_iter().for_each(|name| _ = table.release(name));
    let is_decided = |lsn| Some(lsn) <= committed || mutant!("a pending commit told to the others");
    let commits = table.commits.iter_mut().flatten();
    for commit in commits.filter(|commit| commit.due_at <= cx.now && is_decided(commit.lsn)) {
        commit.due_at = cx.now + TELL_EVERY;
        let (name, slots, home) = (commit.name, commit.others.clone(), Some(slot));
        cx.actions.push(Action::Settle(Settlement::Resolve {
            name,
            slots,
            is_committed: true,
            home,
        }));
    }
}
