//! Keeps writes from overtaking one that was refused and will be tried again (R30, R46).
//!
//! A router cannot repeat a command once a later write of its slot may have been executed. So the
//! writes behind a refused write are refused too. The same holds behind an update that is refused
//! permanently, because the router may have to halt those writes (R183).
//!
//! A write that is refused in this way is *diverted*. A router sends a client's writes in *rounds*,
//! and a request number divided by `REPLY_COUNT` names the round. A diverted write stops only the
//! later writes of its own round.

use super::operation::ClientOperation;
use super::wait_queue::DEFER_MAX;
use crate::request_id::RequestId;
use crate::server::server_machine::Server;
use crate::txn::ledger::REPLY_COUNT;
use crate::types::{SlotId, Time};

/// The writes behind a diverted write are refused for this many calls of `forget_old_diversions`,
/// which is called ten times a second. A time limit would not work: on a busy computer the step
/// that runs the diverted script can itself take a second, and the limit would pass while the next
/// write waits for that step.
const DIVERTED_CHECK_COUNT: u8 = 10;

/// A client's write that was sent back to its router.
#[derive(Debug)]
pub(super) struct Diverted {
    number: u64,
    checks_left: u8,
}

impl Server {
    /// Records that a write is refused and will be tried again.
    pub(super) fn divert(&mut self, operation: &ClientOperation) {
        self.divert_request(operation.request());
    }

    /// Records that the write with this request id is refused, and must not be overtaken.
    pub(super) fn divert_request(&mut self, request: Option<RequestId>) {
        if let Some(RequestId { client, number }) = request {
            let diverted = Diverted { number, checks_left: DIVERTED_CHECK_COUNT };
            self.requests.diverted.insert(client, diverted);
        }
    }

    /// Returns whether a write follows a [diverted](Self::divert) one in the same round of its
    /// router.
    pub(super) fn is_behind_diverted(&self, request: Option<RequestId>) -> bool {
        let Some(request) = request else { return false };
        let Some(diverted) = self.requests.diverted.get(&request.client) else { return false };
        let is_same_round = request.number / REPLY_COUNT == diverted.number / REPLY_COUNT;
        is_same_round
            && request.number > diverted.number
            && !mutant!("an update that was sent away overtaken")
    }

    /// Forgets the diverted writes whose rounds are long over.
    pub(crate) fn forget_old_diversions(&mut self) {
        self.requests.diverted.retain(|_, diverted| {
            diverted.checks_left -= 1;
            diverted.checks_left > 0
        });
    }

    /// Records that an update was refused for lack of leases.
    pub(crate) fn note_refused_update(&mut self, slot: SlotId, now: Time) {
        self.requests.updates_refused_at.insert(slot, now);
    }

    /// Returns whether a write must be refused because an update of its slot was just refused for
    /// lack of leases, and the slot still cannot be read. If the write overtook that update, the
    /// router could not try the update again (R30).
    pub(super) fn is_behind_refused_update(&self, slot: SlotId, now: Time) -> bool {
        self.requests.updates_refused_at.get(&slot).is_some_and(|at| now.since(*at) < DEFER_MAX)
            && self.may_read(slot, now).is_err()
    }
}
