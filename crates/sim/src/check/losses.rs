//! Checks that no acknowledged value vanishes, even in a slot that has forked (see `forks.rs`) and
//! to which the other checks no longer apply (R103).
//!
//! A *set-aside folder* keeps a server's files for the operator before a copy is dropped. A copy's
//! *tail* is its pending records beyond the end of a restarted primary's log.
//!
//! The checker tracks the last record that any server has written for each key, on either side of a
//! fork. If that record is a committed value without an expiry, nobody has deleted or evicted the
//! key.
//!
//! | checked | when |
//! |---|---|
//! | some disk or set-aside folder has the value, whatever health reports | a forked slot is checked |
//! | a member or a set-aside folder has the value | the end, when the cluster is healthy |
//! | a set-aside folder has each committed record of a copy's tail (R180) | the copy reports on itself |
//! | no server sets files aside unless a disk has lost records, copies have differed, or a copy has had a tail | files are set aside |
//!
//! Two kinds of loss are exempt. The first is a value that a copy had only as a pending record
//! outside its tail, when the copy was checked against the primary. The second is a loss that an
//! operator has confirmed, by a recovery or by telling a good copy's server to leave. A key that a
//! forgery removes is not tracked, because the fault itself deleted it.

use std::collections::BTreeMap;

use cluster::{Bytes, Epoch, Lsn, Record, SlotId, Standing};

use crate::hosts::disk::{Disk as _, SimStorage};
use crate::hosts::node::Host;
use crate::words;
use crate::workloads::clearings::is_cleared;
use crate::world::World;

/// The values that must not vanish, and the set-aside folders that may hold them.
#[derive(Debug, Default)]
pub struct Losses {
    last_written: BTreeMap<SlotId, BTreeMap<Bytes, Written>>,
    /// A snapshot of a server's disk for each time that its files were set aside.
    folders_aside: Vec<SimStorage>,
    /// Whether any slot has been disputed.
    pub(super) has_had_dispute: bool,
}

/// A key's record with the highest lsn.
#[derive(Debug)]
struct Written {
    record: Record,
    /// Whether a primary has committed the record, so that a client may have been told of it.
    is_committed: bool,
    is_exempt: bool,
}

impl Losses {
    fn written_mut(&mut self, slot: SlotId, key: &[u8]) -> Option<&mut Written> {
        self.last_written.get_mut(&slot)?.get_mut(key)
    }

    /// Stops tracking a key's last value, because a forgery has removed it.
    pub fn note_forged(&mut self, slot: SlotId, key: &[u8]) {
        if let Some(written) = self.written_mut(slot, key) {
            written.is_exempt = true;
        }
    }
}

impl World {
    /// Notes the records that a server's step has appended and published.
    pub(super) fn follow_values(
        &mut self,
        node: usize,
        appends: &[(SlotId, Record)],
        publishes: &[(SlotId, Record)],
    ) {
        for (slot, record) in appends.iter().filter(|(_, record)| !record.is_request_only()) {
            let keys = self.losses.last_written.entry(*slot).or_default();
            if keys.get(&record.key).is_none_or(|last| last.record.lsn < record.lsn) {
                let written =
                    Written { record: record.clone(), is_committed: false, is_exempt: false };
                keys.insert(record.key.clone(), written);
            }
        }
        let host = &self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        for (slot, record) in publishes {
            let is_primary = machine.map().slot(*slot).primary_id() == Some(host.id);
            if let Some(written) = self.losses.written_mut(*slot, &record.key) {
                written.is_committed |= is_primary && written.record.lsn == record.lsn;
            }
        }
    }

    /// Exempts the pending records of a copy that is being checked against its primary, except
    /// those of its tail.
    pub(super) fn note_leftovers(&mut self, node: usize, slot: SlotId) {
        let tail = self.tail_of(node, slot);
        for pending in self.servers[node].disk.pending(slot) {
            let is_in_tail = tail.contains(&pending.lsn);
            if let Some(written) = self.losses.written_mut(slot, &pending.key) {
                written.is_exempt |= written.record.lsn == pending.lsn && !is_in_tail;
            }
        }
    }

    /// Returns the lsns of a marked copy's tail: its pending records between the end of a restarted
    /// primary's log and the start of that primary's term.
    fn tail_of(&self, node: usize, slot: SlotId) -> Vec<Lsn> {
        let host = &self.servers[node];
        let mark = host.machine.as_ref().and_then(|it| it.map().slot(slot).marks.of(host.id));
        let Some(mark) = mark else { return Vec::new() };
        let lsns = host.disk.pending(slot).into_iter().map(|pending| pending.lsn);
        lsns.filter(|lsn| *lsn > mark.log_end && *lsn <= mark.checked_in.lsn(0)).collect()
    }

    /// Checks that the committed records of a copy's tail are in a set-aside folder when its server
    /// reports in `epoch`. After the report, the primary may overwrite them.
    pub(super) fn check_tail_is_aside(&mut self, node: usize, slot: SlotId, epoch: Epoch) {
        let host = &self.servers[node];
        let is_current = host.machine.as_ref().is_some_and(|it| it.map().slot(slot).epoch == epoch);
        if !is_current || host.disk.model().is_none() {
            return;
        }
        let truth = &self.truth[usize::from(slot.index())];
        let tail = self.tail_of(node, slot);
        let is_unsaved = |record: &&Record| {
            tail.contains(&record.lsn)
                && truth.is_committed(record)
                && !self.losses.folders_aside.iter().any(|disk| disk.holds(slot, record, false))
        };
        let mut records = host.disk.records(slot, Lsn(0), Lsn(u64::MAX)).into_iter();
        if let Some(record) = records.find(is_unsaved).map(words::record) {
            self.fail(format!("R180: s{} gives up {record}, and no folder has it", node + 1));
        }
    }

    /// Keeps a snapshot of the files that a server sets aside, and checks that the server had a
    /// reason to do so.
    pub(super) fn keep_folder_aside(&mut self, node: usize) {
        self.tally.folders_aside += 1;
        let has_tail = self.ecs.map.slots().any(|(slot, listed)| {
            listed.marks.was_replaced_by_tail || !self.tail_of(node, slot).is_empty()
        });
        let has_lost = self.forks.has_lost_records || self.ecs.has_recovered;
        if !has_lost && !self.losses.has_had_dispute && !has_tail {
            self.fail(format!("R103: s{} sets its files aside after ordinary faults", node + 1));
        }
        if !cluster::is_planted("a folder aside without the files") {
            self.losses.folders_aside.extend(self.servers[node].disk.model().cloned());
        }
    }

    /// Checks that each value of a slot is still on some disk.
    pub(super) fn check_values_exist(&mut self, slot: SlotId) {
        self.check_values(slot, |_, _| true);
    }

    /// Checks that each slot's members have all of its values that are not in a set-aside folder.
    pub fn check_losses(&mut self) {
        let slots: Vec<SlotId> = self.losses.last_written.keys().copied().collect();
        for slot in slots {
            self.check_values(slot, |world, host| {
                let standing = world.ecs.map.known_servers().get(&host.id).map(|it| it.standing);
                let was_told_to_leave = standing.is_none_or(|it| it == Standing::Leaving);
                world.ecs.map.slot(slot).is_member(host.id) || was_told_to_leave
            });
        }
    }

    /// Fails the run if a value is neither in a set-aside folder nor on a server that `counts`
    /// selects.
    fn check_values(&mut self, slot: SlotId, counts: impl Fn(&Self, &Host) -> bool) {
        let truth = &self.truth[usize::from(slot.index())];
        // Skip a slot whose loss the plan allows. It has no primary, so the cluster already reports
        // itself as unhealthy.
        if truth.is_excused || truth.was_recovered() {
            return;
        }
        let must_exist = |written: &&Written| {
            let Record { key, value, expires_at_ms, .. } = &written.record;
            let may_be_cleared = self.plan.has_clearings && is_cleared(key);
            written.is_committed
                && !written.is_exempt
                && value.is_some()
                && expires_at_ms.is_none()
                && !may_be_cleared
        };
        let exists = |record: &Record| {
            let mut hosts = self.servers.iter().filter(|host| counts(self, host));
            hosts.any(|host| host.disk.holds(slot, record, false))
                || self.losses.folders_aside.iter().any(|disk| disk.holds(slot, record, false))
        };
        let values = self.losses.last_written.get(&slot).into_iter().flat_map(BTreeMap::values);
        let lost = values.filter(must_exist).find(|written| !exists(&written.record));
        if let Some(lost) = lost.map(|written| words::record(&written.record)) {
            self.fail(format!("R103: slot {} has lost {lost}, and no folder has it", slot.index()));
        }
    }
}
