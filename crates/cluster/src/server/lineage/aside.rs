//! Has the host set the server's files aside, before a copy that has lost is dropped (R103).
//!
//! ```text
//! marked wrong ──▶ no role ──▶ files set aside ──▶ copy dropped ──▶ reported ──▶ learner
//! replaced by another history ──▶ files set aside ──▶ begins anew as a learner, or is surplus
//! ```
//!
//! The map shows both causes until the copy is gone, so a crash at any step only repeats steps.
//!
//! The slots of one incident lose their copies one after another. A folder has all of the server's
//! files, so it also serves for the later ones, if they have taken no write since it was made.

use std::time::Duration;

use super::notice::Notice;
use super::standing::CopyStanding;
use crate::event::Action;
use crate::map::marks::CopyState;
use crate::server::replication::Replica;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

/// How long to wait after the host has failed to set the files aside. Each failure is logged.
const RETRY_EVERY: Duration = Duration::from_secs(5);

/// How long a folder serves for further slots. The servers of an incident return within minutes.
/// Later the operator may have deleted the folder.
const INCIDENT_MAX: Duration = Duration::from_secs(600);

/// The folders that one server has asked for.
#[derive(Debug, Default)]
pub(super) struct Aside {
    /// The folder that the host is making, and the slots that wait for it.
    requested: Option<(Folder, Vec<SlotId>)>,
    /// The newest folder that is complete.
    newest: Option<Folder>,
    /// The host is not asked before this time, because it has failed.
    retry_at: Time,
}

/// What a folder aside has.
#[derive(Debug)]
struct Folder {
    requested_at: Time,
    /// The lsn of each slot's newest record at that time, by the slot's number.
    last_records: Vec<Lsn>,
}

impl Folder {
    /// Returns whether the folder has a copy as it is now.
    fn has(&self, replica: &Replica, storage: &dyn Storage) -> bool {
        let kept = self.last_records.get(usize::from(replica.slot().index()));
        kept == Some(&newest_record(replica, storage))
    }
}

fn newest_record(replica: &Replica, storage: &dyn Storage) -> Lsn {
    if !replica.is_stored() {
        return Lsn(0);
    }
    replica.pending.last().unwrap_or_default().max(storage.highest_published(replica.slot()))
}

impl Server {
    /// Has these copies set aside, by the folder of their incident or by a new one.
    pub(super) fn set_aside(&mut self, mut slots: Vec<SlotId>, cx: &mut Context<'_>) {
        self.lineage.aside.newest.take_if(|it| cx.now.since(it.requested_at) >= INCIDENT_MAX);
        // An operator who discards a copy may have deleted the folder just before.
        slots.retain(|slot| self.is_wrong(*slot) || !self.use_newest_folder(*slot, cx.storage));
        if slots.is_empty() {
            return;
        }
        self.watch_waits(cx.now);
        // The slots that are about to follow can share the folder.
        let is_ready = self.lineage.aside.requested.is_none()
            && !self.membership.has_resignations()
            && cx.now >= self.lineage.aside.retry_at;
        if is_ready {
            let last_records = self.replicas.iter().map(|it| newest_record(it, cx.storage));
            let folder = Folder { requested_at: cx.now, last_records: last_records.collect() };
            self.lineage.aside.requested = Some((folder, slots));
            cx.actions.push(Action::SetAside);
        }
    }

    /// Handles the host's answer, and goes on with the copies that have waited for it.
    pub(crate) fn handle_set_aside(&mut self, is_done: bool, cx: &mut Context<'_>) {
        let Some((folder, slots)) = self.lineage.aside.requested.take() else { return };
        if !is_done {
            self.lineage.aside.retry_at = cx.now + RETRY_EVERY;
            return;
        }
        self.lineage.aside.newest = Some(folder);
        for slot in slots {
            self.use_newest_folder(slot, cx.storage);
        }
        self.attend_marks(cx);
    }

    /// Counts a copy as set aside if the newest folder has it. Returns whether it does.
    fn use_newest_folder(&mut self, slot: SlotId, storage: &dyn Storage) -> bool {
        let Some(replica) = self.replicas.get_mut(usize::from(slot.index())) else { return false };
        let is_kept = self.lineage.aside.newest.as_ref().is_some_and(|it| it.has(replica, storage));
        // An operator's recovery may have made this server a member again.
        if is_kept && let CopyStanding::Outside { is_set_aside, .. } = &mut replica.standing {
            *is_set_aside = true;
            self.lineage.waits.remove(&slot);
        }
        is_kept
    }

    fn is_wrong(&self, slot: SlotId) -> bool {
        self.map.slot(slot).marks.state_of(self.me()) == Some(CopyState::Wrong)
    }

    /// Drops the copies that an operator has marked wrong.
    pub(super) fn drop_wrong_copies(&mut self, slots: &[SlotId], cx: &mut Context<'_>) {
        if slots.is_empty() {
            return;
        }
        // Creating the slots makes their drop durable, before the ECS hears of it.
        cx.storage.drop_slots(slots);
        cx.storage.create(slots);
        cx.actions.push(Action::Notice(Notice::Discarded(slots.len())));
        for slot in slots {
            if let Some(replica) = self.replica_mut(*slot) {
                replica.note_dropped();
                replica.note_created();
            }
        }
    }
}
