//! The *sweep*, which deletes the pages of a collection that no longer exists (R54).
//!
//! A collection has a *head* under its key, *pages* with its elements, and an *anchor*, a record
//! that names the key which owns the pages. `DEL`, expiry and `SET` touch only the head. The slot's
//! primary then runs these updates for the pages, each after the previous one is
//! [done](Sweep::is_done):
//!
//! 1. An update without pages. When it is done, the removal of the head is committed, and so are
//!    all pages, including staged ones.
//! 2. An update for each batch of pages that a listing finds. That listing must begin after step 1.
//! 3. An update that also deletes the anchor, when the listing has ended.
//!
//! An id of pages is never reused, so a sweep may stop anywhere, and start again at any primary.
//!
//! A large trim leaves a *cut*, a record that names the subtrees which the trim has detached (R64).
//! The primary repeats one update for the cut until the cut is gone. That update need not read the
//! head, because a page's number is never reused either.
//!
//! Each batch of tombstones reads the anchor and its owner in the same step. Otherwise a `RENAME`
//! or a voted `PERSIST` could come in between, and a live collection would lose its pages.

use record_names::{Cut, PagesId, Subtree};

use crate::event::{Refusal, Reply};
use crate::feed::Announcement;
use crate::types::SlotId;
use crate::update::{Compute, NewState, Records};

/// The reply of an update that found the collection gone, and made its changes.
const DONE: &[u8] = b"done";

/// Whether the key that an anchor names still owns the pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The key's value is the head of the pages, until this time in milliseconds since 1970.
    Live {
        /// `u64::MAX` means for ever.
        until_ms: u64,
    },
    /// The key's value is the head of the pages, but has expired.
    Expired,
    /// The key has another value, or none.
    Gone,
}

impl Owner {
    /// Classifies the owner's stored value.
    #[must_use]
    pub fn of(id: PagesId, value: Option<&[u8]>, expires_at_ms: Option<u64>, now_ms: u64) -> Self {
        match expires_at_ms.unwrap_or(u64::MAX) {
            _ if value.and_then(PagesId::in_head) != Some(id) => Self::Gone,
            until_ms if until_ms <= now_ms => Self::Expired,
            until_ms => Self::Live { until_ms },
        }
    }
}

/// One update of a sweep. It changes nothing if the collection is live, locked or unreadable.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The id of the collection's pages.
    pub id: PagesId,
    /// The names of the pages to delete.
    pub pages: Vec<Vec<u8>>,
    /// Whether these are the last pages, so that the anchor is deleted too.
    pub is_last: bool,
    /// The time, in milliseconds since 1970.
    pub now_ms: u64,
}

impl Sweep {
    /// Returns whether the update that got this reply is done.
    #[must_use]
    pub fn is_done(reply: &Reply) -> bool {
        matches!(reply, Reply::Updated { reply, .. } if **reply == *DONE)
    }

    /// Deletes the pages if they are garbage, and returns whether they are.
    fn delete(&self, slot: SlotId, records: &mut dyn Records) -> Result<bool, Refusal> {
        let anchor = self.id.anchor();
        let Some(name) = records.peek(slot, &anchor)?.and_then(|anchor| anchor.value) else {
            return Ok(false);
        };
        if Cut::parse(&name).is_some() && !mutant!("a cut swept like a collection") {
            return Ok(false);
        }
        let head = records.peek(slot, &name)?;
        let (value, expires_at_ms) = head.map_or((None, None), |it| (it.value, it.expires_at_ms));
        match Owner::of(self.id, value.as_deref(), expires_at_ms, self.now_ms) {
            Owner::Live { .. } => return Ok(false),
            Owner::Expired if mutant!("a sweep leaves an expired head") => {}
            // Delete the expired head too. Otherwise a copy with a slower clock would have a head
            // without pages.
            Owner::Expired => {
                records.write(slot, &name, NewState::Absent);
                records.announce(slot, Announcement::of_expiry(self.now_ms));
            }
            Owner::Gone => {}
        }
        let is_last =
            self.is_last || !self.pages.is_empty() && mutant!("an anchor swept before its pages");
        for name in self.pages.iter().chain(is_last.then_some(&anchor)) {
            records.write(slot, name, NewState::Absent);
        }
        Ok(true)
    }
}

impl Compute for Sweep {
    fn byte_len(&self) -> usize {
        self.pages.iter().map(Vec::len).sum()
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        if self.delete(slot, records) == Ok(true) { DONE.to_vec() } else { Vec::new() }
    }
}

/// Deletes the next pages of a cut, and after the last page the cut itself. It writes only
/// tombstones, so it works on a full disk.
#[derive(Clone, Debug)]
pub struct CutSweep {
    /// The id of the cut's anchor.
    pub id: PagesId,
    /// The maximum number of records to delete.
    pub count_max: usize,
}

impl CutSweep {
    /// Returns how many records the update with this reply has deleted.
    #[must_use]
    pub fn deleted_count(reply: &Reply) -> usize {
        let Reply::Updated { reply, .. } = reply else { return 0 };
        reply.first_chunk().map_or(0, |count| usize::from_be_bytes(*count))
    }

    /// Returns the names of the records to delete.
    fn find(&self, slot: SlotId, records: &mut dyn Records) -> Result<Vec<Vec<u8>>, Refusal> {
        let anchor = self.id.anchor();
        let value = records.peek(slot, &anchor)?.and_then(|anchor| anchor.value);
        let mut found = Vec::new();
        let Some(Cut { id, subtrees: mut stack }) = value.as_deref().and_then(Cut::parse) else {
            return Ok(found);
        };
        while found.len() < self.count_max {
            let Some(subtree) = stack.pop() else {
                found.push(anchor);
                break;
            };
            let name = id.page(subtree.page);
            if subtree.level == 0 {
                if records.newest(slot, &name, 0)?.is_some_and(|entry| entry.is_live) {
                    found.push(name);
                }
            } else if let Some(page) = records.peek(slot, &name)?.and_then(|page| page.value) {
                // Delete a page after its children, because the next update finds the children
                // through it.
                if mutant!("a page swept before its children") {
                    found.push(name);
                } else {
                    stack.push(Subtree { level: 0, ..subtree });
                }
                stack.extend(subtree.children(&page).ok_or(Refusal::Broken)?);
            }
        }
        Ok(found)
    }
}

impl Compute for CutSweep {
    fn byte_len(&self) -> usize {
        size_of::<Self>()
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let names = self.find(slot, records).unwrap_or_default();
        for name in &names {
            records.write(slot, name, NewState::Absent);
        }
        names.len().to_be_bytes().to_vec()
    }
}
