//! Decides which requests of a server share a commit: those that would wait for the same keys (R66).
//!
//! Nothing here is needed for safety: locks keep groups apart like any transactions. A wrong choice
//! only costs time, so keys are known by their hashes.
//!
//! A group's leader waits for the earlier requests on the same keys, for 100 ms at most. It then
//! locks the *hot key* first, which is the key that most members share. Otherwise the groups of
//! several servers would abort each other (wound-wait, R44) instead of taking turns. The wait ends
//! early when the group has enough members and needs no votes (R148).

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::BuildHasher as _;
use std::time::Duration;

use foldhash::fast::{FixedState, RandomState};
use hashbrown::HashMap;
use record_names::token_of;
use smallvec::SmallVec;

use super::member::ConnectionMembers;
use crate::router::{Candidates, Settings};
use crate::types::{Bytes, SlotId};

/// The limits on a group's members: their number, and their total bytes. They are chosen so that a
/// group's steps can usually be sent all at once (R62).
pub const MEMBER_COUNT_MAX: usize = 512;
const MEMBERS_LEN_MAX: usize = 1 << 20;

/// A group with this many members is worth a commit of its own, so it need not wait for more.
const AMPLE_MEMBER_COUNT: usize = 8;

/// The most hot keys that are remembered. At the limit all are forgotten, which costs little: the
/// next group on each key finds it again.
const HOT_COUNT_MAX: usize = 1024;

/// Identifies a group, or the requests of a connection that run without a group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(u64);

/// The hash of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct KeyHash(u64);

/// The keys of a registry entry. They are stored inline, because most ungrouped requests have few
/// keys.
type KeyHashes = SmallVec<KeyHash, 4>;

/// Makes a connection the leader of a new group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lead {
    /// The group.
    pub id: GroupId,
    /// The key that the group locks first.
    pub hot_key: Option<Bytes>,
    /// Whether the leader waits until the registry wakes it, for [`Self::WAIT_MAX`] at most.
    pub must_wait: bool,
}

impl Lead {
    /// How long a leader waits for the previous group on its keys. A group that takes longer may be
    /// stuck at another key. The new group then asks for its lock, and still accepts members until
    /// it has that lock.
    pub const WAIT_MAX: Duration = Duration::from_millis(100);
}

/// The slots of a group's keys. A commit in several slots of a cluster needs votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slots {
    None,
    One(SlotId),
    Several,
}

impl Slots {
    fn with(self, key: &[u8]) -> Self {
        let slot = || token_of(key).slot();
        match self {
            Self::None => Self::One(slot()),
            Self::One(only) if only == slot() => self,
            Self::One(_) | Self::Several => Self::Several,
        }
    }
}

#[derive(Debug)]
struct GroupEntry<C> {
    /// The members' keys. A key is listed once for every connection that uses it.
    keys: KeyHashes,
    /// Not tracked on a standalone server, where no commit needs votes.
    slots: Slots,
    hot_key: Option<Bytes>,
    /// The members by connection, the leader's first. Empty once the group is closed.
    connections: Vec<ConnectionMembers<C>>,
    is_shared: bool,
    member_count: usize,
    members_len: usize,
    successors: Vec<GroupId>,
}

impl<C> GroupEntry<C> {
    /// Returns whether the group may run while its predecessor is synced (R148). A commit without
    /// votes frees its locks as soon as it is appended.
    fn may_overlap(&self) -> bool {
        self.member_count >= AMPLE_MEMBER_COUNT && self.slots != Slots::Several
    }
}

/// A server's groups and ungrouped requests in progress. `C` is the host's handle for a connection.
#[derive(Debug)]
pub struct Registry<C> {
    is_standalone: bool,
    last_id: GroupId,
    hasher: RandomState,
    entries: HashMap<GroupId, GroupEntry<C>, FixedState>,
    /// For each key, the newest entry that uses it.
    newest: HashMap<KeyHash, GroupId, FixedState>,
    /// The keys that several connections have recently shared. A request for such a key begins a
    /// group even if the key is idle. Otherwise the first of many clients would commit alone.
    hot: BTreeSet<KeyHash>,
}

impl<C> Registry<C> {
    /// Returns the empty registry of a server with these settings.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            is_standalone: settings.is_standalone,
            last_id: GroupId::default(),
            hasher: RandomState::default(),
            entries: HashMap::default(),
            newest: HashMap::default(),
            hot: BTreeSet::new(),
        }
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(self.hasher.hash_one(key))
    }

    fn newest_of(&self, key: &[u8]) -> Option<GroupId> {
        self.newest.get(&self.hash(key)).copied()
    }

    /// Registers requests to run without a group, if none of their keys is in use or hot. Returns
    /// `None` if they should join a group instead. `keys` are those of their
    /// [footprints](super::Footprint). The caller must call [`end`](Self::end) afterwards.
    pub fn try_ungrouped(&mut self, candidates: &Candidates, keys: &[&[u8]]) -> Option<GroupId> {
        if candidates.is_group {
            return None;
        }
        let keys: KeyHashes = keys.iter().map(|key| self.hash(key)).collect();
        if keys.iter().any(|key| self.newest.contains_key(key) || self.hot.contains(key)) {
            return None;
        }
        Some(self.add_entry(keys, None))
    }

    /// Adds a connection's members to a group with which they share a key, or returns the new group
    /// that the connection must lead. Calls `wake` with the leader if the new members end its wait.
    pub fn join(&mut self, joined: ConnectionMembers<C>, wake: impl FnOnce(&C)) -> Option<Lead> {
        let keys: BTreeSet<_> = joined.keys().cloned().collect();
        let len: usize = joined.members.iter().map(|state| state.member.byte_len()).sum();
        let has_room = |entry: &GroupEntry<C>| {
            !entry.connections.is_empty()
                && entry.member_count + joined.members.len() <= MEMBER_COUNT_MAX
                && entry.members_len + len <= MEMBERS_LEN_MAX
        };

        // Join the newest group of one of the keys that is within its limits, or begin a group.
        let mut related = keys.iter().filter_map(|key| self.newest_of(key));
        let (id, lead) = match related.find(|id| self.entries.get(id).is_some_and(has_room)) {
            Some(id) => (id, None),
            None => {
                let lead = self.begin_group(&keys);
                (lead.id, Some(lead))
            }
        };
        for key in &keys {
            let key = self.hash(key);
            self.newest.insert(key, id);
            self.entry(id).keys.push(key);
        }

        let is_standalone = self.is_standalone;
        let entry = self.entry(id);
        let could_overlap = entry.may_overlap();
        if !is_standalone {
            entry.slots = keys.iter().fold(entry.slots, |slots, key| slots.with(key));
        }
        entry.is_shared = lead.is_none();
        entry.member_count += joined.members.len();
        entry.members_len += len;
        entry.connections.push(joined);

        if let Some(lead) = lead {
            return Some(Lead { must_wait: lead.must_wait && !entry.may_overlap(), ..lead });
        }
        if !could_overlap
            && entry.may_overlap()
            && let Some(leader) = entry.connections.first()
        {
            wake(&leader.connection);
        }
        None
    }

    fn begin_group(&mut self, keys: &BTreeSet<Bytes>) -> Lead {
        let predecessor = keys.iter().filter_map(|key| self.newest_of(key)).max();
        let known = keys.iter().find(|key| self.hot.contains(&self.hash(key)));
        let hot_key = known.or_else(|| keys.iter().find(|key| self.newest_of(key).is_some()));
        let id = self.add_entry(SmallVec::new(), hot_key.cloned());
        if let Some(predecessor) = predecessor {
            self.entry(predecessor).successors.push(id);
        }
        Lead { id, hot_key: hot_key.cloned(), must_wait: predecessor.is_some() }
    }

    /// Makes a group take no more members, and returns its members. A second call returns none.
    pub fn close(&mut self, id: GroupId) -> Vec<ConnectionMembers<C>> {
        let Some(entry) = self.entries.get_mut(&id) else { return Vec::new() };
        let connections = std::mem::take(&mut entry.connections);
        if connections.len() > 1 {
            let old = entry.hot_key.take();
            let hot_key = self.note_shared_keys(&connections, old.as_ref());
            self.entry(id).hot_key = hot_key;
        }
        connections
    }

    /// Marks the key that most of these connections share as hot, in place of `old`, and returns it.
    fn note_shared_keys(
        &mut self,
        connections: &[ConnectionMembers<C>],
        old: Option<&Bytes>,
    ) -> Option<Bytes> {
        let distinct_keys = |joined| BTreeSet::from_iter(ConnectionMembers::keys(joined));
        let mut keys: Vec<_> = connections.iter().flat_map(distinct_keys).collect();
        keys.sort_unstable();
        if let Some(old) = old {
            self.hot.remove(&self.hash(old));
        }
        if self.hot.len() >= HOT_COUNT_MAX {
            self.hot.clear();
        }
        let hot_key = most_shared(&keys, old)?;
        self.hot.insert(self.hash(hot_key));
        Some(hot_key.clone())
    }

    /// Frees the keys of a group or of ungrouped requests, and calls `wake` with each leader that waits
    /// for them. A second call does nothing.
    pub fn end(&mut self, id: GroupId, mut wake: impl FnMut(&C)) {
        let Some(entry) = self.entries.remove(&id) else { return };
        for key in &entry.keys {
            if self.newest.get(key) == Some(&id) {
                self.newest.remove(key);
            }
        }
        if let Some(key) = &entry.hot_key
            && !entry.is_shared
            && entry.successors.is_empty()
        {
            self.hot.remove(&self.hash(key));
        }
        for successor in &entry.successors {
            if let Some(leader) = self.entries.get(successor).and_then(|it| it.connections.first())
            {
                wake(&leader.connection);
            }
        }
    }

    /// Returns how many requests are in groups that still take members.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        let open = self.entries.values().filter(|entry| !entry.connections.is_empty());
        open.map(|entry| entry.member_count).sum()
    }

    fn add_entry(&mut self, keys: KeyHashes, hot_key: Option<Bytes>) -> GroupId {
        self.last_id.0 += 1;
        for key in &keys {
            self.newest.insert(*key, self.last_id);
        }
        let entry = GroupEntry {
            keys,
            slots: Slots::None,
            hot_key,
            connections: Vec::new(),
            is_shared: false,
            member_count: 0,
            members_len: 0,
            successors: Vec::new(),
        };
        self.entries.insert(self.last_id, entry);
        self.last_id
    }

    fn entry(&mut self, id: GroupId) -> &mut GroupEntry<C> {
        let Some(entry) = self.entries.get_mut(&id) else { unreachable!("its keys end with it") };
        entry
    }
}

/// Returns the key that most connections use. A tie goes to `present`, and otherwise to the lowest
/// key. So all servers that work on one queue settle on the same key, the lowest that all the
/// queue's requests use, and take turns at it.
fn most_shared<'k>(sorted: &[&'k Bytes], present: Option<&Bytes>) -> Option<&'k Bytes> {
    let uses = sorted.chunk_by(|a, b| a == b);
    uses.min_by_key(|uses| (Reverse(uses.len()), uses.first().copied() != present))?
        .first()
        .copied()
}
