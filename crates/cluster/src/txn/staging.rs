//! *Staging* writes the pages of new collections before a slot's vote (R63). This file takes those
//! pages out of the slot's changes, and splits them into batches.
//!
//! No head points to these pages until the commit, so they need not be written atomically.
//!
//! Each run draws new collection ids, and for each batch the primary checks the lock of the
//! *owner*, the key whose head will point to the pages. Otherwise a batch of an aborted attempt
//! would never be swept. The sweep skips staged pages while their owner is locked or has an open
//! vote (R54).

use std::collections::BTreeMap;

use record_names::{Cut, PagesId};
use records::budget::Budget;

use super::steps::{CHANGES_LEN_MAX, Edit};
use crate::types::Bytes;

/// Pages that one step writes.
pub(super) struct StagedEdits {
    /// The key whose head will point to the pages.
    pub(super) owner: Bytes,
    pub(super) pages: Vec<Edit>,
}

/// Removes the anchors and pages of new collections from `edits`, and returns them in batches.
pub(super) fn take_batches(
    edits: &mut Vec<Edit>,
    is_stored: impl Fn(PagesId) -> bool,
    budget: &Budget,
) -> Vec<StagedEdits> {
    let mut collections = BTreeMap::<PagesId, StagedEdits>::new();
    for edit in &*edits {
        if let Some(id) = PagesId::in_name(&edit.key)
            && (!is_stored(id) || mutant!("a stored collection staged"))
            && *edit.key == *id.anchor()
            && let Some(owner) = edit.value.clone()
            // Do not stage a *cut*, which names pages that a trim has detached. The sweep would
            // delete those pages even if the attempt aborts (R64).
            && Cut::parse(&owner).is_none()
        {
            collections.insert(id, StagedEdits { owner, pages: Vec::new() });
        }
    }
    let mut lens = BTreeMap::<PagesId, usize>::new();
    for edit in &*edits {
        if let Some(id) = PagesId::in_name(&edit.key) {
            *lens.entry(id).or_default() += edit.byte_len();
        }
    }
    // Each batch costs a sync, so small collections stay in the vote if they fit.
    if edits.iter().map(Edit::byte_len).sum::<usize>() <= CHANGES_LEN_MAX {
        collections.retain(|id, _| lens.get(id).is_some_and(|len| *len > budget.piece_len / 16));
    }
    for edit in std::mem::take(edits) {
        match PagesId::in_name(&edit.key).and_then(|id| collections.get_mut(&id)) {
            Some(collection) => collection.pages.push(edit),
            None => edits.push(edit),
        }
    }
    collections.into_iter().flat_map(|(id, whole)| split(id, whole, budget)).collect()
}

fn split(id: PagesId, whole: StagedEdits, budget: &Budget) -> Vec<StagedEdits> {
    let StagedEdits { owner, mut pages } = whole;
    // The anchor goes first, because the sweep needs it to find the pages of an aborted attempt.
    let anchor = id.anchor();
    pages.sort_by_key(|edit| *edit.key != *anchor);
    if mutant!("pages staged before their anchor") {
        pages.reverse();
    }
    let mut batches = Vec::<StagedEdits>::new();
    let mut len = 0;
    for page in pages {
        len += page.byte_len();
        match batches.last_mut() {
            Some(last) if len <= budget.piece_len => last.pages.push(page),
            _ => {
                len = page.byte_len();
                batches.push(StagedEdits { owner: owner.clone(), pages: vec![page] });
            }
        }
    }
    batches
}
