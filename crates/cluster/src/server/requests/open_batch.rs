//! Collects the writes of a slot that will be appended as one atomic batch (R197), so that each
//! head and page is written once for all of them.
//!
//! An *open batch* is an overlay on its slot's records. Only the requests that join it see its
//! changes, and none of them is answered before the batch is committed. So for all other requests
//! the batch takes effect when it is *sealed*. `sealing` decides when that is.

use std::collections::BTreeMap;

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use crate::event::{OpId, Reply};
use crate::feed::Events;
use crate::request_id::RequestId;
use crate::server::replication::Proposal;
use crate::txn::ledger;
use crate::txn::steps::Edit;
use crate::types::{Bytes, Lsn, Record, Request, SlotId};
use crate::update::{Current, NewState};
use crate::write::Durability;

/// The version of a key that an earlier request of the same batch has changed. It is above every
/// version that a client has seen, so `WATCH` fails even if the old value was restored.
pub(crate) const UNCOMMITTED: Lsn = Lsn(u64::MAX);

/// The bytes that each request adds to its batch's size, besides its changes and its reply. This
/// limits the number of requests in a batch.
const REQUEST_LEN: usize = 256;

/// The open batches of a server's slots.
#[derive(Debug, Default)]
pub(super) struct OpenBatches {
    by_slot: BTreeMap<SlotId, OpenBatch>,
    /// The bytes of all batches.
    len: usize,
    /// Whether an event is being handled that relies on the slots' records, so that no batch may
    /// stay open.
    pub(super) must_seal_at_once: bool,
}

/// The writes of one slot that are executed, and not appended yet.
#[derive(Debug)]
pub(crate) struct OpenBatch {
    /// The lsn that the batch will get.
    pub(crate) lsn: Lsn,
    /// Relaxed and synced requests share no batch (R138).
    pub(super) durability: Durability,
    /// The last change of each key and page, and the records that keep replies (R47).
    changes: HashMap<Bytes, OpenChange, RandomState>,
    /// Each client's last write, with the entry by which the slot will remember it (R24).
    requests: HashMap<u64, (RequestId, Request), RandomState>,
    /// The replies, in the order in which the requests have run.
    pub(super) replies: Vec<(OpId, Reply)>,
    pub(crate) events: Events,
    len: usize,
}

/// The state in which an open batch leaves a key.
#[derive(Debug)]
pub(crate) enum OpenChange {
    /// A run has computed the state. It is copied into a record only if it is the key's last.
    Computed(NewState),
    /// A put has supplied the value, which the record will share without a copy.
    Put { value: Bytes, expires_at_ms: Option<u64> },
}

impl OpenChange {
    /// Returns the key's value, which may have expired.
    pub(crate) fn current(&self) -> Option<Current<'_>> {
        let (value, expires_at_ms) = match self {
            Self::Computed(state) => state.parts(),
            Self::Put { value, expires_at_ms } => (Some(&**value), *expires_at_ms),
        };
        Some(Current { value: value?, expires_at_ms, version: UNCOMMITTED })
    }

    fn value_len(&self) -> usize {
        self.current().map_or(0, |current| current.value.len())
    }

    fn into_proposal(self, key: Bytes) -> Proposal {
        let (value, expires_at_ms) = match self {
            Self::Computed(state) => {
                let (value, expires_at_ms) = state.parts();
                (value.map(Bytes::from), expires_at_ms)
            }
            Self::Put { value, expires_at_ms } => (Some(value), expires_at_ms),
        };
        Proposal { key, value, expires_at_ms, request: None }
    }
}

impl OpenBatches {
    #[inline]
    pub(super) fn get(&self, slot: SlotId) -> Option<&OpenBatch> {
        self.by_slot.get(&slot)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (SlotId, &OpenBatch)> {
        self.by_slot.iter().map(|(slot, batch)| (*slot, batch))
    }

    /// Returns the bytes of all batches.
    pub(super) fn byte_len(&self) -> usize {
        self.len
    }

    /// Opens an empty batch, unless the slot has one.
    pub(super) fn open(&mut self, slot: SlotId, lsn: Lsn, durability: Durability) {
        self.by_slot.entry(slot).or_insert_with(|| OpenBatch {
            lsn,
            durability,
            changes: HashMap::default(),
            requests: HashMap::default(),
            replies: Vec::new(),
            events: Events::default(),
            len: 0,
        });
    }

    /// Lets `change` add to the slot's batch, if it has one.
    pub(super) fn change(&mut self, slot: SlotId, change: impl FnOnce(&mut OpenBatch)) {
        if let Some(batch) = self.by_slot.get_mut(&slot) {
            self.len -= batch.len;
            change(batch);
            self.len += batch.len;
        }
    }

    pub(super) fn remove(&mut self, slot: SlotId) -> Option<OpenBatch> {
        let batch = self.by_slot.remove(&slot)?;
        self.len -= batch.len;
        Some(batch)
    }
}

impl OpenBatch {
    /// Returns the batch's last change of a key.
    #[inline]
    pub(crate) fn change_of(&self, key: &[u8]) -> Option<&OpenChange> {
        self.changes.get(key)
    }

    /// Returns the bytes of the batch's changes and replies.
    pub(crate) fn byte_len(&self) -> usize {
        self.len
    }

    /// Returns the keys and pages that the batch changes, in no particular order.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.changes.keys()
    }

    /// Returns whether the batch contains this request, or a later request of the same client.
    pub(super) fn has_seen(&self, request: RequestId) -> bool {
        self.requests.get(&request.client).is_some_and(|(last, _)| last.number >= request.number)
    }

    /// Returns each client's last write.
    pub(super) fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.requests.values().map(|(request, _)| *request)
    }

    /// Replaces the state of a key. `to_shared` copies the key, if it is new to the batch.
    pub(super) fn set(&mut self, key: &[u8], to_shared: impl FnOnce() -> Bytes, new: OpenChange) {
        self.len += new.value_len();
        if let Some(change) = self.changes.get_mut(key) {
            self.len -= std::mem::replace(change, new).value_len();
        } else {
            self.len += Record::HEAD_LEN + key.len();
            self.changes.insert(to_shared(), new);
        }
    }

    /// Adds the record that keeps a reply for a repetition (R47).
    pub(super) fn keep_reply(&mut self, Edit { key, value, expires_at_ms }: Edit) {
        let Some(value) = value else { unreachable!("a reply's record has a value") };
        self.set(&key, || key.clone(), OpenChange::Put { value, expires_at_ms });
    }

    /// Records a write as the last of its client.
    pub(super) fn remember(&mut self, request: RequestId, entry: Request) {
        self.requests.insert(request.client, (request, entry));
    }

    /// Adds a reply that waits for the batch's commit.
    pub(super) fn add_reply(&mut self, op: OpId, reply: Reply) {
        self.len += REQUEST_LEN;
        if let Reply::Updated { reply, .. } = &reply {
            self.len += reply.len();
        }
        self.replies.push((op, reply));
    }

    /// Takes the changes out as records, in the order of their keys.
    ///
    /// Each client's request entry must be stored in some record. A record has room for one entry,
    /// and any record of the batch can carry any entry. If there are more clients than records, as
    /// when all increment one counter, tombstones are added to carry the remaining entries. Each
    /// has the key under which its client's reply would be kept.
    pub(super) fn take_proposals(&mut self) -> Vec<Proposal> {
        let mut requests: Vec<_> = self.requests.values().copied().collect();
        requests.sort_unstable_by_key(|(request, _)| *request);
        for (request, _) in &requests {
            if self.changes.len() >= requests.len() || mutant!("a client left without an entry") {
                break;
            }
            let tombstone = OpenChange::Computed(NewState::Absent);
            self.changes.entry(ledger::reply_key(*request)).or_insert(tombstone);
        }
        let changes = self.changes.drain();
        let mut proposals: Vec<_> =
            changes.map(|(key, change)| change.into_proposal(key)).collect();
        proposals.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        for (proposal, (_, entry)) in proposals.iter_mut().zip(requests) {
            proposal.request = Some(entry);
        }
        proposals
    }
}
