//! The records that transactions store in a slot: votes, commits and replies. Their keys are
//! [reserved](bitcask::reserved). Otherwise they are ordinary records, which are replicated, moved
//! and repaired like any value.
//!
//! | key, after the prefix | value |
//! |---|---|
//! | `v`, a place | an open [`Vote`] or a part of one (R69), or nothing if the place is free |
//! | `c`, a place | an attempt that is committed, and the other slots that took part |
//! | `r`, a client, its number modulo 128 | the number, and the reply to that request. It expires |
//!
//! A *place* is a numbered key for a vote or a commit. Places are numbered from zero without gaps,
//! so a new primary finds them without a search, and a slot has an open vote if and only if place
//! zero has a record. Places are reused, so that transactions leave no tombstones behind.

use std::sync::LazyLock;

use bitcask::reserved::PREFIX;

use crate::request_id::RequestId;
use crate::txn::codec::{Wire as _, wire};
use crate::txn::steps::{Edit, Name};
use crate::types::{Bytes, SlotId};

/// Most open votes of a slot, and most commits that it must remember.
pub(crate) const PLACE_COUNT_MAX: usize = 1024;

/// Replies that a slot keeps for each client: enough for one round of the client's router.
pub(crate) const REPLY_COUNT: u64 = 128;

/// The longest reply that is kept.
pub(crate) const REPLY_LEN_MAX: usize = 1 << 20;

/// The byte after the reserved prefix in the key of a vote, of a commit, and of a reply.
pub(crate) const VOTE: u8 = b'v';
pub(crate) const COMMIT: u8 = b'c';
pub(crate) const REPLY: u8 = b'r';

/// The key of the first place for votes.
pub const FIRST_VOTE: [u8; PREFIX.len() + 2] = {
    let mut key = [0; PREFIX.len() + 2];
    let (prefix, rest) = key.split_at_mut(PREFIX.len());
    prefix.copy_from_slice(&PREFIX);
    rest.copy_from_slice(b"v\0");
    key
};

/// Nearly every vote has this key, so all records share one copy.
static SHARED_FIRST_VOTE: LazyLock<Bytes> = LazyLock::new(|| FIRST_VOTE.into());

/// A slot's promise to apply changes if the home slot commits them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    pub(crate) name: Name,
    pub(crate) home: SlotId,
    /// The keys that are locked and do not change.
    pub(crate) read: Vec<Bytes>,
    /// The changes, in the order of their keys.
    pub(crate) edits: Vec<Edit>,
}

wire!(struct Vote { name, home, read, edits });

impl Vote {
    /// Returns the keys that the vote reads or writes.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.read.iter().chain(self.records().map(|edit| &edit.key))
    }

    /// Returns the vote's changes, without the edit that carries their announcement.
    pub(crate) fn records(&self) -> impl Iterator<Item = &Edit> + Clone {
        self.edits.iter().filter(|edit| edit.is_record())
    }

    pub(crate) fn writes(&self, key: &[u8]) -> bool {
        self.edits.binary_search_by(|edit| (*edit.key).cmp(key)).is_ok()
    }
}

fn key(kind: u8, number: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 * PREFIX.len());
    key.extend_from_slice(&PREFIX);
    key.push(kind);
    number.put(&mut key);
    key
}

pub(crate) fn vote_key(place: usize) -> Bytes {
    if place == 0 { SHARED_FIRST_VOTE.clone() } else { key(VOTE, place as u64).into() }
}

pub(crate) fn commit_key(place: usize) -> Bytes {
    key(COMMIT, place as u64).into()
}

pub(crate) fn reply_key(request: RequestId) -> Bytes {
    let mut key = key(REPLY, request.client);
    (request.number % REPLY_COUNT).put(&mut key);
    key.into()
}

/// Returns whether `name` is the key of a reply record.
#[must_use]
pub fn is_reply(name: &[u8]) -> bool {
    matches!(name.strip_prefix(&PREFIX), Some([REPLY, ..]))
}

/// Returns the record of a reply.
pub(crate) fn reply_record(request: RequestId, reply: &[u8], expires_at_ms: u64) -> Edit {
    let value = request.number.to_le_bytes().iter().chain(reply).copied().collect();
    Edit { key: reply_key(request), value: Some(value), expires_at_ms: Some(expires_at_ms) }
}

/// Returns the reply in a record, if the record belongs to request `number`.
pub(crate) fn reply_in(value: &[u8], number: u64) -> Option<&[u8]> {
    value.strip_prefix(&number.to_le_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_format_of_transaction_records_is_stable() {
        assert_eq!(key(VOTE, 0), FIRST_VOTE);
        assert_eq!(commit_key(300)[PREFIX.len()..], *b"c\xac\x02");
        let reply = reply_record(RequestId { client: 5, number: 130 }, b":1", 9);
        assert_eq!(reply.key[PREFIX.len()..], *b"r\x05\x02");
        let value = reply.value.unwrap();
        assert_eq!((reply_in(&value, 130), reply_in(&value, 2)), (Some(&b":1"[..]), None));
        let edit = Edit { key: (*b"k").into(), value: Some((*b"new").into()), expires_at_ms: None };
        let (name, home) = (Name { run: 1, number: 2 }, SlotId::new(3).unwrap());
        let vote = Vote { name, home, read: vec![(*b"r").into()], edits: vec![edit] };
        let bytes = b"\x01\x02\x03\x01\x01r\x01\x01k\x01\x03new\x00";
        assert_eq!((vote.to_bytes(), Vote::from_bytes(bytes)), (bytes.to_vec(), Some(vote)));
        assert!((0..bytes.len()).all(|len| Vote::from_bytes(&bytes[..len]).is_none()));
    }
}
