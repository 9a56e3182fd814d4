//! Writes the pages of a large new collection before its transaction commits (R63).
//!
//! The pages are unreachable until the commit writes the collection's head. The sweep, which
//! deletes pages that have no head, skips them while the collection's key is locked (R54).
//!
//! So every batch checks that the attempt still holds that lock. A lost lock is never granted to
//! the same attempt again. Without the check, a batch could arrive after the sweep has listed the
//! pages, and would never be deleted.

use super::steps::{Outcome, reply_without_record};
use crate::event::Refusal;
use crate::server::replication::Proposal;
use crate::server::requests::ChangeSize;
use crate::server::server_machine::{Context, Server};
use crate::txn::steps::{Answer, Edit, Name};
use crate::types::SlotId;
use crate::update::Purpose;

impl Server {
    /// Appends one batch of pages for the collection at `collection_key`.
    ///
    /// Answers `No` if the attempt has lost that key's lock or has voted, or if the batch is empty
    /// or contains a record that is not a page.
    pub(super) fn stage(
        &mut self,
        slot: SlotId,
        attempt: Name,
        collection_key: &[u8],
        pages: Vec<Edit>,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        self.may_write(slot)?;
        let holder = self.transactions.tables.get(&slot).and_then(|table| table.unvoted(attempt));
        let has_lock = holder.is_some_and(|holder| holder.keys.contains_key(collection_key))
            || mutant!("pages staged without a lock");
        let are_pages =
            !pages.is_empty() && pages.iter().all(|page| record_names::is_page(&page.key));
        if !has_lock || !are_pages {
            return Ok(Outcome::Immediate(reply_without_record(Answer::No)));
        }
        let sizes = pages.iter().map(|page| ChangeSize::of(slot, page));
        if self.claim_space(slot, sizes, 0, purpose, cx.storage).is_err() {
            // A drain (a pop, for example) may use part of a full disk's reserve, and is normally
            // retried if it does not fit (R65). Here it fails permanently, because each retry would
            // stage the pages again under new ids, and use up that space.
            let is_drain = purpose == Purpose::Drain;
            return Err(if is_drain { Refusal::Full } else { self.refusal_of_growth() });
        }
        let proposals = pages.into_iter().map(Proposal::from).collect();
        self.write_step(slot, proposals, cx).map(Outcome::Written)
    }
}
