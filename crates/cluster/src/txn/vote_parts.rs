//! Cuts a slot's changes into the parts of its vote, on a standalone server (R69).
//!
//! Each part is a record of its own. It is cast in one step and resolved in another, which frees
//! its keys. Pages come first, then anchors and cuts, and heads last. So neither a reader nor the
//! sweep finds a way to a page that is still to change.

use budget::Budget;
use names::PagesId;

use super::steps::Edit;

/// A part has at least this fraction of its slot's records or bytes. So a vote takes about a
/// quarter of the slot's places at most.
const FRACTION_MIN: usize = 128;

/// A larger change might not fit into one record with the rest of its part.
const EDIT_LEN_MAX: usize = bitcask::Config::VALUE_LEN_CEILING / 2;

/// Changes are written twice, and other clients go on writing meanwhile.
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

/// Returns whether changes of these lengths fit into votes, on a disk with so many free bytes.
pub(super) fn fit(mut lens: impl Iterator<Item = usize> + Clone, free_len: u64) -> bool {
    let total_len = lens.clone().sum::<usize>() as u64;
    total_len.saturating_mul(SPACE_FACTOR) <= free_len && lens.all(|len| len <= EDIT_LEN_MAX)
}

/// Returns the parts in their order. A slot without changes has an empty one.
pub(super) fn split(mut edits: Vec<Edit>, budget: &Budget) -> Vec<Vec<Edit>> {
    let total_len: usize = edits.iter().map(Edit::byte_len).sum();
    let full_len = budget.piece_len.max(total_len.div_ceil(FRACTION_MIN));
    let full_count = budget.piece_count.max(edits.len().div_ceil(FRACTION_MIN));
    edits.sort_by_cached_key(kind_of);
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut len = 0;
    for edit in edits {
        if len >= full_len || part.len() >= full_count {
            parts.push(std::mem::take(&mut part));
            len = 0;
        }
        len += edit.byte_len();
        part.push(edit);
    }
    parts.push(part);
    parts
}

/// Returns what sorts stored parts back into that order. Their places do not tell it.
pub(crate) fn rank(part: &[Edit]) -> impl Ord + use<> {
    let kinds = part.iter().filter(|edit| edit.is_record()).map(kind_of);
    (kinds.clone().min(), kinds.max())
}
