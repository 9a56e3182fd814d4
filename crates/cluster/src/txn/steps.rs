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

/// Most keys of a request that its primary executes in one step, or that shares a batch with others.
pub const KEY_COUNT_MAX: usize = 1024;

/// Most bytes of one atomic batch in a cluster. They are sent in one message of up to 16 MiB, and
/// may have others beside them.
pub const CHANGES_LEN_MAX: usize = 15 << 20;

/// Most bytes of the values that an update reads at its primary, where leases wait meanwhile.
pub const READ_LEN_MAX: usize = 64 << 20;

/// How long locks outlast a coordinator that is gone.
pub(crate) const LOCK_LIFETIME: Duration = Duration::from_millis(800);

/// The age of an attempt whose run has proved long. It is the oldest, because too much work would be
/// lost with its locks.
pub(crate) const LONG_AGE: u64 = 0;

/// Names one attempt of a transaction. No two have the same name (R40).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name {
    /// Rises within its coordinator's process. Of two attempts of one age, the lower number goes first.
    pub number: u64,
    /// The random number of that process.
    pub run: u64,
}

/// Keys of one slot that are to be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Read {
    /// The keys.
    pub keys: Vec<Bytes>,
    /// Most bytes of their values; `None` if only their versions are wanted. Zero
    /// asks for short values, and for the outlines of long strings.
    pub len_max: Option<u64>,
    /// The coordinator's time of day, by which values that are not committed yet expire.
    pub now_ms: u64,
}

/// The state of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The lsn of its newest record. Without one, the lsn below which records may have vanished.
    pub version: Lsn,
    /// Whether it has a value that has not expired.
    pub is_live: bool,
    /// That value, if it was wanted. Also one that has expired after
    /// [`Read::now_ms`].
    pub value: Option<Bytes>,
    /// When that expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
}

/// The new state of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    /// The key.
    pub key: Bytes,
    /// Its value. `None` deletes it.
    pub value: Option<Bytes>,
    /// When that expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
}

/// A request for locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The attempt.
    pub name: Name,
    /// Its time on a Lamport clock. The lower one goes first (R44).
    pub age: u64,
    /// How long the locks last unless they are renewed.
    pub lifetime_ms: u64,
    /// Whether the attempt has no locks in this slot yet. Otherwise it must still have them.
    pub is_first: bool,
    /// The keys, which are read when all of them are locked.
    pub read: Read,
}

/// The keys that a listing locks at one primary (R193).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListingLock {
    /// The keys, whether they exist or not.
    pub pattern: Pattern,
    /// The slots of that primary in which they can lie.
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
    /// The changes of the home slot. If the others have not voted, as is usual on a standalone
    /// server, those of all slots in their order.
    pub edits: Vec<(SlotId, Edit)>,
    /// The reply, if a client may repeat the request, and until when it is kept (R47).
    pub reply: Option<(Bytes, u64)>,
}

/// Says that clients of one server are blocked on a key (R90).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitReport {
    /// The random number of that server's process.
    pub run: u64,
    /// The key.
    pub key: Bytes,
    /// What the key must have, in the front end's own form.
    pub condition: Bytes,
}

/// What comes with locks, besides the states of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    /// The latest time that earlier writers have shown, in microseconds since 1970 (R89).
    pub shown_us: u64,
    /// The keys on which clients are blocked, with their conditions (R90).
    pub awaited: Vec<(Bytes, Vec<Bytes>)>,
}

/// What is asked of a slot's primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Reads keys without locks. Any member with a permit may answer it too.
    Look(Read),
    /// Locks keys, and reads them.
    Lock(Lock),
    /// Makes an attempt's locks, and its request that waits for some, last for another lifetime. The answer
    /// says that all which it has read in the slot is committed.
    Renew(Name),
    /// Makes an attempt's locks and these changes durable, until the home slot has decided.
    Vote(Name, SlotId, Vec<Edit>),
    /// Commits an attempt, if it still has its locks in this slot, its home.
    Commit(Commit),
    /// Ends an attempt's locks in its home slot, and answers like a `Commit` that comes too late. A
    /// receiver puts it in the place of a commit from behind the fence (R177).
    Recall(Commit),
    /// Ends an attempt's locks, and applies its vote if it is committed. *Yes* says that it had locks.
    /// Of a vote in parts it ends the next one.
    Resolve(Name, bool),
    /// Asks the home slot whether an attempt is committed.
    Decide(Name),
    /// Tells the home slot that no slot has an open vote of a committed attempt.
    Forget(Name),
    /// Renews all that a long attempt has in the slot, its vote too, and makes it the oldest (R61).
    Prolong(Name),
    /// Writes pages to which no head leads yet, if the attempt has the lock of their owner (R63).
    Stage(Name, Bytes, Vec<Edit>),
    /// A vote, a commit or staged pages that may use a share of a full disk's reserve (R65).
    Drain(Box<Step>),
    /// A vote or a commit with its purpose, and the latest time that its run has shown (R89).
    Timed(u64, Purpose, Box<Step>),
    /// Reports or renews a wait of blocked clients.
    Wait(WaitReport),
    /// Ends that wait.
    EndWait(WaitReport),
    /// Adds a part to an attempt's vote (R69, R110). The attempt must have its lock in the home slot.
    VotePart(Name, SlotId, VotePart),
    /// A commit without votes whose requests all use this relaxed database (R138). It has what
    /// [`Timed`](Self::Timed) adds.
    RelaxedCommit(u8, Option<u64>, Purpose, Commit),
    /// Locks the keys of a listing in many slots, as a part of the attempt's locks in this one.
    LockListing(Lock, Box<ListingLock>),
    /// Asks whether all listings that an attempt has locked through this slot are still locked.
    CheckListings(Name),
}

/// The answer to a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The states of the keys in their order, and the highest age that the server has seen.
    Found(Vec<Found>, u64),
    /// The values have this many bytes, which is more than was allowed.
    Large(u64),
    /// It is done, or committed.
    Yes,
    /// The attempt has lost its locks, and will never commit.
    No,
    /// The attempt may still commit. After a `Resolve`: more parts of its vote are open.
    Undecided,
    /// The request was executed before, with this reply if that is known.
    Repeated(Option<Bytes>),
    /// [`Found`](Self::Found), with what else the new holder of the locks must know.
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

    /// Takes only votes, `Commit` and `Stage`, so that no input nests steps without end.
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

    /// Returns how much of long strings it wants; `None` if it wants no values.
    #[must_use]
    pub fn extent(&self) -> Option<Extent> {
        match self.len_max {
            None => None,
            Self::OUTLINES => Some(Extent::Outline),
            Some(_) => Some(Extent::Whole),
        }
    }

    /// Returns the bytes of its values, if they are more than it allows.
    pub fn len_above_limit(&self, len_of: impl Fn(&[u8]) -> usize) -> Option<u64> {
        if self.extent() != Some(Extent::Whole) {
            return None;
        }
        let len = self.keys.iter().map(|key| len_of(key) as u64).sum();
        if Some(len) > self.len_max { Some(len) } else { None }
    }
}

impl Edit {
    /// What a change takes besides its key and value.
    pub(crate) const HEAD_LEN: usize = 64;

    /// Returns whether it becomes a record. The carrier of an announcement does not.
    pub(crate) fn is_record(&self) -> bool {
        !crate::feed::is_announcement(&self.key)
    }

    /// Returns its bytes, as [`CHANGES_LEN_MAX`] counts them.
    #[must_use]
    pub fn byte_len(&self) -> usize {
        Self::HEAD_LEN + self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }
}

impl VotePart {
    /// Returns the bytes of its keys and changes.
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

    /// Returns a step that writes, with the mark of its purpose.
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

    /// Returns the bytes of the keys and values that it brings to be written.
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

    /// Returns whether its answer waits for a sync, so that it loses no time behind a running one.
    #[must_use]
    pub fn needs_sync(&self) -> bool {
        self.is_write() && !matches!(self, Self::RelaxedCommit(..))
    }

    /// Returns whether it brings records, and so needs credit (R26).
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
