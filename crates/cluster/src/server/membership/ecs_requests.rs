//! Registration, and requests to the coordinator (R9, R15).
//!
//! Requests are numbered, and the coordinator handles each server's requests in rising order only. So an answer settles the request
//! with its number **and all earlier ones**: their changes were made, or never will be. The server learns which changes were made
//! from the map that comes with the answer, after applying it. If an earlier answer arrives late, it is ignored.
//!
//! Only one request is under way at a time, so that moves of many slots share requests, decisions and maps. Urgent changes are sent
//! at once: the removal of a silent member, and hand-overs.
//!
//! If the connection breaks during a request, its outcome is unknown. After reconnecting, the server sends an empty request with a
//! higher number to settle it. If nothing arrives for [`DEAF_MAX`], the server opens another connection. TCP alone would notice a
//! lost one after a quarter of an hour.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::event::{Action, StopReason};
use crate::map::listed::Standing;
use crate::message::{Change, FromEcs, ToEcs};
use crate::rules::old_messages;
use crate::server::server_machine::{Context, Server};
use crate::signs_of_life::sign_every;
use crate::types::{ServerId, Time};

/// How long to wait before a change of the whole server is requested again.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// How long an answer may take before an empty request is sent to learn the outcome.
const ANSWER_MAX: Duration = Duration::from_millis(500);
/// How long a connection may stay silent after a message was sent on it. A busy disk delays the ECS for less than this.
const DEAF_MAX: Duration = Duration::from_millis(1500);

impl Server {
    pub(in crate::server) fn handle_ecs_connected(&mut self, cx: &mut Context<'_>) {
        self.ecs.is_connected = true;
        self.ecs.loads.forget();
        match self.ecs.incarnation {
            None => self.register(cx),
            // The answer also settles all requests of earlier connections (R9).
            Some(_) => {
                if self.is_stopping() {
                    // The last leader may have lost the request, and the stop waits only briefly.
                    self.own_asked = None;
                }
                self.request(Vec::new(), cx);
                self.report_unanimous_suspects(cx);
            }
        }
    }

    /// Records which servers every peer suspects, and reports them to the ECS, which uses this to judge accusations (R15).
    pub(in crate::server) fn note_unanimous_suspects(
        &mut self,
        servers: BTreeSet<ServerId>,
        cx: &mut Context<'_>,
    ) {
        self.ecs.unanimous_suspects = servers;
        if self.ecs.is_ready() {
            self.send_unanimous_suspects(cx);
        }
    }

    /// Reports the suspected servers to an ECS that may not know them, if there are any.
    fn report_unanimous_suspects(&mut self, cx: &mut Context<'_>) {
        if !self.ecs.unanimous_suspects.is_empty() {
            self.send_unanimous_suspects(cx);
        }
    }

    fn send_unanimous_suspects(&self, cx: &mut Context<'_>) {
        let Some(incarnation) = self.ecs.incarnation else { return };
        cx.actions.push(Action::ToEcs(ToEcs::UnanimousSuspects {
            server: self.me(),
            incarnation,
            suspects: self.ecs.unanimous_suspects.clone(),
        }));
    }

    pub(in crate::server) fn register_again(&mut self, cx: &mut Context<'_>) {
        let is_due = self.ecs.sent_at.is_none_or(|at| cx.now.since(at) >= ANSWER_MAX);
        if self.ecs.is_connected && self.ecs.registered_at.is_none() && is_due {
            self.register(cx);
        }
    }

    fn register(&mut self, cx: &mut Context<'_>) {
        self.ecs.speak(cx.now);
        cx.actions.push(Action::ToEcs(ToEcs::Register {
            server: self.me(),
            address: self.identity.address.clone(),
            life: self.identity.life,
            is_complete: self.identity.is_complete,
            is_standby: self.identity.is_standby,
            version: self.version(),
            brings: self.identity.brings,
        }));
    }

    fn request(&mut self, changes: Vec<Change>, cx: &mut Context<'_>) {
        let Some(incarnation) = self.ecs.incarnation else { return };
        self.ecs.last = self.ecs.last.next();
        self.ecs.speak(cx.now);
        let (is_full, loads) = (cx.storage.is_full(), self.next_load_report(cx));
        cx.actions.push(Action::ToEcs(ToEcs::Request {
            server: self.me(),
            incarnation,
            number: self.ecs.last,
            version: self.version(),
            is_full,
            changes,
            loads,
        }));
    }

    /// Sends the changes that were requested in this step, or a sign of life if one is due.
    pub(in crate::server) fn send_requested_changes(&mut self, cx: &mut Context<'_>) {
        if !self.ecs.is_ready() {
            return;
        }
        let since = self.ecs.sent_at.map(|at| cx.now.since(at));
        let is_owed = self.ecs.is_owed();
        let silent_max = sign_every(self.map.servers().len());
        let wait = if is_owed { ANSWER_MAX } else { silent_max };
        let is_due = since.is_none_or(|since| since >= wait);
        if is_owed && !is_due && !self.has_urgent_change() {
            return;
        }
        let number = self.ecs.last.next();
        let changes = self.collect_requested_changes(number, cx.now);
        if !changes.is_empty() || is_due {
            self.request(changes, cx);
        }
    }

    /// Replaces a connection to the ECS on which nothing arrives.
    pub(in crate::server) fn close_silent_ecs(&mut self, cx: &mut Context<'_>) {
        if self.ecs.deaf_since.is_some_and(|since| cx.now.since(since) >= DEAF_MAX) {
            self.ecs.closed();
            cx.actions.push(Action::CloseEcs);
        }
    }

    pub(in crate::server) fn take_ecs_message(&mut self, message: FromEcs, cx: &mut Context<'_>) {
        self.ecs.deaf_since = None;
        match message {
            FromEcs::Registered { life, incarnation, delta, min_copies } => {
                if life == self.identity.life && self.ecs.incarnation.is_none() {
                    self.ecs.min_copies = min_copies;
                    self.ecs.registered_at = Some(delta.to);
                    self.registering = Some(incarnation);
                    self.take_delta(delta, cx);
                    self.settle(cx);
                }
            }
            FromEcs::Answer { number, delta, min_copies } => {
                if self.ecs.incarnation.is_some() {
                    self.ecs.min_copies = min_copies;
                    self.ecs.answers.push_back((number, delta.to));
                    self.take_delta(delta, cx);
                    self.settle(cx);
                }
            }
            FromEcs::Push(delta) => self.take_delta(delta, cx),
            FromEcs::Superseded => {
                self.halt(cx);
                cx.actions.push(Action::Stop(StopReason::Superseded));
            }
        }
    }

    /// Handles the answers of the ECS whose map has been applied.
    pub(in crate::server) fn settle(&mut self, cx: &mut Context<'_>) {
        let version = self.version();
        if self.ecs.incarnation.is_none() && self.ecs.registered_at.is_some_and(|at| at <= version)
        {
            self.ecs.incarnation = self.registering;
            self.take_all_roles(cx);
            self.request(Vec::new(), cx);
            self.report_unanimous_suspects(cx);
        }
        while let Some((number, at)) = self.ecs.answers.front().copied() {
            if !old_messages::is_settled(at, version) {
                break;
            }
            self.ecs.answers.pop_front();
            let number = old_messages::settled_upto(number, self.ecs.last);
            self.ecs.settled = self.ecs.settled.max(number);
            self.forget_settled(cx);
        }
    }

    /// Stops this server if it is leaving and holds no more slots. A server on standby stops only if it was told to leave.
    pub(in crate::server) fn end_leaving(&mut self, cx: &mut Context<'_>) {
        let standing = self.map.servers().get(&self.me()).map(|server| server.standing);
        let is_off = standing == Some(Standing::Leaving)
            || standing == Some(Standing::Standby) && self.wants_to_leave;
        if !is_off {
            return;
        }
        let me = self.me();
        let holds =
            self.map.slots().any(|(_, slot)| slot.is_holder(me) || slot.former.contains(&me));
        if !holds {
            self.drop_surplus_now(cx);
            self.begin_drain(StopReason::Left, cx);
        }
    }

    /// Returns the changes that concern the server as a whole.
    pub(in crate::server) fn own_changes(&mut self, now: Time) -> Vec<Change> {
        let standing = self.map.servers().get(&self.me()).map(|server| server.standing);
        let mut changes = Vec::new();
        let is_early = |(number, at)| !self.ecs.is_settled(number) || now.since(at) < ASK_AGAIN;
        if self.own_asked.is_some_and(is_early) {
            return changes;
        }
        if self.wants_to_leave && matches!(standing, Some(Standing::Serving)) {
            changes.push(Change::Leave);
        }
        if self.lacks_stop_mark() {
            changes.push(Change::Stop);
        }
        let me = self.me();
        if self.has_failed && self.map.slots().any(|(_, slot)| slot.is_holder(me)) {
            changes.push(Change::Fail);
        }
        if !changes.is_empty() {
            self.own_asked = Some((self.ecs.last.next(), now));
        }
        changes
    }
}
