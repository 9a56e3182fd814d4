//! Saves a copy of a slot before the copy is dropped because its writes conflict with those that
//! the slot keeps. The copy may hold acknowledged writes, so the host first *sets it aside*: the
//! host links all of the server's files into a new folder, which only an operator deletes (R103).
//! There are three cases (`mod.rs` explains the terms):
//!
//! ```text
//! marked wrong by an operator ─▶ leaves the slot ─▶ set aside ─▶ dropped ─▶ the ECS is told
//! not a member, with writes that the slot has given up ─▶ set aside ─▶ copied anew, or dropped
//! unchecked, with a tail of pending records (R180) ─▶ set aside ─▶ the ECS is told
//! ```
//!
//! The reason for setting a copy aside stays visible in the map until the last step, so a crash
//! only repeats steps.
//!
//! One failure can cost a server many copies in a row. A folder contains all of the server's files,
//! so it is reused for other slots that have not been written since, for ten minutes or until a
//! restart. A copy that is marked wrong always gets a new folder.
//!
//! Failovers, catch-ups and moves set nothing aside. A crash makes a server set a copy aside only
//! if all members with which the slot continues have restarted.
//!
//! A copy that is marked wrong no longer makes its slot disputed, unless it is the primary's copy.
//! So an operator may mark the copy of an absent server, which drops the copy when it returns.

use std::time::Duration;

use super::notice::Notice;
use super::standing::CopyStanding;
use crate::event::Action;
use crate::map::marks::CopyState;
use crate::server::replication::LocalSlot;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

/// How long to wait before retrying after the host has failed to set the files aside. Each failure
/// is logged.
const RETRY_EVERY: Duration = Duration::from_secs(5);

/// How long a folder is reused for further slots. The servers affected by one incident return
/// within minutes. After that the folder is not relied on, because the operator may have deleted
/// it.
const INCIDENT_MAX: Duration = Duration::from_secs(600);

/// One server's requests to set its files aside.
#[derive(Debug, Default)]
pub(super) struct Aside {
    /// The folder that the host is creating, and the slots that wait for it.
    requested: Option<(Folder, Vec<SlotId>)>,
    /// The newest folder that is complete.
    newest: Option<Folder>,
    /// After a failure, the host is not asked again before this time.
    retry_at: Time,
}

/// Records how much of each slot a folder of set-aside files contains.
#[derive(Debug)]
struct Folder {
    requested_at: Time,
    /// The lsn of each slot's newest record when the folder was requested, indexed by slot number.
    last_records: Vec<Lsn>,
}

impl Folder {
    /// Returns whether the folder is up to date for this copy: the copy's newest record is
    /// unchanged.
    fn has(&self, local: &LocalSlot, storage: &dyn Storage) -> bool {
        let kept = self.last_records.get(usize::from(local.slot().index()));
        kept == Some(&newest_record(local, storage))
    }
}

fn newest_record(local: &LocalSlot, storage: &dyn Storage) -> Lsn {
    if !local.is_stored() {
        return Lsn(0);
    }
    local.pending.last().unwrap_or_default().max(storage.highest_published(local.slot()))
}

impl Server {
    /// Sets the copies of `slots` aside. Reuses the newest folder for the copies that it already
    /// contains, and asks the host for a new folder for the others.
    pub(super) fn set_aside(&mut self, mut slots: Vec<SlotId>, cx: &mut Context<'_>) {
        self.lineage.aside.newest.take_if(|it| cx.now.since(it.requested_at) >= INCIDENT_MAX);
        // A copy marked wrong gets a new folder: the operator may just have deleted the last one.
        slots.retain(|slot| self.is_wrong(*slot) || !self.use_newest_folder(*slot, cx.storage));
        if slots.is_empty() {
            return;
        }
        self.watch_waits(cx.now);
        // Wait until this server has left all slots from which it has resigned, so that one folder
        // serves for all of them.
        let is_ready = self.lineage.aside.requested.is_none()
            && !self.membership.has_resignations()
            && cx.now >= self.lineage.aside.retry_at;
        if is_ready {
            let last_records = self.local_slots.iter().map(|it| newest_record(it, cx.storage));
            let folder = Folder { requested_at: cx.now, last_records: last_records.collect() };
            self.lineage.aside.requested = Some((folder, slots));
            cx.actions.push(Action::SetAside);
        }
    }

    /// Handles the host's answer to `SetAside`, and continues with the copies that waited for it.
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
        self.execute_verdicts(cx);
    }

    /// Notes that a copy is set aside, if the newest folder contains all the copy's records.
    /// Returns whether the folder contains them.
    fn use_newest_folder(&mut self, slot: SlotId, storage: &dyn Storage) -> bool {
        let Some(local) = self.local_slots.get_mut(usize::from(slot.index())) else { return false };
        let is_kept = self.lineage.aside.newest.as_ref().is_some_and(|it| it.has(local, storage));
        // Set the flag only on a non-member's copy: a recovery may have made this server a member
        // meanwhile.
        if is_kept && let CopyStanding::Outside { is_set_aside, .. } = &mut local.standing {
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
        // `drop_slots` does not sync, but `create` does, which makes the drop durable too. So the
        // ECS never hears of a drop that a crash can undo (R6).
        cx.storage.drop_slots(slots);
        cx.storage.create(slots);
        cx.actions.push(Action::Notice(Notice::Discarded(slots.len())));
        for slot in slots {
            if let Some(local) = self.local_slot_mut(*slot) {
                local.note_dropped();
                local.note_created();
            }
        }
    }
}
