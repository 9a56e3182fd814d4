//! Cuts a slot's changes into the parts of its vote (R69, R110).
//!
//! Each part is a separate record. One step writes it, and another step resolves it and unlocks its
//! keys. Pages come first, then anchors and cuts, and heads last. So neither a reader nor the sweep
//! can reach a page that has yet to change. A reader that holds the old head must wait for the last
//! part.
//!
//! A part has about 1,024 changes or 1 MiB, or a 128th of the slot's changes if that is more. It
//! ends with the change that fills it, so two large values never share a message. On a standalone
//! server the home is the slot with the fewest changes, and each wave waits up to 100 ms for a
//! sync, so that other clients' syncs stay short.
//!
//! Votes write the changes twice. So a standalone server commits in one step, without votes, in two
//! cases: its free space (not counting the reserve) is under three times the size of the changes,
//! or a value exceeds 64 MiB.

use record_names::PagesId;
use records::budget::Budget;

use super::steps::{Edit, VotePart};
use crate::types::Bytes;

/// A part holds at least 1/`FRACTION_MIN` of its slot's records or bytes. So a vote's changes take
/// at most about a quarter of the slot's *places* (its numbered keys for votes), and the keys that
/// were only read take at most another quarter.
const FRACTION_MIN: usize = 128;

/// A larger change might not fit into one record with the rest of its part.
pub(super) const EDIT_LEN_MAX: usize = bitcask::Config::VALUE_LEN_CEILING / 2;

/// Votes need this many times their size in free space: changes are written twice, and other
/// clients keep writing.
const SPACE_FACTOR: u64 = 3;

/// The order in which changes are resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PartKind {
    Page,
    Anchor,
    Key,
}

fn kind_of(edit: &Edit) -> PartKind {
    match PagesId::in_name(&edit.key) {
        Some(id) if *edit.key == *id.anchor() => PartKind::Anchor,
        Some(_) => PartKind::Page,
        None => PartKind::Key,
    }
}

/// Returns whether changes of these lengths fit into votes, on a disk with `free_len` free bytes.
pub(super) fn fit(mut lens: impl Iterator<Item = usize> + Clone, free_len: u64) -> bool {
    let total_len = lens.clone().sum::<usize>() as u64;
    total_len.saturating_mul(SPACE_FACTOR) <= free_len && lens.all(|len| len <= EDIT_LEN_MAX)
}

/// Returns the parts in order: first the keys that were only read, then the changes. A slot with
/// neither gets one empty part.
pub(super) fn split(read: Vec<Bytes>, mut edits: Vec<Edit>, budget: &Budget) -> Vec<VotePart> {
    edits.sort_by_cached_key(kind_of);
    let read = cut(read, |key| key.len(), budget).map(|read| VotePart { read, edits: Vec::new() });
    let edits =
        cut(edits, Edit::byte_len, budget).map(|edits| VotePart { read: Vec::new(), edits });
    let mut parts: Vec<VotePart> = read.chain(edits).collect();
    if parts.is_empty() {
        parts.push(VotePart::default());
    }
    parts
}

/// Cuts items into pieces. Each ends with the item that fills it.
fn cut<T>(
    items: Vec<T>,
    len_of: impl Fn(&T) -> usize,
    budget: &Budget,
) -> impl Iterator<Item = Vec<T>> {
    let total_len: usize = items.iter().map(&len_of).sum();
    let full_len = budget.piece_len.max(total_len.div_ceil(FRACTION_MIN));
    let full_count = budget.piece_count.max(items.len().div_ceil(FRACTION_MIN));
    let mut items = items.into_iter();
    std::iter::from_fn(move || {
        let mut piece = Vec::new();
        let mut len = 0;
        while len < full_len
            && piece.len() < full_count
            && let Some(item) = items.next()
        {
            len += len_of(&item);
            piece.push(item);
        }
        if piece.is_empty() { None } else { Some(piece) }
    })
}

/// Returns a sort key that restores the order of stored parts, because the numbers of their places
/// do not preserve that order.
pub(crate) fn rank(part: &[Edit]) -> impl Ord + use<> {
    let kinds = part.iter().filter(|edit| edit.is_record()).map(kind_of);
    (kinds.clone().min(), kinds.max())
}
