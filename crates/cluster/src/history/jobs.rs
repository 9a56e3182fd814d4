//! The parts of a recorder's requests that a server's state machine leaves to its host, because
//! they take slots' locks or read the disk. This file also has the rules that the host follows in
//! that work.

use std::time::Duration;

use bitcask::reserved::PREFIX;
use record_names::PagesId;

use super::messages::{Read, Reply, Settle};
use crate::map::slot_set::SlotSet;
use crate::txn::codec::Wire as _;
use crate::txn::ledger::{COMMIT, REPLY, VOTE, Vote, vote_key};
use crate::txn::steps::{Edit, Name};
use crate::types::{Lsn, SlotId};

/// How a server's state machine answers a request.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The reply is ready now.
    Now(Reply),
    /// The host must run a job outside the state machine's lock. The job produces the reply.
    Later(Job),
}

/// Work on the storage engine.
#[derive(Clone, Debug)]
pub enum Job {
    /// Reads a page.
    Read {
        /// The request.
        read: Read,
        /// The slots that cannot be read from this server's copies.
        unreadable: Box<SlotSet>,
        /// The bytes per second at which a base is read.
        base_rate: u64,
    },
    /// Reads votes.
    Settle(Settle),
    /// From now on, track the changes above these positions. There is one position for each slot,
    /// indexed by slot number.
    Follow(Vec<Lsn>),
}

/// The range of a slot's records that the storage preserves for a snapshot (R130).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The slot.
    pub slot: SlotId,
    /// The recorder has the records up to this lsn.
    pub above: Lsn,
    /// The slot's commit point at the snapshot.
    pub upto: Lsn,
    /// Whether the slot's votes are preserved too.
    pub has_votes: bool,
}

/// Limits on the resources that a server spends on a recorder (R130, R132).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most memory for the entries that are preserved for a snapshot, in bytes.
    pub kept_len_max: usize,
    /// How long those entries are preserved. Also how long a recorder must be silent before another
    /// may begin.
    pub silence_max: Duration,
    /// How long a recorder's position that does not advance holds back its slot's tombstone floor.
    pub hold_max: Duration,
    /// Replaces `hold_max` while a server lacks space. A recorder that is on time advances well
    /// within this time.
    pub full_hold_max: Duration,
    /// A server also counts as lacking space while its tombstones take more than this many bytes of
    /// memory.
    pub tombstones_len_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            kept_len_max: 64 << 20,
            silence_max: Duration::from_secs(60),
            hold_max: Duration::from_secs(60 * 60),
            full_hold_max: Duration::from_secs(60),
            tombstones_len_max: u64::MAX,
        }
    }
}

impl Limits {
    /// Returns the limits of a server that has `keys_len_max` bytes of memory for keys.
    #[must_use]
    pub fn for_memory(keys_len_max: u64) -> Self {
        Self { tombstones_len_max: keys_len_max / 16, ..Self::default() }
    }
}

/// A recorder's last report to a server. Times are in milliseconds since 1970-01-01 UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The time of the newest restore point.
    pub restorable_at_ms: Option<u64>,
    /// When a chain last ended.
    pub chain_ended_at_ms: Option<u64>,
}

/// Returns whether a slot with this tombstone floor may have forgotten a delete above a reader's
/// position (R132).
#[must_use]
pub fn is_below_floor(position: Lsn, floor: Lsn) -> bool {
    floor.0 > position.0.saturating_add(1) && !mutant!("a page below the floor")
}

/// Returns whether a history includes the records with this name. `left_out` is a bitmask of the
/// databases whose keys the history leaves out.
#[must_use]
pub fn is_recorded(name: &[u8], left_out: u64) -> bool {
    if name.is_empty() || matches!(name.strip_prefix(&PREFIX), Some([VOTE | COMMIT | REPLY, ..])) {
        return false;
    }
    !is_left_out(name, left_out)
}

/// Returns whether `name` belongs to a database in the bitmask `left_out`. That is known for keys,
/// and for pages whose names carry their database.
#[must_use]
pub fn is_left_out(name: &[u8], left_out: u64) -> bool {
    let of_key = record_names::users_key_in(name).map(|(database, _)| database);
    let database = of_key.or_else(|| PagesId::in_name(name)?.cache_database());
    database.and_then(|it| left_out.checked_shr(it.into())).is_some_and(|bits| bits & 1 == 1)
}

/// Returns the changes of a slot's open votes whose attempts are in the sorted list `committed`
/// (R129). `read` returns the value that a key had at the snapshot.
///
/// # Errors
/// Any error of `read`.
pub fn settled_edits<E>(
    committed: &[Name],
    mut read: impl FnMut(&[u8]) -> Result<Option<Vec<u8>>, E>,
) -> Result<Vec<Edit>, E> {
    let mut edits = Vec::new();
    for value in (0..).map_while(|place| read(&vote_key(place)).transpose()) {
        let Some(vote) = Vote::from_bytes(&value?) else { continue };
        let is_committed = committed.binary_search(&vote.name).is_ok();
        if is_committed && !mutant!("a committed vote left out")
            || mutant!("an undecided vote applied")
        {
            edits.extend(vote.edits.into_iter().filter(Edit::is_record));
        }
    }
    Ok(edits)
}
