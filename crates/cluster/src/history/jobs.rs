//! What a server's state machine leaves to its host, because it takes slots' locks or reads the
//! disk, and the rules that the host follows there.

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
    /// With this reply.
    Now(Reply),
    /// The host does a job outside the state machine's lock, which gives the reply.
    Later(Job),
}

/// Work on the storage engine.
#[derive(Clone, Debug)]
pub enum Job {
    /// Reads a page.
    Read {
        /// The request.
        read: Read,
        /// The slots that the server's copies cannot answer for.
        unreadable: Box<SlotSet>,
        /// The bytes per second at which a base is read.
        base_rate: u64,
    },
    /// Reads votes.
    Settle(Settle),
    /// Lists the changes above these positions from now on, one for each slot by its number.
    Follow(Vec<Lsn>),
}

/// What the storage keeps of a slot for a moment (R130).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kept {
    /// The slot.
    pub slot: SlotId,
    /// The recorder has the records up to this lsn.
    pub above: Lsn,
    /// The slot's commit point at the moment.
    pub upto: Lsn,
    /// Whether its votes are kept too.
    pub has_votes: bool,
}

/// The most that a server does for a recorder (R130, R132).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The memory of a moment's kept entries, in bytes.
    pub kept_len_max: usize,
    /// How long they are kept. After the same silence, another recorder may begin.
    pub silence_max: Duration,
    /// How long a position that does not advance holds its slot's floor.
    pub hold_max: Duration,
    /// The same while a server lacks space. A recorder that is on time advances well within that.
    pub full_hold_max: Duration,
    /// A server lacks space too while tombstones take more bytes of memory.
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
    /// Returns the limits of a server that has so many bytes of memory for keys.
    #[must_use]
    pub fn for_memory(keys_len_max: u64) -> Self {
        Self { tombstones_len_max: keys_len_max / 16, ..Self::default() }
    }
}

/// What a recorder has last told a server, in milliseconds since 1970-01-01 UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The time of the newest moment that can be restored.
    pub restorable_at_ms: Option<u64>,
    /// When a chain has ended last.
    pub chain_ended_at_ms: Option<u64>,
}

/// Returns whether a slot with this tombstone floor may have forgotten a delete above a reader's
/// position (R132).
#[must_use]
pub fn is_below_floor(position: Lsn, floor: Lsn) -> bool {
    floor.0 > position.0.saturating_add(1) && !mutant!("a page below the floor")
}

/// Returns whether a history has the records of this name. `left_out` has a bit for each database
/// whose keys it lacks.
#[must_use]
pub fn is_recorded(name: &[u8], left_out: u64) -> bool {
    if name.is_empty() || matches!(name.strip_prefix(&PREFIX), Some([VOTE | COMMIT | REPLY, ..])) {
        return false;
    }
    !is_left_out(name, left_out)
}

/// Returns whether a name is that of a key or a marked page of one of these databases.
#[must_use]
pub fn is_left_out(name: &[u8], left_out: u64) -> bool {
    let of_key = record_names::users_key_in(name).map(|(database, _)| database);
    let database = of_key.or_else(|| PagesId::in_name(name)?.cache_database());
    database.and_then(|it| left_out.checked_shr(it.into())).is_some_and(|bits| bits & 1 == 1)
}

/// Returns the changes of a slot's open votes whose attempts are among the sorted `committed` ones
/// (R129). `read` returns the value that a key had at the moment.
///
/// # Errors
/// Those of `read`.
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
