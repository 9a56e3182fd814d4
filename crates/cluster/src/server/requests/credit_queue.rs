//! Writes that wait for credit, and operations that wait for a locked key, in the order of their
//! arrival.

use std::collections::{BTreeMap, VecDeque};

use super::operation::ClientOperation;
use crate::event::{Ask, OpId};
use crate::server::txn::Awaited;
use crate::types::{SlotId, Time};

/// The most writes that may wait: a full batch from each of 512 clients.
const COUNT_MAX: usize = 65_536;
/// The most bytes of their keys and values: twice what the input buffers hold by default.
const LEN_MAX: usize = 512 << 20;

/// An operation that has not begun, or must begin again.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) slot: SlotId,
    pub(super) asked: ClientOperation,
    pub(super) since: Time,
    /// The connection that has sent it, if that is known.
    pub(super) sender: Option<u64>,
    /// Whether it is a script or a transaction, which may use any keys of its slot.
    pub(super) may_run_long: bool,
    /// The locked key that it has met.
    pub(super) awaited: Option<Awaited>,
}

/// The waiting writes.
#[derive(Debug, Default)]
pub(super) struct CreditQueue {
    writes: VecDeque<Waiting>,
    counts: BTreeMap<SlotId, usize>,
    len: usize,
    /// The connection whose operations arrive now, if the host says.
    pub(super) sender: Option<u64>,
}

impl Waiting {
    pub(super) fn new(slot: SlotId, asked: ClientOperation, since: Time) -> Self {
        let may_run_long = asked.may_run_long();
        Self { slot, asked, since, sender: None, may_run_long, awaited: None }
    }

    /// Returns whether it is a step of a transaction. Steps and other operations pass each other,
    /// because a step may end the lock that the others wait for.
    pub(super) fn is_step(&self) -> bool {
        matches!(self.asked.ask, Ask::Step(_))
    }

    /// Returns whether it may append records, and so needs credit.
    pub(super) fn is_write(&self) -> bool {
        match &self.asked.ask {
            Ask::Get => false,
            Ask::Step(step) => step.is_write(),
            Ask::Put { .. } | Ask::TimedPut { .. } | Ask::Delete { .. } | Ask::Update { .. } => {
                true
            }
        }
    }

    /// Returns whether the order of two writes matters: for a key, or for a client's request ids.
    fn is_related(&self, other: &Self) -> bool {
        let client = |write: &Self| write.asked.request().map(|request| request.client);
        self.slot == other.slot
            && !self.is_step()
            && (self.may_run_long
                || other.may_run_long
                || self.asked.key == other.asked.key
                || client(self).is_some() && client(self) == client(other))
    }
}

impl CreditQueue {
    pub(super) fn count(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn get(&self, index: usize) -> Option<&Waiting> {
        self.writes.get(index)
    }

    /// Returns whether one of the first `count` writes must begin before `write`.
    pub(super) fn precedes(&self, write: &Waiting, count: usize) -> bool {
        self.counts.contains_key(&write.slot)
            && self.writes.iter().take(count).any(|earlier| earlier.is_related(write))
    }

    /// Returns whether one of the first `count` writes may have come from the connection of
    /// `write`.
    pub(super) fn has_same_sender(&self, write: &Waiting, count: usize) -> bool {
        let may_be_same =
            |earlier: &Waiting| earlier.sender.zip(write.sender).is_none_or(|(a, b)| a == b);
        self.writes.iter().take(count).any(|earlier| !earlier.is_step() && may_be_same(earlier))
    }

    /// Adds a write at a position.
    ///
    /// # Errors
    /// Its operation, if there is no room.
    pub(super) fn insert(&mut self, index: usize, write: Waiting) -> Result<(), OpId> {
        let len = self.len.saturating_add(write.asked.byte_len());
        if self.count() >= COUNT_MAX || len > LEN_MAX {
            return Err(write.asked.op);
        }
        self.len = len;
        *self.counts.entry(write.slot).or_default() += 1;
        self.writes.insert(index, write);
        Ok(())
    }

    pub(super) fn remove(&mut self, index: usize) -> Option<Waiting> {
        let write = self.writes.remove(index)?;
        self.len -= write.asked.byte_len();
        match self.counts.get_mut(&write.slot) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.counts.remove(&write.slot);
            }
        }
        if self.writes.is_empty() {
            self.writes.shrink_to_fit();
        }
        Some(write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Bytes;

    fn put(value: &Bytes) -> Waiting {
        let value = Bytes::clone(value);
        let ask = Ask::Put { value, expires_at_ms: None, condition: None, request: None };
        Waiting::new(
            SlotId::FIRST,
            ClientOperation { op: OpId(1), key: Bytes::from([]), ask },
            Time(0),
        )
    }

    #[test]
    fn writes_wait_up_to_their_count_and_their_bytes_and_not_one_past() {
        for (len, count) in [(1, COUNT_MAX), (LEN_MAX / 512, 512)] {
            let mut queue = CreditQueue::default();
            let value = Bytes::from(vec![0; len]);
            for _ in 0..count {
                queue.insert(0, put(&value)).unwrap();
            }
            assert_eq!(queue.insert(0, put(&Bytes::from([0]))), Err(OpId(1)));
            assert!(queue.remove(0).is_some());
            assert_eq!(queue.insert(0, put(&value)), Ok(()));
        }
    }
}
