//! What a primary knows of the transactions in one slot: locks, open votes, and commits that other
//! slots may ask about. Locks are in memory only, so they end with the primary's term.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::event::OpId;
use crate::rules::pages;
use crate::txn::ledger::Vote;
use crate::txn::steps::{Lock, Name};
use crate::types::{Bytes, Lsn, SlotId, Time};

/// An attempt that has locks.
#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) age: u64,
    pub(crate) lifetime: Duration,
    /// From then on, whoever wants one of its keys ends its locks, unless it has voted.
    pub(crate) until: Time,
    /// Its keys, and whether each had a value when it was read.
    pub(crate) keys: BTreeMap<Bytes, bool>,
    pub(crate) open: Option<OpenVote>,
}

/// A vote whose outcome this slot does not know.
#[derive(Debug)]
pub(crate) struct OpenVote {
    pub(crate) vote: Vote,
    pub(crate) since: Time,
    /// When the home slot is asked next.
    pub(crate) due_at: Time,
}

/// A commit that this slot, its home, must remember.
#[derive(Debug)]
pub(crate) struct Committed {
    pub(crate) name: Name,
    pub(crate) others: Vec<SlotId>,
    /// The lsn of its record. While that is pending, a failover may undo it.
    pub(crate) lsn: Lsn,
    /// When the others are told next.
    pub(crate) due_at: Time,
}

/// A request for locks that waits.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) op: OpId,
    pub(crate) lock: Lock,
    pub(crate) since: Time,
    /// When its coordinator was last heard. It waits no longer than its locks would last.
    pub(crate) renewed_at: Time,
}

/// The transactions of a slot.
#[derive(Debug, Default)]
pub(crate) struct LockTable {
    owners: BTreeMap<Bytes, Name>,
    pub(crate) holders: BTreeMap<Name, Holder>,
    /// The oldest first.
    pub(crate) candidates: BTreeMap<(u64, Name), Candidate>,
    /// The places that have a record. `None` is free.
    pub(crate) votes: Vec<Option<Name>>,
    pub(crate) commits: Vec<Option<Committed>>,
    /// When the records of free places for commits are deleted.
    pub(crate) tidy_at: Time,
    /// Votes that are resolved by a pending record: its lsn, and since when they were open.
    pub(crate) resolving: VecDeque<(Lsn, Time)>,
}

/// Returns the first free place, which may be the one after the last.
pub(crate) fn free_place<T>(places: &[Option<T>]) -> usize {
    places.iter().position(Option::is_none).unwrap_or(places.len())
}

/// Fills a [free place](free_place).
pub(crate) fn fill<T>(places: &mut Vec<Option<T>>, place: usize, item: T) {
    match places.get_mut(place) {
        Some(free) => *free = Some(item),
        None => places.push(Some(item)),
    }
}

impl Holder {
    pub(crate) fn has_expired(&self, now: Time) -> bool {
        self.open.is_none() && self.until <= now
    }
}

impl LockTable {
    /// Returns the attempt that has a key's lock.
    pub(crate) fn owner(&self, key: &[u8]) -> Option<(Name, &Holder)> {
        let name = self.owners.get(key)?;
        Some((*name, self.holders.get(name)?))
    }

    /// Returns an attempt's locks, unless it has lost them or has voted.
    pub(crate) fn unvoted(&self, name: Name) -> Option<&Holder> {
        self.holders.get(&name).filter(|holder| holder.open.is_none())
    }

    /// Adds free keys to an attempt's locks.
    pub(crate) fn grant(&mut self, lock: &Lock, were_live: impl Iterator<Item = bool>, now: Time) {
        let (age, lifetime) = (lock.age, Duration::from_millis(lock.lifetime_ms));
        let new = || Holder { age, lifetime, until: now, keys: BTreeMap::new(), open: None };
        let holder = self.holders.entry(lock.name).or_insert_with(new);
        holder.until = now + lifetime;
        let keys = lock.read.keys.iter().zip(were_live);
        for (key, was_live) in keys.filter(|(key, _)| pages::stands_for_itself(key)) {
            *holder.keys.entry(key.clone()).or_default() |= was_live;
            self.owners.insert(key.clone(), lock.name);
        }
    }

    /// Notes that an attempt's coordinator is still there.
    pub(crate) fn renew(&mut self, name: Name, now: Time) {
        self.holders.get_mut(&name).into_iter().for_each(|it| it.until = now + it.lifetime);
        let waiting = self.candidates.values_mut().filter(|it| it.lock.name == name);
        waiting.for_each(|candidate| candidate.renewed_at = now);
    }

    /// Locks the keys of a vote until it is resolved.
    pub(crate) fn open(&mut self, place: usize, open: OpenVote) {
        let Vote { name, read, edits, .. } = &open.vote;
        let keys = read.iter().chain(edits.iter().map(|edit| &edit.key));
        let keys: BTreeMap<_, _> = keys.map(|key| (key.clone(), false)).collect();
        self.owners.extend(keys.keys().map(|key| (key.clone(), *name)));
        fill(&mut self.votes, place, *name);
        let (name, lifetime, until) = (*name, Duration::ZERO, open.since);
        self.holders.insert(name, Holder { age: 0, lifetime, until, keys, open: Some(open) });
    }

    /// Ends an attempt's locks.
    pub(crate) fn release(&mut self, name: Name) -> Option<Holder> {
        let holder = self.holders.remove(&name)?;
        holder.keys.keys().for_each(|key| _ = self.owners.remove(key));
        Some(holder)
    }

    pub(crate) fn open_votes(&self) -> impl Iterator<Item = &OpenVote> {
        self.holders.values().filter_map(|holder| holder.open.as_ref())
    }

    pub(crate) fn has_committed(&self, name: Name) -> bool {
        self.commits.iter().flatten().any(|commit| commit.name == name)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.holders.is_empty()
            && self.candidates.is_empty()
            && self.votes.is_empty()
            && self.commits.is_empty()
            && self.resolving.is_empty()
    }
}
