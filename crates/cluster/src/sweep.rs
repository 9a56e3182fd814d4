//! Deletes the pages of a collection that is gone (R54).
//!
//! `DEL`, expiry and `SET` touch only a collection's head. The slot's primary then runs these updates
//! for its pages, each after the one before is [done](Sweep::is_done):
//!
//! 1. One without pages. When it is done, the head's end is committed, and so are all pages,
//!    staged ones too.
//! 2. One for each batch of pages that a listing finds, which began after step 1.
//! 3. One that also deletes the anchor, when that listing has ended.
//!
//! An id is never used again, so a sweep may stop anywhere, and begin anew at any primary.
//!
//! A large trim leaves a *cut*, which names the subtrees that it has cut off (R64). The primary
//! repeats one update for it, until the cut is gone. That needs no look at the head: a page's
//! number is never used again either.
//!
//! Each batch of tombstones reads the anchor and its owner in the same step. Otherwise a `RENAME`
//! or a voted `PERSIST` could come between, and a live collection would lose its pages.

use record_names::{Cut, PagesId, Subtree};

use crate::event::{Refusal, Reply};
use crate::feed::Announcement;
use crate::types::SlotId;
use crate::update::{Compute, NewState, Records};

/// The reply of an update that found the collection gone, and made its changes.
const DONE: &[u8] = b"done";

/// What an anchor's owner says about the pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// It is their head, until this time in milliseconds since 1970.
    Live {
        /// `u64::MAX` means for ever.
        until_ms: u64,
    },
    /// It is their head, and has expired.
    Expired,
    /// It is something else, or nothing.
    Gone,
}

impl Owner {
    /// Judges the owner's stored value.
    #[must_use]
    pub fn of(id: PagesId, value: Option<&[u8]>, expires_at_ms: Option<u64>, now_ms: u64) -> Self {
        match expires_at_ms.unwrap_or(u64::MAX) {
            _ if value.and_then(PagesId::in_head) != Some(id) => Self::Gone,
            until_ms if until_ms <= now_ms => Self::Expired,
            until_ms => Self::Live { until_ms },
        }
    }
}

/// One update of a sweep. It changes nothing if the collection lives, or is locked or unreadable.
#[derive(Clone, Debug)]
pub struct Sweep {
    /// The collection's pages.
    pub id: PagesId,
    /// The names of those to delete.
    pub pages: Vec<Vec<u8>>,
    /// Whether there are no others, so that the anchor goes too.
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
            // Otherwise a copy with a slower clock has a head without pages.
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

/// Deletes the next pages of a cut, and after the last one the cut itself. It writes only
/// tombstones, so it works on a full disk.
#[derive(Clone, Debug)]
pub struct CutSweep {
    /// The id of the cut's anchor.
    pub id: PagesId,
    /// Most records to delete.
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
                // The page goes after its children, because the next update finds them through it.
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
