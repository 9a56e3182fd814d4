//! Lists this server's copies that wait, for example for absent servers, so that the status and the
//! log can say why a slot is not served.

use std::collections::BTreeMap;
use std::time::Duration;

use super::facts::OtherSlots;
use super::notice::Notice;
use super::standing::CopyStanding;
use crate::event::Action;
use crate::message::Wait;
use crate::server::replication::LocalSlot;
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, Time};

/// How often the list is rebuilt while any copy may wait. The list needs a timer, because a wait
/// can end without an event, when the rejoin grace period ends.
const LIST_EVERY: Duration = Duration::from_millis(250);

impl Server {
    /// Returns the copies that wait, and for what.
    #[must_use]
    pub fn copy_waits(&self) -> &BTreeMap<SlotId, Wait> {
        &self.lineage.waits
    }

    /// Schedules a rebuild of the list, because a copy may have to wait. The rebuild comes only
    /// after the failure timeout, because every restarted server needs a moment to hear from the
    /// others.
    pub(super) fn watch_waits(&mut self, now: Time) {
        self.lineage.list_waits_at.get_or_insert(now + self.config.grace);
    }

    /// Schedules the log line about waits. It comes after two failure timeouts, by when this server
    /// would usually have taken over from absent members.
    pub(crate) fn plan_wait_report(&mut self, now: Time) {
        self.lineage.log_waits_at = Some(now + 2 * self.config.grace);
    }

    /// Rebuilds the list of waits when that is due, and logs the list when that is due.
    pub(super) fn list_waits(&mut self, cx: &mut Context<'_>) {
        if self.lineage.list_waits_at.take_if(|at| *at <= cx.now).is_some() {
            let may_wait = |local: &&LocalSlot| {
                matches!(local.standing, CopyStanding::Unconfirmed(_))
                    || self.lineage.due.contains(local.slot())
            };
            let mut waits = BTreeMap::new();
            let mut may_any_wait = false;
            for local in self.local_slots.iter().filter(may_wait) {
                may_any_wait = true;
                if let Some(wait) = self.facts(local, OtherSlots::ShowNothing, cx).wait() {
                    waits.insert(local.slot(), wait);
                }
            }
            self.lineage.waits = waits;
            if may_any_wait {
                self.lineage.list_waits_at = Some(cx.now + LIST_EVERY);
            }
        }
        if self.lineage.log_waits_at.take_if(|at| *at <= cx.now).is_some() {
            self.log_waits(cx);
        }
    }

    fn log_waits(&self, cx: &mut Context<'_>) {
        let count_of = |wait: Wait| self.lineage.waits.values().filter(|it| **it == wait).count();
        if count_of(Wait::RejoinGrace) > 0 {
            cx.actions.push(Action::Notice(Notice::Waiting(self.lineage.rejoin_grace())));
        }
        if let count @ 1.. = count_of(Wait::WholeCopy) {
            cx.actions.push(Action::Notice(Notice::Unfinished(count)));
        }
    }
}
