//! Lets writes wait until all their followers have room for them (R26).
//!
//! ```text
//! a write ─▶ credit at all followers, and no waiting write that it must follow? ─yes─▶ append, send
//!               │ no                        ▲
//!               ▼                           │ an acknowledgement, a closed session, a tick
//!             wait, in order of arrival ────┴─ after WAIT_MAX: refuse. Nothing was done
//! ```
//!
//! A write is charged its real length when it is sent (`window`). Small writes have credit of their
//! own and pass large ones, except those of the same key or client.
//!
//! Scripts and transactions also wait here for their turn: a step runs one of them at most, and only a
//! step that the host makes for clients. And operations wait here for keys that are locked (`locks`).

use std::time::Duration;

use crate::event::{Action, Ask, Refusal, Reply};
use crate::rules::flow_control;
use crate::server::replication::follower_progress::{Follower, Stage};
use crate::server::replication::window::{Credit, is_small};
use crate::server::requests::credit_queue::Waiting;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{ServerId, SlotId};

/// How long a write may wait. It is longer than a stalled follower remains a member.
pub(in crate::server) const WAIT_MAX: Duration = Duration::from_secs(5);

/// The most writes that a step checks and leaves waiting.
const PASSED_COUNT_MAX: usize = 256;

impl Server {
    /// Begins an operation, or lets a write wait for credit. It waits before all others if it `has_waited` here once.
    pub(in crate::server) fn admit(
        &mut self,
        write: Waiting,
        has_waited: bool,
        cx: &mut Context<'_>,
    ) {
        let index = if has_waited || write.is_step() { 0 } else { self.credit_queue.count() };
        let may_begin = !write.is_write() || self.may_begin(&write, index, cx);
        if may_begin && self.take_turn(write.is_script, cx) {
            self.begin(write, index, cx);
        } else if let Err(op) = self.credit_queue.insert(index, write) {
            Self::reply(op, Reply::Refused(Refusal::Busy), cx);
        }
    }

    /// Begins an operation. If it meets a locked key, it waits at `index`. Returns whether it does.
    fn begin(&mut self, write: Waiting, index: usize, cx: &mut Context<'_>) -> bool {
        let Waiting { slot, asked, since, sender, is_script, awaited } = write;
        let role_number = awaited.and_then(|awaited| awaited.upto).map(|(number, _)| number);
        let has_seen_votes = role_number == self.replica(slot).map(|replica| replica.role_number);
        // Only the direct path can change keys of several slots.
        self.is_admitted = self.config.is_standalone;
        match self.is_admitted.then(|| self.execute_alone(slot, &asked, cx)).flatten() {
            Some(reply) => Self::reply(asked.op, reply, cx),
            None if !has_seen_votes
                && asked.ask == Ask::Get
                && self.holds_get(slot, asked.op, &asked.key) => {}
            None => self.start_operation(slot, asked, cx),
        }
        self.is_admitted = false;
        let Some((asked, awaited)) = self.blocked.take() else { return false };
        if self.is_hopeless(&awaited, cx.now) {
            self.divert(&asked, cx.now);
            Self::reply(asked.op, Reply::Refused(Refusal::Locked), cx);
            return false;
        }
        let write = Waiting { slot, asked, since, sender, is_script, awaited: Some(awaited) };
        let inserted = self.credit_queue.insert(index, write);
        inserted.map_err(|op| Self::reply(op, Reply::Refused(Refusal::Busy), cx)).is_ok()
    }

    /// Begins the waiting writes that have credit now, and refuses those that have waited too long.
    pub(in crate::server) fn admit_waiting(&mut self, cx: &mut Context<'_>) {
        if self.credit_queue.count() == 0 {
            return;
        }
        // Otherwise writes would take all credit, and no copy would ever be finished.
        self.request_pages(cx);
        let mut index = 0;
        while let Some(write) = self.credit_queue.get(index).filter(|_| index < PASSED_COUNT_MAX) {
            // An earlier write of the slot may be waiting for leases.
            let is_next = !self.deferred.unleased.contains(&write.slot);
            let (is_script, is_late) = (write.is_script, cx.now.since(write.since) >= WAIT_MAX);
            let awaits_turn = is_script && self.wants_turn && !self.has_turn;
            let may_begin =
                is_next && !awaits_turn && (!write.is_write() || self.may_begin(write, index, cx));
            let is_free = write.awaited.clone().map_or(Ok(true), |it| self.is_free(&it, cx.now));
            let may_begin = may_begin && is_free == Ok(true) && self.take_turn(is_script, cx);
            if !may_begin && !is_late && is_free.is_ok() {
                index += 1;
                continue;
            }
            let refusal = if is_free == Ok(true) { Refusal::Busy } else { Refusal::Locked };
            match self.credit_queue.remove(index) {
                Some(write) if may_begin => index += usize::from(self.begin(write, index, cx)),
                Some(write) => {
                    if refusal == Refusal::Locked {
                        self.divert(&write.asked, cx.now);
                    }
                    Self::reply(write.asked.op, Reply::Refused(refusal), cx);
                }
                None => return,
            }
        }
    }

    /// Returns whether a write may begin, although `before_count` earlier writes wait.
    fn may_begin(&self, write: &Waiting, before_count: usize, cx: &Context<'_>) -> bool {
        let has_credit = match self.credit(write.slot) {
            Credit::Any => true,
            Credit::Small if self.is_small_write(write, cx) => true,
            // One that will be refused need not wait for that.
            Credit::Small | Credit::None => self.may_write(write.slot).is_err(),
        };
        // A standalone server's writes have no client id, and its scripts may use any slots.
        let is_behind = self.config.is_standalone
            && self.credit_queue.has_same_sender(write, before_count)
            || self.credit_queue.precedes(write, before_count);
        flow_control::may_begin(has_credit)
            && !flow_control::must_stay_behind(is_behind && !write.is_step())
    }

    /// Returns whether this step has time for a write. If not, it asks the host for another step.
    fn take_turn(&mut self, is_script: bool, cx: &mut Context<'_>) -> bool {
        if !is_script || flow_control::may_run_script(std::mem::take(&mut self.has_turn)) {
            return true;
        }
        if !std::mem::replace(&mut self.wants_turn, true) {
            cx.actions.push(Action::WantTurn);
        }
        false
    }

    /// Returns whether a write will be small. An update may write the key's whole value again.
    fn is_small_write(&self, Waiting { slot, asked, .. }: &Waiting, cx: &Context<'_>) -> bool {
        let is_update = matches!(asked.ask, Ask::Update { .. });
        let stored_len = if is_update { self.stored_len(*slot, &asked.key, cx.storage) } else { 0 };
        is_small(asked.byte_len() + stored_len, self.config.window_len_min)
    }

    /// Returns the bytes of a key's newest record, which may be pending.
    pub(in crate::server) fn stored_len(
        &self,
        slot: SlotId,
        key: &[u8],
        storage: &dyn Storage,
    ) -> usize {
        let pending = self.replica(slot).and_then(|it| it.pending.newest(key));
        pending.map_or_else(|| storage.record_len(slot, key), |it| it.info.record_len)
    }

    /// Returns the least credit among the followers of a slot.
    fn credit(&self, slot: SlotId) -> Credit {
        let followers = self.primary(slot).into_iter().flat_map(|it| it.followers.iter());
        let credits = followers.map(|(id, follower)| self.credit_of_follower(*id, follower));
        credits.min().unwrap_or(Credit::Any)
    }

    fn credit_of_follower(&self, id: ServerId, follower: &Follower) -> Credit {
        let peer = self.peers.get(&id);
        let is_well = peer.is_some_and(|peer| peer.health.is_well && !peer.health.is_lagging);
        if !flow_control::waits_for(follower.counts(), is_well) {
            return Credit::Any;
        }
        let credit = peer.map_or(Credit::Any, |peer| peer.credit(&self.config));
        // One that is not live yet will be sent all pending records in one piece.
        let is_expected = follower.counts() || !matches!(follower.stage, Stage::Away);
        if is_expected && !follower.is_live() { credit.min(Credit::Small) } else { credit }
    }

    /// Says which connection has sent the operations of the next steps. On a standalone server they then
    /// pass those of other connections that wait for a lock. Without this, they pass none.
    pub fn set_sender(&mut self, sender: u64) {
        self.credit_queue.sender = Some(sender);
    }

    /// Returns how many writes wait for credit.
    #[must_use]
    pub fn throttled_count(&self) -> usize {
        self.credit_queue.count()
    }
}
