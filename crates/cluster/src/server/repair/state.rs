//! Drives repairs and comparisons: keeps their state, and dispatches ticks and messages to them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::compare::Comparisons;
use super::fetch::SlotRepair;
use super::read_through::ReadThrough;
use crate::message::{Message, RepairMessage};
use crate::server::server_machine::{Context, Server};
use crate::types::{Epoch, ServerId, SlotId};

/// The timeout of a request for a record or a listing.
pub(super) const ANSWER_MAX: Duration = Duration::from_secs(1);

/// The repairs and comparisons of one server.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The slots with records that cannot be read.
    pub(super) damaged: BTreeMap<SlotId, SlotRepair>,
    pub(super) comparisons: Comparisons,
    pub(super) read_throughs: BTreeMap<SlotId, ReadThrough>,
}

impl Server {
    /// Sends the requests that are due, and handles those that have timed out.
    pub(crate) fn continue_repairs(&mut self, cx: &mut Context<'_>) {
        if !self.disk.has_failed() {
            self.fetch_damaged(cx);
            self.continue_comparisons(cx);
            self.forget_old_read_throughs(cx.now);
        }
    }

    /// Handles a repair message about a slot. `epoch` is the slot's epoch as the sender knows it.
    pub(crate) fn handle_repair_message(
        &mut self,
        from: ServerId,
        slot: SlotId,
        epoch: Epoch,
        message: RepairMessage,
        cx: &mut Context<'_>,
    ) {
        let Some(local) = self.local_slot(slot) else { return };
        let is_current = local.epoch() == epoch;
        match message {
            // A key and lsn identify the same record in every epoch, so the epoch is not checked.
            RepairMessage::Fetch(name) => self.answer_fetch(from, slot, epoch, name, cx),
            RepairMessage::Fetched { name, records } => {
                self.take_fetched(from, slot, &name, &records, cx);
            }
            RepairMessage::List(request) => {
                let listing = if is_current { self.listing(from, slot, request, cx) } else { None };
                let answer = listing.map_or(RepairMessage::Unlisted, RepairMessage::Listing);
                self.send_repair_message(from, slot, answer, cx);
            }
            RepairMessage::Listing(listing) => {
                self.take_listing(from, slot, is_current.then_some(listing), cx);
            }
            RepairMessage::Unlisted => self.take_listing(from, slot, None, cx),
            // A later epoch is accepted too, because a replica accepts its primary's records before
            // it knows of their epoch.
            RepairMessage::Committed(lsn) if epoch >= local.epoch() => {
                self.note_committed(from, slot, lsn, cx.storage);
            }
            RepairMessage::Committed(_) => {}
        }
    }

    /// Sends a message on the session that this server has opened. Returns whether the session is
    /// open.
    pub(super) fn send_repair_message(
        &mut self,
        to: ServerId,
        slot: SlotId,
        message: RepairMessage,
        cx: &mut Context<'_>,
    ) -> bool {
        let epoch = self.map.slot(slot).epoch;
        self.send(to, Message::Slot { slot, epoch, body: message.into() }, cx)
    }

    /// Returns a slot's members other than this server.
    pub(crate) fn other_members(&self, slot: SlotId) -> impl Iterator<Item = ServerId> {
        let me = self.me();
        self.map.slot(slot).members().filter(move |id| *id != me)
    }
}
