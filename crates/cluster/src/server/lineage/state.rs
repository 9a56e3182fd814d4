//! What a server knows of the histories of its copies, and how it asks the ECS about them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::map::Map;
use crate::map::feature::Feature;
use crate::map::marks::Mark;
use crate::map::slot_set::SlotSet;
use crate::message::Change;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Epoch, Lsn, ServerId, SlotId, Time};

/// How long to wait before a change that the ECS has not made is requested again.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// The rejoin grace until the ECS has stated its own, which it does at each registration. This is
/// its default.
const DEFAULT_REJOIN_GRACE: Duration = Duration::from_secs(10);

/// The state of lineage that belongs to no single copy.
#[derive(Debug, Default)]
pub(crate) struct Lineage {
    rejoin_grace: Option<Duration>,
    /// The slots whose copies may have holes, because the map in this server's folder did not list it
    /// as a member. The folder may be an image from before the server had caught up.
    pub(super) maybe_unfinished: SlotSet,
    /// Those of these slots whose copies cannot have been promoted: a learner stores its primary's
    /// commit point first (R20). If the ECS lists this server as a member, its folder is an old image.
    pub(super) unfinished: SlotSet,
    /// The slots in which an unfinished copy has met another member, and must resign. The map will
    /// mark it like a whole copy, so this lasts until the copy is confirmed.
    pub(super) with_holes: SlotSet,
    /// The slots whose unconfirmed primary this server is, and has reconciled with all members.
    pub(super) reconciled: SlotSet,
    /// The slots that may need a request to the ECS, or a step of a discard.
    pub(super) due: SlotSet,
    /// The last request about each slot: the epoch that it named, and its time.
    pub(super) asked: BTreeMap<SlotId, (Epoch, Time)>,
    /// The results of comparisons that the map may not show yet.
    pub(super) verdicts: BTreeMap<SlotId, Verdict>,
    /// The replicas that are marked as differing, and when they are compared again.
    pub(super) differing: SlotSet,
    pub(super) compare_at: Time,
    /// The slots whose wrong copies the host is setting aside.
    pub(super) being_set_aside: Option<Vec<SlotId>>,
    /// The host is not asked for that before this time, because it has failed.
    pub(super) set_aside_at: Time,
    /// When to look whether this server waits for others, and to log that. It looks once.
    pub(super) report_wait_at: Option<Time>,
}

/// The result of comparing a replica with its primary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verdict {
    /// The primary's term. The result says nothing about another primary.
    pub(super) term: Epoch,
    pub(super) is_equal: bool,
}

impl Lineage {
    /// Returns the state of a server that has just started, with the map from its folder.
    pub(crate) fn new(map: &Map, me: ServerId, storage: &dyn Storage) -> Self {
        let mut lineage = Self::default();
        for (slot, listed) in map.slots().filter(|(_, listed)| !listed.is_member(me)) {
            lineage.maybe_unfinished.insert(slot);
            let commit = storage.commit_point(slot);
            let is_former_member = listed.marks.of(me).is_some_and(Mark::is_whole);
            if commit == Lsn(0) || commit < listed.term.lsn(0) && !is_former_member {
                lineage.unfinished.insert(slot);
            }
        }
        lineage
    }

    /// Notes that the map in this server's folder no longer casts doubt on a copy.
    pub(super) fn end_doubt(&mut self, slot: SlotId) {
        self.maybe_unfinished.remove(slot);
        self.unfinished.remove(slot);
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
    /// Returns whether all servers and the ECS know the marks of copies (R48).
    pub(crate) fn has_copy_marks(&self) -> bool {
        self.map.allows(Feature::CopyMarks) && !self.config.is_standalone
    }

    /// Requests a change of a slot from the ECS, unless one was requested just now in this epoch.
    /// Returns whether this is the first request in the epoch.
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
