//! The lock table of a slot, which records which transaction may change each key, so that no two
//! transactions change the same key. The table holds a primary's locks, its open votes, and the
//! commits that other slots may ask about. Locks are in memory only, so they end with the primary's
//! term.
//!
//! The table asserts its invariants:
//!
//! * A key has one holder. Pages are exempt, because the lock of their head covers them (R52).
//! * The index of owners contains exactly the holders' keys.
//! * Each part of an open vote has one *place* (a numbered record, see `places`), and each place in
//!   use names an open vote.
//! * A lock with a vote ends only when the vote is resolved (R44).
//!
//! Steps are checked before they change the table, so no peer can break these invariants. But
//! stored votes can contradict each other after damage or a forced recovery. Such a table is used
//! without the assertions, until it is empty.

use std::collections::VecDeque;
use std::time::Duration;

use smallvec::SmallVec;

use super::listing_locks::ListingRequest;
use super::places::Places;
use super::small_map::SmallMap;
use crate::event::OpId;
use crate::rules::pages;
use crate::server::HAS_SLOW_CHECKS;
use crate::txn::ledger::Vote;
use crate::txn::steps::{LOCK_LIFETIME, LONG_AGE, Lock, Name};
use crate::txn::vote_parts;
use crate::types::{Bytes, Lsn, SlotId, Time};

/// The invariants of a table with more keys than this are not checked, because each lock would cost
/// a pass over all the keys.
const CHECKED_COUNT_MAX: usize = 256;

/// An attempt that has locks.
#[derive(Debug, Default)]
pub(super) struct Holder {
    pub(super) age: u64,
    pub(super) lifetime: Duration,
    /// When the locks expire. From then on any request for one of the keys ends them, unless the
    /// attempt has voted.
    pub(super) expires_at: Time,
    /// The attempt's keys, and what it has seen of each.
    pub(super) keys: SmallMap<Bytes, Seen>,
    pub(super) open_vote: Option<OpenVote>,
}

/// The most that an attempt has learned about a key from its grants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Seen {
    #[default]
    NoValue,
    /// The attempt knows that the key has a value.
    Existence,
    Value,
}

/// A vote whose outcome this slot does not know.
#[derive(Debug)]
pub(super) struct OpenVote {
    pub(super) vote: Vote,
    pub(super) place: usize,
    /// The parts that are resolved after `vote`, with their places (R69).
    later_parts: VecDeque<(usize, Vote)>,
    pub(super) since: Time,
    /// When the coordinator of a long attempt was last heard (R61).
    pub(super) prolonged_at: Option<Time>,
    /// When the home slot is asked next.
    pub(super) due_at: Time,
    /// For a vote in the home slot itself (R193): when the attempt's right to commit expires unless
    /// it is renewed. This right takes the place of the locks in the home slot, so it is not
    /// stored. It is `None` once it is lost.
    pub(super) commit_right: Option<Time>,
}

/// A commit that this slot must remember, because it is the transaction's home slot.
#[derive(Debug)]
pub(super) struct Committed {
    pub(super) name: Name,
    pub(super) others: Vec<SlotId>,
    /// The lsn of the commit record. While that is pending, a failover may undo it.
    pub(super) lsn: Lsn,
    /// When the other slots are next asked to resolve their votes.
    pub(super) due_at: Time,
}

/// A waiting request for locks.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) op: OpId,
    pub(super) lock: Lock,
    /// The listing that the request asks to lock instead of keys, if any.
    pub(super) listing: Option<ListingRequest>,
    pub(super) since: Time,
    /// When the attempt's coordinator was last heard. The request is refused if the coordinator
    /// then stays silent for the lifetime of its locks.
    pub(super) renewed_at: Time,
}

/// The order of attempts in wound-wait. The lower rank is the older one, and goes first (R44).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) age: u64,
    pub(super) name: Name,
}

/// A vote that is resolved by a record which may still be pending.
#[derive(Debug)]
pub(super) struct Resolving {
    pub(super) lsn: Lsn,
    pub(super) open_since: Time,
    pub(super) heard_at: Time,
}

/// The transactions of a slot.
#[derive(Debug, Default)]
pub(super) struct LockTable {
    holders: SmallMap<Name, Holder>,
    /// The holder of each locked key.
    owners: SmallMap<Bytes, Name>,
    votes: Places<Name>,
    /// Whether two stored votes had the same key.
    has_contradiction: bool,
    /// The requests for locks that wait, the oldest first.
    pub(super) candidates: SmallMap<Rank, Candidate>,
    /// Since when the candidates have let waiting scripts go first.
    pub(super) yielding_since: Option<Time>,
    pub(super) commits: Places<Committed>,
    /// When the records of free places for commits are deleted.
    pub(super) tidy_at: Time,
    pub(super) resolving: SmallVec<Resolving, 1>,
}

impl Rank {
    pub(super) fn of(lock: &Lock) -> Self {
        Self { age: lock.age, name: lock.name }
    }
}

impl OpenVote {
    pub(super) fn new(vote: Vote, place: usize, since: Time, due_at: Time) -> Self {
        let later_parts = VecDeque::new();
        Self { vote, place, later_parts, since, prolonged_at: None, due_at, commit_right: None }
    }

    pub(super) fn part_count(&self) -> usize {
        1 + self.later_parts.len()
    }

    /// Returns whether any part of the vote changes a key.
    pub(super) fn writes(&self, key: &[u8]) -> bool {
        self.vote.writes(key) || self.later_parts.iter().any(|(_, part)| part.writes(key))
    }

    /// Returns the names of the records that the vote's open parts change.
    pub(super) fn record_names(&self) -> impl Iterator<Item = &[u8]> {
        let later_parts = self.later_parts.iter().map(|(_, part)| part);
        let parts = std::iter::once(&self.vote).chain(later_parts);
        parts.flat_map(Vote::records).map(|edit| &*edit.key)
    }

    /// Returns when the vote's attempt last showed progress.
    pub(super) fn heard_at(&self) -> Time {
        self.prolonged_at.unwrap_or(self.since)
    }

    /// Notes that the coordinator is still working, so the home slot need not be asked.
    pub(super) fn prolong(&mut self, now: Time) {
        self.prolonged_at = Some(now);
        self.due_at = now + LOCK_LIFETIME;
    }
}

impl Holder {
    /// Returns whether the attempt's coordinator has declared it long-running (R61).
    pub(super) fn is_long(&self) -> bool {
        match &self.open_vote {
            Some(open) => open.prolonged_at.is_some(),
            None => self.age == LONG_AGE,
        }
    }

    pub(super) fn has_expired(&self, now: Time) -> bool {
        self.open_vote.is_none() && self.expires_at <= now
    }
}

impl LockTable {
    /// Returns a table with the votes that are stored in a slot's places. Their home slots are
    /// asked for the outcomes at the next check.
    pub(super) fn with_stored_votes(votes: Vec<Option<Vote>>, now: Time) -> Self {
        let mut table = Self { votes: Places::all_free(votes.len()), ..Self::default() };
        let placed = votes.into_iter().enumerate().filter_map(|(place, vote)| Some((place, vote?)));
        let mut placed: Vec<_> = placed.collect();
        placed.sort_by_cached_key(|(_, vote)| vote_parts::rank(&vote.edits));
        for (place, vote) in placed {
            if table.vote_of(vote.name).is_some() && mutant!("later parts lost at a failover") {
                continue;
            }
            table.has_contradiction |= !table.admits(&vote);
            table.add_part(OpenVote::new(vote, place, now, now));
        }
        table
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = (Name, &Holder)> {
        self.holders.iter().map(|(name, holder)| (*name, holder))
    }

    pub(super) fn holder(&self, name: Name) -> Option<&Holder> {
        self.holders.get(&name)
    }

    pub(super) fn votes(&self) -> &Places<Name> {
        &self.votes
    }

    /// Returns an attempt's vote, if it is open.
    pub(super) fn vote_of(&self, name: Name) -> Option<&OpenVote> {
        self.holders.get(&name)?.open_vote.as_ref()
    }

    pub(super) fn vote_of_mut(&mut self, name: Name) -> Option<&mut OpenVote> {
        self.holders.get_mut(&name)?.open_vote.as_mut()
    }

    /// Returns the attempt that has a key's lock.
    pub(super) fn owner(&self, key: &[u8]) -> Option<(Name, &Holder)> {
        let name = self.owners.get(key)?;
        Some((*name, self.holders.get(name)?))
    }

    /// Returns an attempt's locks, unless it has lost them or has voted.
    pub(super) fn unvoted(&self, name: Name) -> Option<&Holder> {
        self.holder(name).filter(|holder| holder.open_vote.is_none())
    }

    /// Adds keys to an attempt's locks. `were_live` says of each whether it has a value.
    ///
    /// # Panics
    /// If another attempt holds one of the keys.
    pub(super) fn grant(&mut self, lock: &Lock, were_live: impl Iterator<Item = bool>, now: Time) {
        let is_exempt = self.is_exempt();
        let age = lock.age;
        let lifetime = Duration::from_millis(lock.lifetime_ms);
        let new = || Holder { age, lifetime, ..Holder::default() };
        let holder = self.holders.get_or_insert_with(lock.name, new);
        holder.expires_at = now + lifetime;
        holder.age = holder.age.min(age);
        let if_live = if lock.read.len_max.is_some() { Seen::Value } else { Seen::Existence };
        let keys = lock.read.keys.iter().zip(were_live);
        for (key, was_live) in keys.filter(|(key, _)| pages::stands_for_itself(key)) {
            let seen = holder.keys.get_or_insert_with(key.clone(), Seen::default);
            if was_live {
                *seen = if_live.max(*seen);
            }
            let before = self.owners.insert(key.clone(), lock.name);
            assert!(
                is_exempt || before.is_none_or(|owner| owner == lock.name),
                "a key has one holder"
            );
        }
        self.check_invariants();
    }

    /// Notes that an attempt's coordinator is still there.
    pub(super) fn renew(&mut self, name: Name, now: Time) {
        if let Some(holder) = self.holders.get_mut(&name) {
            holder.expires_at = now + holder.lifetime;
            if let Some(OpenVote { commit_right: Some(expires_at), .. }) = &mut holder.open_vote {
                *expires_at = now + LOCK_LIFETIME;
            }
        }
        for candidate in self.candidates.values_mut() {
            if candidate.lock.name == name {
                candidate.renewed_at = now;
            }
        }
    }

    /// Notes that an attempt takes long, and that its coordinator is still there to end it.
    pub(super) fn prolong(&mut self, name: Name, now: Time) {
        self.renew(name, now);
        if let Some(holder) = self.holders.get_mut(&name) {
            holder.age = LONG_AGE;
            if let Some(open) = &mut holder.open_vote
                && !mutant!("a vote stuck although it is prolonged")
            {
                open.prolong(now);
            }
        }
        for commit in self.commits.iter_mut().filter(|commit| commit.name == name) {
            commit.due_at = commit.due_at.max(now + LOCK_LIFETIME);
        }
    }

    /// Locks the keys of a vote until it is resolved.
    ///
    /// # Panics
    /// If the attempt has already voted, another attempt holds one of the keys, or the place is not
    /// free.
    pub(super) fn open(&mut self, open: OpenVote) {
        let name = open.vote.name;
        assert!(self.is_exempt() || self.vote_of(name).is_none(), "an attempt votes once");
        // Drop the attempt's old entry, because a vote that has no parts names all the keys that
        // stay locked.
        self.holders.remove(&name);
        self.add_part(open);
    }

    /// Adds a part to an attempt's vote, or begins the vote with it. From then on none of the
    /// attempt's locks in this slot expires or can be taken.
    ///
    /// # Panics
    /// If another attempt holds one of the keys, or the place is not free.
    pub(super) fn add_part(&mut self, open: OpenVote) {
        let is_exempt = self.is_exempt();
        let name = open.vote.name;
        for key in open.vote.keys() {
            let before = self.owners.insert(key.clone(), name);
            let is_shared =
                before.is_some_and(|owner| owner != name) && pages::stands_for_itself(key);
            assert!(is_exempt || !is_shared, "a key has one holder");
        }
        self.votes.fill(open.place, name);
        // Once an attempt has voted, its age and its lifetime no longer matter.
        let holder = self.holders.get_or_insert_with(name, Holder::default);
        for key in open.vote.keys() {
            holder.keys.get_or_insert_with(key.clone(), Seen::default);
        }
        match &mut holder.open_vote {
            Some(first) => first.later_parts.push_back((open.place, open.vote)),
            None => holder.open_vote = Some(open),
        }
        self.check_invariants();
    }

    /// Ends the vote, or the part of a vote, that is in `place`, and releases its locks. `lsn` is
    /// the record that resolves it. The last part ends all locks of its attempt.
    ///
    /// # Panics
    /// If the place has no open vote, or a part that is not the next.
    pub(super) fn close(&mut self, place: usize, lsn: Lsn) {
        let holder = self.votes.free(place).and_then(|name| self.holders.get_mut(&name));
        let Some(Holder { open_vote: Some(open), keys, .. }) = holder else {
            unreachable!("only an open vote is resolved")
        };
        assert!(open.place == place, "parts are resolved in order");
        self.votes.drop_free_tail();
        self.resolving.push(Resolving { lsn, open_since: open.since, heard_at: open.heard_at() });
        if let Some((place, next)) = open.later_parts.pop_front() {
            open.place = place;
            for key in std::mem::replace(&mut open.vote, next).keys() {
                keys.remove(key);
                self.owners.remove(key);
            }
        } else {
            let name = open.vote.name;
            self.remove_holder(name);
        }
        self.check_invariants();
    }

    /// Ends an attempt's locks. Returns whether it had any.
    ///
    /// # Panics
    /// If the attempt has an open vote.
    pub(super) fn release(&mut self, name: Name) -> bool {
        let Some(holder) = self.remove_holder(name) else { return false };
        assert!(
            holder.open_vote.is_none() || self.is_exempt(),
            "a lock with a vote is never taken"
        );
        self.check_invariants();
        true
    }

    fn remove_holder(&mut self, name: Name) -> Option<Holder> {
        let holder = self.holders.remove(&name)?;
        for key in holder.keys.keys() {
            self.owners.remove(key);
        }
        Some(holder)
    }

    pub(super) fn open_votes_mut(&mut self) -> impl Iterator<Item = &mut OpenVote> {
        self.holders.values_mut().filter_map(|holder| holder.open_vote.as_mut())
    }

    pub(super) fn open_votes(&self) -> impl Iterator<Item = &OpenVote> {
        self.holders.values().filter_map(|holder| holder.open_vote.as_ref())
    }

    pub(super) fn has_committed(&self, name: Name) -> bool {
        self.commits.iter().any(|commit| commit.name == name)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.holders.is_empty()
            && self.candidates.is_empty()
            && self.votes.is_empty()
            && self.commits.is_empty()
            && self.resolving.is_empty()
    }

    /// Returns whether none of a stored vote's keys is locked by a vote that was loaded before it.
    fn admits(&self, vote: &Vote) -> bool {
        let is_taken = |key: &Bytes| pages::stands_for_itself(key) && self.owners.contains_key(key);
        !vote.keys().any(is_taken)
    }

    /// Returns whether the invariants need not hold: stored votes contradict each other, or one of
    /// two mutants is active. Tests must find those mutants by their effects, not by an assertion.
    fn is_exempt(&self) -> bool {
        self.has_contradiction
            || mutant!("a lock taken from a vote")
            || mutant!("an attempt goes on without its locks")
    }

    /// Asserts the table's invariants, in tests and debug builds.
    fn check_invariants(&self) {
        if !HAS_SLOW_CHECKS || self.owners.len() > CHECKED_COUNT_MAX {
            return;
        }
        assert!(self.is_exempt() || self.do_owners_agree(), "owners and holders agree");
        assert!(self.is_exempt() || self.do_places_agree(), "places and open votes agree");
    }

    fn do_owners_agree(&self) -> bool {
        let is_held = |(key, name): (&Bytes, &Name)| {
            self.holders.get(name).is_some_and(|holder| holder.keys.contains_key(key))
        };
        let owns_its_keys = |(name, holder): (Name, &Holder)| {
            let mut keys = holder.keys.keys().filter(|key| pages::stands_for_itself(key));
            keys.all(|key| self.owners.get(key) == Some(&name))
        };
        self.owners.iter().all(is_held) && self.holders().all(owns_its_keys)
    }

    fn do_places_agree(&self) -> bool {
        self.votes.iter().all(|name| self.vote_of(*name).is_some())
            && self.votes.iter().count()
                == self.open_votes().map(OpenVote::part_count).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::txn::{Edit, Read};

    fn name(number: u64) -> Name {
        Name { run: 1, number }
    }

    fn vote(number: u64, key: &str) -> Vote {
        Vote {
            name: name(number),
            home: SlotId::FIRST,
            read: vec![key.as_bytes().into()],
            edits: Vec::new(),
        }
    }

    fn grant(table: &mut LockTable, number: u64, key: &str) {
        let read = Read { keys: vec![key.as_bytes().into()], ..Read::default() };
        let lock = Lock { name: name(number), age: number, lifetime_ms: 1, is_first: true, read };
        table.grant(&lock, std::iter::once(false), Time(0));
    }

    fn open(table: &mut LockTable, number: u64, key: &str) {
        let place = table.votes.first_free().unwrap();
        table.open(OpenVote::new(vote(number, key), place, Time(0), Time(0)));
    }

    #[test]
    fn stored_parts_are_resolved_from_the_pages_to_the_head_whatever_their_places_r69() {
        let id = record_names::PagesId::new(b"k", 7);
        let parts = [b"k".to_vec(), id.page(1), id.anchor()].map(|key| {
            let edit = Edit { key: key.into(), value: None, expires_at_ms: None };
            Some(Vote { read: Vec::new(), edits: vec![edit], ..vote(1, "") })
        });
        let mut table = LockTable::with_stored_votes(parts.into(), Time(0));
        for place in [1, 2, 0] {
            assert!(table.owner(b"k").is_some() && table.vote_of(name(1)).unwrap().writes(b"k"));
            table.close(place, Lsn(1));
        }
        assert!(table.holders.is_empty() && table.votes.is_empty());
    }

    #[test]
    fn an_open_vote_names_the_records_of_all_its_open_parts_r106() {
        let page = record_names::PagesId::new(b"k", 7).page(1);
        let parts = [page.clone(), b"k".to_vec()].map(|key| {
            let edit = Edit { key: key.into(), value: None, expires_at_ms: None };
            Some(Vote { read: Vec::new(), edits: vec![edit], ..vote(1, "") })
        });
        let record_names = |table: &LockTable| -> Vec<Vec<u8>> {
            table.open_votes().flat_map(OpenVote::record_names).map(<[u8]>::to_vec).collect()
        };
        let mut table = LockTable::with_stored_votes(parts.into(), Time(0));
        assert_eq!(record_names(&table), [page, b"k".to_vec()]);
        table.close(0, Lsn(1));
        assert_eq!(record_names(&table), [b"k"]);
    }

    #[test]
    #[should_panic(expected = "a key has one holder")]
    fn a_second_lock_on_a_key_is_a_bug() {
        let mut table = LockTable::default();
        grant(&mut table, 1, "k");
        grant(&mut table, 2, "k");
    }

    #[test]
    #[should_panic(expected = "a key has one holder")]
    fn a_vote_on_the_key_of_another_attempt_is_a_bug() {
        let mut table = LockTable::default();
        grant(&mut table, 1, "k");
        open(&mut table, 2, "k");
    }

    #[test]
    #[should_panic(expected = "an attempt votes once")]
    fn a_second_vote_of_an_attempt_is_a_bug() {
        let mut table = LockTable::default();
        open(&mut table, 1, "k");
        open(&mut table, 1, "k");
    }

    #[test]
    #[should_panic(expected = "a lock with a vote is never taken")]
    fn taking_a_lock_from_a_vote_is_a_bug() {
        let mut table = LockTable::default();
        open(&mut table, 1, "k");
        table.release(name(1));
    }

    #[test]
    #[should_panic(expected = "only an open vote is resolved")]
    fn resolving_a_free_place_is_a_bug() {
        let mut table = LockTable::default();
        table.close(0, Lsn(1));
    }

    #[test]
    #[should_panic(expected = "owners and holders agree")]
    fn a_vote_that_leaves_out_a_locked_key_is_a_bug() {
        let mut table = LockTable::default();
        grant(&mut table, 1, "a");
        open(&mut table, 1, "b");
    }

    #[test]
    #[should_panic(expected = "places and open votes agree")]
    fn a_place_without_an_open_vote_is_a_bug() {
        let mut table = LockTable::default();
        table.votes.fill(0, name(1));
        grant(&mut table, 1, "k");
    }

    #[test]
    fn stored_votes_that_contradict_each_other_cause_no_panic() {
        for second in [vote(2, "k"), vote(1, "other")] {
            let stored = vec![Some(vote(1, "k")), None, Some(second)];
            let mut table = LockTable::with_stored_votes(stored, Time(0));
            table.close(0, Lsn(1));
            grant(&mut table, 3, "k");
            open(&mut table, 3, "k");
            assert!(table.vote_of(name(3)).is_some());
        }
    }
}
