//! Keeps writes from overtaking one that was refused and will be tried again (R30, R46).
//!
//! A router cannot repeat a command once a later write of its key may have been executed. So the
//! writes behind a refused one are refused too.

use std::time::Duration;

use super::operation::Operation;
use super::wait_queue::DEFER_MAX;
use crate::request_id::RequestId;
use crate::server::server_machine::Server;
use crate::txn::ledger::REPLY_COUNT;
use crate::types::{SlotId, Time};

/// How long the updates that were sent behind a diverted one are refused.
const DIVERTED_FOR: Duration = Duration::from_secs(1);

/// A client's write that was sent back to its router.
#[derive(Debug)]
pub(super) struct Diverted {
    number: u64,
    until: Time,
}

impl Server {
    /// Records that a write is refused and will be tried again.
    pub(super) fn divert(&mut self, asked: &Operation, now: Time) {
        if let Some(RequestId { client, number }) = asked.request() {
            self.requests.diverted.insert(client, Diverted { number, until: now + DIVERTED_FOR });
        }
    }

    /// Returns whether a write follows a [diverted](Self::divert) one in the same round of its
    /// router.
    pub(super) fn is_behind_diverted(&self, asked: &Operation) -> bool {
        let Some(request) = asked.request() else { return false };
        let Some(diverted) = self.requests.diverted.get(&request.client) else { return false };
        let is_same_round = request.number / REPLY_COUNT == diverted.number / REPLY_COUNT;
        is_same_round
            && request.number > diverted.number
            && !mutant!("an update that was sent away overtaken")
    }

    /// Forgets the diverted writes whose rounds are long over.
    pub(crate) fn forget_old_diversions(&mut self, now: Time) {
        self.requests.diverted.retain(|_, diverted| now < diverted.until);
    }

    /// Returns whether a write must be refused because an update before it was, for lack of leases.
    /// If it overtook that update, the update could not be tried again (R30).
    pub(super) fn is_behind_refused_update(&self, slot: SlotId, now: Time) -> bool {
        self.requests.updates_refused_at.get(&slot).is_some_and(|at| now.since(*at) < DEFER_MAX)
            && self.may_read(slot, now).is_err()
    }
}
