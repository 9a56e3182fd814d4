//! Writes the pages of a large new collection before its transaction commits (R63).
//!
//! The lock of their owner keeps the sweep away. Once that is lost it is never granted to the
//! attempt again, so no page follows the sweep's listing.

use super::steps::{Done, reply_without_record};
use crate::event::Refusal;
use crate::server::replication::Proposal;
use crate::server::requests::ChangeSize;
use crate::server::server_machine::{Context, Server};
use crate::txn::steps::{Answer, Edit, Name};
use crate::types::SlotId;
use crate::update::Purpose;

impl Server {
    /// Appends pages, if the attempt still has the lock of their owner.
    pub(super) fn stage(
        &mut self,
        slot: SlotId,
        name: Name,
        owner: &[u8],
        pages: Vec<Edit>,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        self.may_write(slot)?;
        let holder = self.transactions.tables.get(&slot).and_then(|table| table.unvoted(name));
        let has_lock = holder.is_some_and(|holder| holder.keys.contains_key(owner))
            || mutant!("pages staged without a lock");
        let are_pages = !pages.is_empty() && pages.iter().all(|page| names::is_page(&page.key));
        if !has_lock || !are_pages {
            return Ok(Done::Now(reply_without_record(Answer::No)));
        }
        let sizes = pages.iter().map(|page| ChangeSize::of(slot, page));
        if self.claim_space(slot, sizes, 0, purpose, cx.storage).is_err() {
            // A drain is not tried again: each try of a result that is too large would use the
            // share up (R65).
            let is_drain = purpose == Purpose::Drain;
            return Err(if is_drain { Refusal::Full } else { self.refusal_of_growth() });
        }
        let proposals = pages.into_iter().map(Proposal::from).collect();
        self.write_step(slot, proposals, cx).map(Done::Written)
    }
}
