//! Registers this server with the ECS, and sends the server's requests to the coordinator. The
//! server must learn the outcome of each request, even if a connection breaks or an answer is lost
//! (R9, R15).
//!
//! Requests are numbered, and the coordinator handles each server's requests in rising order only.
//! So an answer settles the request with its number **and all earlier ones**: their changes were
//! made, or never will be. The server learns which changes were made from the map that comes with
//! the answer, after applying it. If an earlier answer arrives late, it is ignored.
//!
//! Normally only one request is in flight, so that moves of many slots share requests, decisions
//! and maps. Urgent changes are sent at once: removals, hand-overs, the replacement of a primary,
//! and requests about this server's own copies.
//!
//! If the connection breaks during a request, its outcome is unknown. After reconnecting, the
//! server sends an empty request with a higher number to settle it. If nothing arrives for
//! [`DEAF_MAX`], the server opens another connection. TCP alone would notice a lost connection only
//! after a quarter of an hour.

use std::collections::BTreeSet;
use std::time::Duration;

use super::state::SentRequest;
use super::wait_report::ReportedWaits;
use crate::event::{Action, StopReason};
use crate::map::level::Level;
use crate::message::{Change, FromEcs, ToEcs};
use crate::rules::keep_alives::keep_alive_every;
use crate::rules::old_messages;
use crate::server::server_machine::{Context, Server};
use crate::types::{Incarnation, ServerId, Time};

/// How long to wait before `Leave`, `Stop` or `Fail` is requested again.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How long an answer may take before another request is sent to learn the outcome. That request
/// may be empty.
const ANSWER_MAX: Duration = Duration::from_millis(500);
/// How long a connection may stay silent after a message was sent on it. A busy disk delays the ECS
/// for less than this.
const DEAF_MAX: Duration = Duration::from_millis(1500);

impl Server {
    /// Registers on a new connection or, if already registered, finds out the outcome of earlier
    /// requests.
    pub(crate) fn handle_ecs_connected(&mut self, cx: &mut Context<'_>) {
        self.membership.ecs.is_connected = true;
        self.membership.ecs.loads.forget();
        self.membership.ecs.waits = ReportedWaits::default();
        self.membership.ecs.key_count_version = None;
        if !self.membership.is_registered() {
            return self.register(cx);
        }
        if self.is_stopping() {
            // The ECS's previous leader may have lost the `Stop` request. A stop waits only
            // briefly, so the request is repeated without the usual delay.
            self.membership.own_request = None;
        }
        // The answer also settles all requests of earlier connections (R9).
        self.send_request(Vec::new(), cx);
        self.report_unanimous_suspects(cx);
    }

    pub(crate) fn handle_ecs_closed(&mut self) {
        self.membership.ecs.note_closed();
    }

    /// Records which servers every peer suspects, and reports them to the ECS, which uses this to
    /// judge accusations (R15).
    pub(crate) fn note_unanimous_suspects(
        &mut self,
        servers: BTreeSet<ServerId>,
        cx: &mut Context<'_>,
    ) {
        self.membership.ecs.unanimous_suspects = servers;
        if self.membership.ecs.is_ready() {
            self.send_unanimous_suspects(cx);
        }
    }

    /// Reports the suspected servers to an ECS that may not know them, if there are any.
    fn report_unanimous_suspects(&mut self, cx: &mut Context<'_>) {
        if !self.membership.ecs.unanimous_suspects.is_empty() {
            self.send_unanimous_suspects(cx);
        }
    }

    fn send_unanimous_suspects(&self, cx: &mut Context<'_>) {
        let Some(incarnation) = self.membership.registered_as() else { return };
        cx.actions.push(Action::ToEcs(ToEcs::UnanimousSuspects {
            server: self.me(),
            incarnation,
            suspects: self.membership.ecs.unanimous_suspects.clone(),
        }));
    }

    /// Repeats a registration that has had no answer.
    pub(crate) fn register_again(&mut self, cx: &mut Context<'_>) {
        let is_due = self.membership.ecs.sent_at.is_none_or(|at| cx.now.since(at) >= ANSWER_MAX);
        if self.membership.ecs.is_connected
            && self.membership.ecs.registration_version.is_none()
            && is_due
        {
            self.register(cx);
        }
    }

    fn register(&mut self, cx: &mut Context<'_>) {
        self.membership.ecs.note_sent(cx.now);
        cx.actions.push(Action::ToEcs(ToEcs::Register {
            server: self.me(),
            address: self.identity.address.clone(),
            life: self.identity.life,
            is_complete: self.identity.is_complete,
            is_standby: self.identity.is_standby,
            version: self.version(),
            brings: self.identity.brings,
            pinned: self.identity.pinned,
        }));
    }

    /// Returns the registered incarnation, or zero.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.membership.ecs.incarnation.unwrap_or_default()
    }

    fn send_request(&mut self, changes: Vec<Change>, cx: &mut Context<'_>) {
        let Some(incarnation) = self.membership.registered_as() else { return };
        self.membership.ecs.last_request = self.membership.ecs.next_number();
        self.membership.ecs.note_sent(cx.now);
        let is_full = cx.storage.is_full();
        self.membership.ecs.was_full = is_full;
        let loads = self.next_load_report(cx);
        let waits = self.next_wait_report();
        cx.actions.push(Action::ToEcs(ToEcs::Request {
            server: self.me(),
            incarnation,
            number: self.membership.ecs.last_request,
            version: self.version(),
            is_full,
            changes,
            loads,
            waits,
        }));
    }

    /// Sends the changes that were requested in this step, or an empty request as a keep-alive if
    /// one is due.
    pub(crate) fn send_requested_changes(&mut self, cx: &mut Context<'_>) {
        if !self.membership.ecs.is_ready() {
            return;
        }
        let since = self.membership.ecs.sent_at.map(|at| cx.now.since(at));
        let awaits_answer = self.membership.ecs.awaits_answer();
        let silent_max = keep_alive_every(self.map.known_servers().len());
        let wait = if awaits_answer { ANSWER_MAX } else { silent_max };
        // The ECS must stop copies to a full server before they use up its reserve of space, so a
        // server reports at once that it has become full (R79).
        let has_filled = !self.membership.ecs.was_full && cx.storage.is_full();
        let is_due = has_filled || since.is_none_or(|since| since >= wait);
        if awaits_answer && !is_due && !self.has_urgent_change() {
            return;
        }
        let number = self.membership.ecs.next_number();
        let changes = self.collect_requested_changes(number, cx.now);
        if !changes.is_empty() || is_due {
            self.send_request(changes, cx);
        }
    }

    /// Closes a connection to the ECS on which nothing arrives, so that another is opened.
    pub(crate) fn close_silent_ecs(&mut self, cx: &mut Context<'_>) {
        if self.membership.ecs.deaf_since.is_some_and(|since| cx.now.since(since) >= DEAF_MAX) {
            self.membership.ecs.note_closed();
            cx.actions.push(Action::CloseEcs);
        }
    }

    pub(crate) fn take_ecs_message(&mut self, message: FromEcs, cx: &mut Context<'_>) {
        self.membership.ecs.deaf_since = None;
        match message {
            FromEcs::Registered { life: run_id, incarnation, delta, min_copies } => {
                // An answer with another run id is meant for an earlier process of this server.
                if run_id == self.identity.life && !self.membership.is_registered() {
                    if delta.level < Level::OLDEST {
                        // Only an ECS of the previous release answers with such a map (R155).
                        self.halt(cx);
                        return cx.actions.push(Action::Stop(StopReason::OldCluster));
                    }
                    self.membership.ecs.min_copies = min_copies;
                    self.membership.ecs.registration_version = Some(delta.to);
                    self.membership.ecs.pending_incarnation = Some(incarnation);
                    self.take_delta(delta, cx);
                    self.settle(cx);
                }
            }
            FromEcs::Answer { number, delta, min_copies } => {
                if self.membership.is_registered() {
                    self.membership.ecs.min_copies = min_copies;

                    // The answer settles its request only when its map has been applied.
                    self.membership.ecs.answers.push_back((number, delta.to));
                    self.take_delta(delta, cx);
                    self.settle(cx);
                }
            }
            FromEcs::Push(delta) => self.take_delta(delta, cx),
            FromEcs::RejoinGrace(grace) => self.lineage.set_rejoin_grace(grace),
            FromEcs::DropUnfinished(slots) => self.drop_unfinished(&slots, cx),
            FromEcs::Superseded => {
                self.halt(cx);
                cx.actions.push(Action::Stop(StopReason::Superseded));
            }
        }
    }

    /// Handles the answers of the ECS whose map has been applied.
    pub(super) fn settle(&mut self, cx: &mut Context<'_>) {
        let version = self.version();
        if !self.membership.is_registered()
            && self.membership.ecs.registration_version.is_some_and(|at| at <= version)
        {
            self.membership.ecs.incarnation = self.membership.ecs.pending_incarnation;
            self.take_all_roles(cx);
            self.send_request(Vec::new(), cx);
            self.report_unanimous_suspects(cx);
        }
        while let Some((number, at)) = self.membership.ecs.answers.front().copied() {
            if !old_messages::is_settled(at, version) {
                break;
            }
            self.membership.ecs.answers.pop_front();
            let number = old_messages::settled_upto(number, self.membership.ecs.last_request);
            self.membership.ecs.settled_upto = self.membership.ecs.settled_upto.max(number);
            self.forget_settled(cx);
        }
    }

    /// Returns the changes that concern the server as a whole.
    pub(super) fn own_changes(&mut self, now: Time) -> Vec<Change> {
        let mut changes = Vec::new();
        let is_early = |last: SentRequest| {
            !self.membership.ecs.is_settled(last.number) || now.since(last.sent_at) < ASK_AGAIN
        };
        if self.membership.own_request.is_some_and(is_early) {
            return changes;
        }
        if self.must_request_leave() {
            changes.push(Change::Leave);
        }
        if self.lacks_stop_mark() {
            changes.push(Change::Stop);
        }
        let me = self.me();
        if self.disk.has_failed() && self.map.slots().any(|(_, slot)| slot.is_holder(me)) {
            changes.push(Change::Fail);
        }
        if !changes.is_empty() {
            self.membership.own_request =
                Some(SentRequest { number: self.membership.ecs.next_number(), sent_at: now });
        }
        changes
    }
}
