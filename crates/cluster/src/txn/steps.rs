//! The steps of a transaction: what its coordinator asks of a slot's primary, and the answers.
//!
//! [`txn`](crate::txn) has the protocol. No step is sent twice, except `Commit`, `Resolve`, `Decide`
//! and `Forget`, which may be repeated.
//!
//! `Timed` (R89), `Wait` and `EndWait` (R90), `VotePart` (R110), `RelaxedCommit` (R138), the steps
//! of listings (R193) and the answer `Granted` are never stored. A `Look` or a `Lock` that allows 0
//! bytes of values gets short values, and the outlines of long strings (R91).

use std::time::Duration;

use crate::map::slot_set::SlotSet;
use crate::txn::codec::{Wire, wire};
use crate::txn::listings::Pattern;
use crate::types::{Bytes, Lsn, SlotId};
use crate::update::{Extent, Purpose};

/// Most keys that a request may have if its primary executes it in one step, or if it shares a
/// batch with other requests.
pub const KEY_COUNT_MAX: usize = 1024;

/// Most bytes of one atomic batch in a cluster. The batch must fit into a message of 16 MiB, which
/// may carry other records too.
pub const CHANGES_LEN_MAX: usize = 15 << 20;

/// Most bytes of values that an update reads at its primary. The limit is needed because leases
/// must wait during that read.
pub const READ_LEN_MAX: usize = 64 << 20;

/// How long locks last after their coordinator has stopped renewing them.
pub(crate) const LOCK_LIFETIME: Duration = Duration::from_millis(800);

/// The age of a long attempt. It counts as the oldest, because losing its locks would waste too
/// much work.
pub(crate) const LONG_AGE: u64 = 0;

/// Names one attempt of a transaction. No two have the same name (R40).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// A number that increases within the coordinator's process. Of two attempts with the same age,
    /// the one with the lower number wins.
    pub number: u64,
    /// The random number that identifies the coordinator's process.
    pub run: u64,
}

/// Keys of one slot that are to be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Read {
    /// The keys.
    pub keys: Vec<Bytes>,
    /// Most bytes of values to return; `None` asks for versions only. Zero asks for short values,
    /// and for the outlines of long strings.
    pub len_max: Option<u64>,
    /// The coordinator's wall-clock time. It decides the expiry of uncommitted values.
    pub now_ms: u64,
}

/// The state of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The lsn of the key's newest record. If the key has no record, the lsn below which records
    /// may have vanished.
    pub version: Lsn,
    /// Whether the key has an unexpired value.
    pub is_live: bool,
    /// The value, if requested. A value that expired after [`Read::now_ms`] is included.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
}

/// The new state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The key.
    pub key: Bytes,
    /// Its value. `None` deletes it.
    pub value: Option<Bytes>,
    /// When the value expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
}

/// A request for locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The attempt.
    pub name: Name,
    /// The attempt's Lamport timestamp. The lower one has priority (R44).
    pub age: u64,
    /// How long the locks last unless they are renewed.
    pub lifetime_ms: u64,
    /// Whether these are the attempt's first locks in the slot. If not, it must still hold the
    /// earlier ones.
    pub is_first: bool,
    /// The keys, which are read when all of them are locked.
    pub read: Read,
}

/// The keys that a listing locks at one primary (R193).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListingLock {
    /// The keys, whether they exist or not.
    pub pattern: Pattern,
    /// The slots of that primary that can hold such keys.
    pub slots: SlotSet,
}

/// A part of a large vote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VotePart {
    /// Keys that stay locked and do not change.
    pub read: Vec<Bytes>,
    /// Changes.
    pub edits: Vec<Edit>,
}

/// The decision, which the home slot records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The attempt.
    pub name: Name,
    /// The client's id and number (R24).
    pub request: Option<(u64, u64)>,
    /// The other slots that take part, and the home slot if it has voted (R193).
    pub others: Vec<SlotId>,
    /// The changes of the home slot. If the other slots have not voted, as is usual on a standalone
    /// server, this holds the changes of all slots, in slot order.
    pub edits: Vec<(SlotId, Edit)>,
    /// The reply, if a client may repeat the request, and until when it is kept (R47).
    pub reply: Option<(Bytes, u64)>,
}

/// Reports that clients of one server are blocked on a key (R90).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitReport {
    /// The random number that identifies that server's process.
    pub run: u64,
    /// The key.
    pub key: Bytes,
    /// The condition that the clients wait for, in the front end's own encoding.
    pub condition: Bytes,
}

/// What a primary reports with its locks, besides the states of the keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// The latest time that earlier writers have shown, in microseconds since 1970 (R89).
    pub shown_us: u64,
    /// The keys on which clients are blocked, with their conditions (R90).
    pub awaited: Vec<(Bytes, Vec<Bytes>)>,
}

/// A request to a slot's primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Reads keys without locks. Any member with a permit may answer it too.
    Look(Read),
    /// Locks keys, and reads them.
    Lock(Lock),
    /// Renews an attempt's locks and its waiting lock request. The answer confirms that everything
    /// the attempt has read in the slot is committed.
    Renew(Name),
    /// Makes an attempt's locks and these changes durable, until the home slot has decided.
    Vote(Name, SlotId, Vec<Edit>),
    /// Commits an attempt, if it still holds its locks in this slot, its home.
    Commit(Commit),
    /// Releases an attempt's locks in its home slot, and answers like a late `Commit`. The receiver
    /// substitutes this step for a commit that was sent from behind the fence (R177).
    Recall(Commit),
    /// Releases an attempt's locks, and applies its vote if the attempt is committed. The answer
    /// `Yes` means that the locks were still held. A vote in parts is resolved one part at a time.
    Resolve(Name, bool),
    /// Asks the home slot whether an attempt is committed.
    Decide(Name),
    /// Tells the home slot that no slot has an open vote of a committed attempt.
    Forget(Name),
    /// Renews a long attempt's locks and vote in the slot, and makes the attempt the oldest (R61).
    Prolong(Name),
    /// Writes pages that no head points to yet, if the attempt holds the lock of their owner (R63).
    Stage(Name, Bytes, Vec<Edit>),
    /// A vote, a commit or staged pages that may use a share of a full disk's reserve (R65).
    Drain(Box<Step>),
    /// A vote or a commit with its purpose, and the latest time that its run has shown (R89).
    Timed(u64, Purpose, Box<Step>),
    /// Reports or renews a wait of blocked clients.
    Wait(WaitReport),
    /// Ends a wait that `Wait` has reported.
    EndWait(WaitReport),
    /// Adds a part to an attempt's vote (R69, R110). The attempt must have its lock in the home slot.
    VotePart(Name, SlotId, VotePart),
    /// A commit without votes whose requests all use this relaxed database (R138). It also carries
    /// the time and the purpose, like [`Timed`](Self::Timed).
    RelaxedCommit(u8, Option<u64>, Purpose, Commit),
    /// Locks the keys of a listing in many slots. The lock is attached to the attempt's locks in
    /// this slot.
    LockListing(Lock, Box<ListingLock>),
    /// Asks whether all listings that an attempt has locked through this slot are still locked.
    CheckListings(Name),
}

/// The answer to a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The states of the keys in their order, and the highest age that the server has seen.
    Found(Vec<Found>, u64),
    /// The values have this many bytes, which is more than the step allowed.
    Large(u64),
    /// The step succeeded, or the attempt is committed.
    Yes,
    /// The attempt has lost its locks, and will never commit.
    No,
    /// The attempt may still commit. After a `Resolve`: more parts of its vote are open.
    Undecided,
    /// The request was executed before, with this reply if that is known.
    Repeated(Option<Bytes>),
    /// Like [`Found`](Self::Found), with a grant for the new holder of the locks.
    Granted(Vec<Found>, u64, Grant),
}

wire!(struct Name { run, number });
wire!(struct Read { keys, len_max, now_ms });
wire!(struct Found { version, is_live, value, expires_at_ms });
wire!(struct Edit { key, value, expires_at_ms });
wire!(struct Lock { name, age, lifetime_ms, is_first, read });
wire!(struct ListingLock { pattern, slots });
wire!(struct VotePart { read, edits });
wire!(struct Commit { name, request, others, edits, reply });
wire!(struct WaitReport { run, key, condition });
wire!(struct Grant { shown_us, awaited });
wire!(enum Purpose { 0 => Any, 1 => Drain, });
wire!(enum Step {
    0 => Look(read), 1 => Lock(lock), 2 => Renew(name), 3 => Vote(name, home, edits),
    4 => Commit(commit), 5 => Resolve(name, is_committed), 6 => Decide(name), 7 => Forget(name),
    31 => Recall(commit),
    8 => Prolong(name), 9 => Stage(name, owner, pages), 10 => Drain(step),
    11 => Timed(shown_us, purpose, step), 12 => Wait(report), 13 => EndWait(report),
    14 => VotePart(name, home, part), 15 => RelaxedCommit(database, shown_us, purpose, commit),
    20 => LockListing(lock, listing), 21 => CheckListings(name),
});
wire!(enum Answer {
    0 => Found(found, age), 1 => Large(len), 2 => Yes, 3 => No, 4 => Undecided, 5 => Repeated(reply),
    6 => Granted(found, age, grant),
});

/// The step in a [`Step::Drain`] or a [`Step::Timed`].
impl Wire for Box<Step> {
    fn put(&self, out: &mut Vec<u8>) {
        Step::put(self, out);
    }

    /// Accepts only votes, `Commit` and `Stage`, so that no input can nest steps endlessly.
    fn take(input: &mut &[u8]) -> Option<Self> {
        if matches!(input.first()?, 3 | 4 | 9 | 14) {
            Step::take(input).map(Self::new)
        } else {
            None
        }
    }
}

impl Wire for Box<ListingLock> {
    fn put(&self, out: &mut Vec<u8>) {
        ListingLock::put(self, out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        ListingLock::take(input).map(Self::new)
    }
}

impl Read {
    /// The [`len_max`](Self::len_max) that asks for outlines.
    pub const OUTLINES: Option<u64> = Some(0);

    /// Returns how much of a long string is requested; `None` if no values are.
    #[must_use]
    pub fn extent(&self) -> Option<Extent> {
        match self.len_max {
            None => None,
            Self::OUTLINES => Some(Extent::Outline),
            Some(_) => Some(Extent::Whole),
        }
    }

    /// Returns the total size of the values, if it exceeds `len_max`.
    pub fn len_above_limit(&self, len_of: impl Fn(&[u8]) -> usize) -> Option<u64> {
        if self.extent() != Some(Extent::Whole) {
            return None;
        }
        let len = self.keys.iter().map(|key| len_of(key) as u64).sum();
        if Some(len) > self.len_max { Some(len) } else { None }
    }
}

impl Edit {
    /// The bytes that are counted for a change, besides its key and value.
    pub(crate) const HEAD_LEN: usize = 64;

    /// Returns whether the edit becomes a record. An edit that carries an announcement does not.
    pub(crate) fn is_record(&self) -> bool {
        !crate::feed::is_announcement(&self.key)
    }

    /// Returns the edit's size, as [`CHANGES_LEN_MAX`] counts it.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        Self::HEAD_LEN + self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }
}

impl VotePart {
    /// Returns the size of the part's keys and changes, in bytes.
    pub(super) fn byte_len(&self) -> usize {
        let read_len: usize = self.read.iter().map(|key| key.len()).sum();
        read_len + self.edits.iter().map(Edit::byte_len).sum::<usize>()
    }
}

impl Step {
    /// Returns the request for locks, if the step is one.
    #[must_use]
    pub fn as_lock(&self) -> Option<&Lock> {
        match self {
            Self::Lock(lock) | Self::LockListing(lock, _) => Some(lock),
            _ => None,
        }
    }

    /// Marks a writing step with its purpose.
    pub(super) fn with(self, purpose: Purpose) -> Self {
        match purpose {
            Purpose::Any => self,
            Purpose::Drain => Self::Drain(Box::new(self)),
        }
    }

    /// Returns a vote or a commit with its purpose, and with the time that its run has shown.
    pub(super) fn with_time(self, purpose: Purpose, shown_us: Option<u64>) -> Self {
        match shown_us {
            Some(shown_us) => Self::Timed(shown_us, purpose, Box::new(self)),
            None => self.with(purpose),
        }
    }

    /// Returns the bytes of the keys and values that the step writes.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        match self {
            Self::Vote(_, _, edits) | Self::Stage(_, _, edits) => {
                edits.iter().map(Edit::byte_len).sum()
            }
            Self::VotePart(_, _, part) => part.byte_len(),
            Self::Commit(commit) | Self::RelaxedCommit(.., commit) => {
                commit.edits.iter().map(|(_, edit)| edit.byte_len()).sum()
            }
            Self::Drain(step) | Self::Timed(_, _, step) => step.byte_len(),
            _ => 0,
        }
    }

    /// Returns whether the step's answer waits for a sync. Such a step loses no time by queueing
    /// behind a running sync.
    #[must_use]
    pub fn needs_sync(&self) -> bool {
        self.is_write() && !matches!(self, Self::RelaxedCommit(..))
    }

    /// Returns whether the step writes records, and so needs flow-control credit (R26).
    #[must_use]
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Vote(..)
                | Self::VotePart(..)
                | Self::Commit(_)
                | Self::Stage(..)
                | Self::Drain(_)
                | Self::Timed(..)
                | Self::RelaxedCommit(..)
        )
    }
}
