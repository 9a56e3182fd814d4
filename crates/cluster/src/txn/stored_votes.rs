//! Finishes committed transactions for tools that read a folder without a server (R69).

use super::codec::Wire as _;
use super::ledger::{Vote, commit_key, vote_key};
use super::steps::{Edit, Name};
use crate::types::{Bytes, SlotId};

/// Returns the changes of a slot's open votes whose commit records are in the same store. `read`
/// returns the value of a key.
///
/// # Errors
/// Returns the errors of `read`.
pub fn committed_edits<E>(
    slot: SlotId,
    read: impl Fn(SlotId, &[u8]) -> Result<Option<Vec<u8>>, E>,
) -> Result<Vec<Edit>, E> {
    let read = &read;
    let places = |slot: SlotId, key_of: fn(usize) -> Bytes| {
        (0..).map_while(move |place| read(slot, &key_of(place)).transpose())
    };
    let mut edits = Vec::new();
    for value in places(slot, vote_key) {
        let Some(mut vote) = Vote::from_bytes(&value?) else { continue };
        for commit in places(vote.home, commit_key) {
            // A commit record begins with the name of its attempt.
            if Name::take(&mut &commit?[..]) == Some(vote.name) {
                edits.extend(vote.edits.drain(..).filter(Edit::is_record));
            }
        }
    }
    Ok(edits)
}
