//! Reads a primary's whole copy before a learner drops its old one (R80).
//!
//! The primary may have a damaged record that nobody has read yet, and the learner may have the
//! last readable copy of it. Reading everything finds the damage, so that the record is fetched
//! while the learner still has it.

use std::time::Duration;

use crate::event::{Action, PageTicket};
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Page;
use crate::types::{Lsn, SlotId, Time};

/// How many bytes of records are read at once.
const PAGE_LEN: usize = 1 << 20;

/// How long a finished read stays valid. This is ample, because the primary usually asks the
/// learner again within a tenth of a second.
const VALID_FOR: Duration = Duration::from_secs(10);

/// How far a slot has been read.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadThrough {
    /// The records up to `end` are being read. A learner's old copy has no later records.
    Reading {
        end: Lsn,
    },
    Done {
        at: Time,
    },
}

impl Server {
    /// Returns whether a learner may drop its old copy of a slot. If not, this primary is still
    /// reading or repairing its own copy, and the learner must be asked again later.
    pub(crate) fn may_drop_old_copy(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        if mutant!("an old copy dropped unread") {
            return true;
        }
        match self.repairs.read_throughs.get(&slot) {
            Some(ReadThrough::Done { .. }) => !self.awaits_repair(slot, cx.storage),
            Some(ReadThrough::Reading { .. }) => false,
            None => {
                let end = cx.storage.commit_point(slot);
                self.repairs.read_throughs.insert(slot, ReadThrough::Reading { end });
                self.read_page_above(slot, Lsn(0), cx);
                false
            }
        }
    }

    fn read_page_above(&self, slot: SlotId, above: Lsn, cx: &mut Context<'_>) {
        let ticket = PageTicket { slot, peer: self.me(), transfer: 0, above, len_max: PAGE_LEN };
        cx.actions.push(Action::ReadPage(ticket));
    }

    /// Continues after the host has read a page. As a side effect of that read, the storage has
    /// listed the page's damaged records for repair.
    pub(crate) fn continue_read_through(
        &mut self,
        slot: SlotId,
        page: &Page,
        cx: &mut Context<'_>,
    ) {
        let Some(ReadThrough::Reading { end }) = self.repairs.read_throughs.get(&slot).copied()
        else {
            return;
        };
        match page.next.filter(|next| *next < end) {
            Some(above) => self.read_page_above(slot, above, cx),
            None => {
                self.repairs.read_throughs.insert(slot, ReadThrough::Done { at: cx.now });
                self.request_reports(slot, cx);
            }
        }
    }

    pub(super) fn forget_old_read_throughs(&mut self, now: Time) {
        self.repairs.read_throughs.retain(|_, state| match state {
            ReadThrough::Reading { .. } => true,
            ReadThrough::Done { at } => now.since(*at) < VALID_FOR,
        });
    }
}
