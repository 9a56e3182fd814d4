//! Spares clients a refusal when their slot cannot be read for only a moment. This file decides
//! which reads wait instead.
//!
//! ```text
//!  a read arrives ─▶ may it be served now? ─yes─▶ read the value, then check again
//!                      │ no                ▲
//!                      ▼                   │ a lease renewal, a message about the slot, a map, a tick
//!           will it probably be soon? ─yes─▶ wait
//!                      │ no, or 150 ms have passed
//!                      ▼
//!                   refuse: another member can answer
//! ```
//!
//! When a slot's members change, its old leases are no longer valid, and a server that was paused
//! has none. Lease renewals bring new leases within milliseconds. A read that has waited is checked
//! against the leases at the time when it is served, like any other read (R13).
//!
//! | the slot cannot be read because | does the read wait? |
//! |---|---|
//! | it is being handed over, or its new primary reconciles (R23, R18) | yes |
//! | a peer's lease is missing, and the peer was heard within `--silence-ms` | yes |
//! | a peer's lease is missing, and the peer has been silent for longer | no: it is probably dead |
//! | this is a replica, and the key has a record that is not committed yet (R14) | no: the primary can answer at once |
//! | this server has asked to drop its damaged copy, or its disk has failed | no |
//!
//! A waiting read blocks its whole connection. So after a slot's reads have waited in vain for
//! [`DEFER_MAX`], they are refused at once, until no client has read the slot for that long.

use super::credit::QueueAt;
use super::credit_queue::Waiting;
use super::operation::ClientOperation;
use super::wait_queue::DEFER_MAX;
use crate::event::Reply;
use crate::server::replication::{Phase, Primary, RoleState};
use crate::server::server_machine::{Context, Server};
use crate::types::{Bytes, ServerId, SlotId, Time};

impl Server {
    /// Returns whether the slot cannot be read now, but soon will be readable, here or elsewhere.
    pub(super) fn must_read_wait(&mut self, slot: SlotId, key: &Bytes, now: Time) -> bool {
        if self.may_read(slot, now).is_ok() {
            self.requests.unserved.remove(slot);
            return false;
        }
        self.expects_reads(slot, key, now) && self.requests.unserved.note(slot, now) < DEFER_MAX
    }

    /// Returns whether the slot can probably be read within milliseconds.
    fn expects_reads(&self, slot: SlotId, key: &Bytes, now: Time) -> bool {
        let Some(local) = self.local_slot(slot) else { return false };
        if self.disk.has_failed() || self.membership.is_resigning(slot) {
            return false;
        }
        match local.role() {
            // A server that has just started gets its incarnation within milliseconds.
            RoleState::None => {
                !self.membership.is_registered() && self.map.slot(slot).is_member(self.me())
            }
            RoleState::Primary(primary) => match primary.phase() {
                Phase::HandingOver { since, .. } => now.since(since) < DEFER_MAX,
                Phase::Reconciling => now.since(local.listed_at()) < DEFER_MAX,
                Phase::Serving => self.expects_leases(slot, primary, now),
            },
            RoleState::Secondary(role) => {
                let may_have = !role.is_learner && !role.has_stopped_reads;
                let is_heard = || self.is_heard(role.primary, local.listed_at(), now);
                may_have && !local.pending.is_dirty(key) && is_heard()
            }
        }
    }

    /// Returns whether every peer whose lease is missing was heard lately.
    fn expects_leases(&self, slot: SlotId, primary: &Primary, now: Time) -> bool {
        let joiner = primary.moves.joiner();
        let counts = |id: &ServerId, is_learner: bool| !is_learner || joiner == Some(*id);
        let mut counted =
            primary.secondaries.iter().filter(|(id, secondary)| counts(id, secondary.is_learner()));
        counted.all(|(id, secondary)| {
            self.has_lease(slot, *id, now) || self.is_heard(*id, secondary.listed_at(), now)
        })
    }

    /// Begins a read that has waited, like one that has just arrived.
    pub(super) fn start_delayed_read(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        cx: &mut Context<'_>,
    ) {
        if mutant!("a read that waited served without a look at the leases") {
            let record = cx.storage.read(slot, &operation.key);
            let value = record.and_then(|record| Some((record.value?, record.lsn)));
            return cx.reply(operation.op, Reply::Value(value));
        }
        self.admit(Waiting::new(slot, operation, cx.now), QueueAt::Back, cx);
    }
}
