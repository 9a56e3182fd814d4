//! The state that the files of `lineage/` share. It tracks the slots that are *due*, for which this
//! server must decide again what happens to its copy. It also rate-limits the server's requests to
//! the ECS about those slots.

use std::collections::BTreeMap;
use std::time::Duration;

use super::aside::Aside;
use super::comparisons::Comparisons;
use super::gaps::Gap;
use super::tails::Unwritten;
use crate::map::slot_set::SlotSet;
use crate::message::{Change, Wait};
use crate::server::server_machine::Server;
use crate::types::{Epoch, SlotId, Time};

/// How long to wait before a change that the ECS has not made is requested again.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The rejoin grace period to use until the ECS has sent its value, which it does at each
/// registration. This is the ECS's default.
const DEFAULT_REJOIN_GRACE: Duration = Duration::from_secs(10);

/// The state of lineage that belongs to no single copy.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    rejoin_grace: Option<Duration>,
    /// The slots whose verdicts may call for an action.
    pub(super) due: SlotSet,
    /// The last request about each slot: the epoch that it named, and its time.
    asked: BTreeMap<SlotId, (Epoch, Time)>,
    pub(super) aside: Aside,
    pub(super) comparisons: Comparisons,
    pub(super) unwritten: Unwritten,
    pub(super) gaps: BTreeMap<SlotId, Gap>,
    /// The copies that cannot proceed yet, and what each waits for. `list_waits_at` says when this
    /// list is next rebuilt.
    pub(super) waits: BTreeMap<SlotId, Wait>,
    pub(super) list_waits_at: Option<Time>,
    /// When to log, once, whether this server waits for other servers.
    pub(super) log_waits_at: Option<Time>,
}

impl Lineage {
    /// Returns whether this server has requested a change of a slot in this epoch.
    pub(super) fn has_asked_in(&self, slot: SlotId, epoch: Epoch) -> bool {
        self.asked.get(&slot).is_some_and(|(asked_in, _)| *asked_in == epoch)
    }

    /// Returns how long absent servers may take to return.
    pub(super) fn rejoin_grace(&self) -> Duration {
        self.rejoin_grace.unwrap_or(DEFAULT_REJOIN_GRACE)
    }

    pub(crate) fn set_rejoin_grace(&mut self, grace: Duration) {
        self.rejoin_grace = Some(grace);
    }
}

impl Server {
    /// Returns whether the map tracks absent and divergent copies. That is so in every cluster, but
    /// a standalone server has no other copies to compare with.
    pub(crate) fn has_copy_marks(&self) -> bool {
        !self.config.is_standalone
    }

    /// Requests a change of a slot from the ECS, unless one was requested in this epoch within
    /// `ASK_AGAIN`. Returns `true` only if this call made the first request of the epoch.
    pub(super) fn ask_once(&mut self, slot: SlotId, change: Change, now: Time) -> bool {
        let epoch = self.map.slot(slot).epoch;
        let last = self.lineage.asked.get(&slot).filter(|(asked_in, _)| *asked_in == epoch);
        let is_first = last.is_none();
        if last.is_some_and(|(_, at)| now.since(*at) < ASK_AGAIN)
            || !self.request_for_copy(slot, change)
        {
            return false;
        }
        self.lineage.asked.insert(slot, (epoch, now));
        is_first
    }
}
