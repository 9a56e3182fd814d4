//! A slot's backup or learner: how it handles the messages of the primary.
//!
//! A message of an old epoch is refused (R9). A record that is already here is not appended again (R12). An appended record is
//! acknowledged when it is durable; see `sessions`.

use std::collections::BTreeMap;

use crate::event::{Action, Link};
use crate::message::{CommitPoint, Message, SlotMessage, State};
use crate::rules::{complete_copies, old_messages, reconciliation, whole_groups, withdrawals};
use crate::server::replica::Replica;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::PendingInfo;
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Bytes, Epoch, Lsn, Record, ServerId, SlotId};

/// Approximate bytes of records in one part of a report.
const STATE_LEN: usize = 64 << 10;
/// A learner with more pending records than this drops its copy instead of reporting them, if they are most of it. Sending them
/// all would copy the slot in the wrong direction.
const STATED_COUNT_MAX: usize = 10_000;

impl Server {
    /// Handles a message about a slot from a server that claims to be its primary.
    pub(in crate::server) fn take_slot_message(
        &mut self,
        from: ServerId,
        (slot, epoch): (SlotId, Epoch),
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(slot) else { return };
        let known = replica.epoch;
        let role = replica.as_follower();
        let is_current = epoch >= known && role.is_some_and(|role| role.primary == from);
        if !old_messages::is_taken(&body, is_current, role.is_some()) {
            return self.answer(from, (slot, epoch), SlotMessage::Refused { known }, cx);
        }
        let is_taken = match body {
            SlotMessage::Open { commit, is_learner, above } => {
                self.state(from, (slot, epoch), (commit, above), is_learner, cx);
                true
            }
            SlotMessage::Prepare { commit, record } => {
                self.prepare(slot, commit, std::slice::from_ref(&record), cx)
            }
            SlotMessage::Group { commit, records } => self.prepare(slot, commit, &records, cx),
            SlotMessage::Chunk { records, upto } => self.chunk(slot, &records, upto, cx),
            SlotMessage::Fresh => {
                // This learner's old copy cannot be continued.
                if let Some(replica) = self.replica_mut(slot).filter(|it| it.is_learner()) {
                    replica.begin_anew(cx.storage);
                }
                true
            }
            SlotMessage::Commit { commit, floor, request_floor, has_reads } => {
                // A learner was not sent the tombstones below the floor. The same is true of an unfinished copy that became a
                // member's in a recovery. All other members have these tombstones.
                let replica = self.replica(slot);
                let is_sent_less = replica.is_some_and(|r| r.is_learner() || r.commit < floor);
                self.committed(slot, commit, has_reads, cx);
                self.take_floors(slot, (floor, request_floor), is_sent_less, cx);
                self.keep_complete(slot, cx);
                true
            }
            SlotMessage::StopReads => {
                self.stop_reads(slot);
                self.answer(from, (slot, epoch), SlotMessage::ReadsStopped, cx);
                true
            }
            // Only followers send these.
            SlotMessage::State(_) | SlotMessage::ReadsStopped | SlotMessage::Refused { .. } => true,
        };
        if !is_taken {
            // There is no room, even in the reserve. Nothing more can be acknowledged on this session.
            self.close_inward(from, cx);
        }
    }

    fn answer(
        &mut self,
        to: ServerId,
        (slot, epoch): (SlotId, Epoch),
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let Some(inward) = self.peers.get(&to).and_then(|peer| peer.inward.as_ref()) else {
            return;
        };
        let message = Message::Slot { slot, epoch, body };
        cx.actions.push(Action::Send(Link::In(to, inward.session), message));
    }

    /// Reports the records above the lower of both commit points, or, as a learner, above its own (R18, R20). The report goes
    /// out in parts, each when the primary asks for it.
    fn state(
        &mut self,
        to: ServerId,
        at: (SlotId, Epoch),
        (theirs, above): (Lsn, Lsn),
        is_learner: bool,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica_mut(at.0) else { return };
        let from = if above > Lsn(0) { above } else { theirs.min(replica.commit) };
        if is_learner
            && replica.pending.count() > STATED_COUNT_MAX
            && replica.pending.byte_len() as u64 > cx.storage.slot_len(at.0)
        {
            replica.begin_anew(cx.storage);
        }
        let part =
            reconciliation::reported_records(replica.records_above(from, is_learner, cx.storage));
        let Some((records, is_last)) = part.or_else(|| {
            // A learner can always start again.
            is_learner.then(|| replica.begin_anew(cx.storage))?;
            Some((Vec::new(), true))
        }) else {
            // A member must not report less than it holds. It sends no report, and asks to resign (R4).
            return self.note_damage(at.0);
        };
        if is_learner && replica.held_from.replace(to) != Some(to) {
            replica.held = replica.commit;
        }
        let (commit, held) = (replica.commit, replica.held.max(replica.commit));
        let is_empty = is_learner && cx.storage.is_empty(at.0);
        let state = State { commit, held, is_empty, records, is_last };
        self.answer(to, at, SlotMessage::State(state), cx);
    }

    /// Appends the records of one lsn that this server lacks. Returns whether there was room.
    fn prepare(
        &mut self,
        slot: SlotId,
        commit: Option<Lsn>,
        records: &[Record],
        cx: &mut Context<'_>,
    ) -> bool {
        let replica = self.replicas.get_mut(usize::from(slot.index()));
        let Some(replica) = replica else { return true };
        withdrawals::before_record(&self.permits, slot, || {
            replica.keep_prepared(records, commit, cx.storage)
        })
    }

    /// Stores committed records that are copied to this learner. They are published at once, because clients cannot read from a
    /// learner.
    fn chunk(&mut self, slot: SlotId, records: &[Record], upto: Lsn, cx: &mut Context<'_>) -> bool {
        let Some(replica) = self.replica_mut(slot) else { return true };
        for record in records {
            if replica.pending.contains(record.lsn, &record.key)
                || is_published(cx.storage, slot, record)
            {
                continue;
            }
            if cx.storage.append(slot, record).is_err() {
                return false;
            }
            cx.storage.publish(slot, record.lsn, &record.key);
            replica.is_unfinished |= record.lsn > replica.commit;
        }
        replica.held = replica.held.max(upto);
        if mutant!("a learner's commit point that moves early") {
            replica.commit = replica.commit.max(upto);
            cx.storage.set_commit_point(slot, replica.commit);
        }
        true
    }

    fn take_floors(
        &mut self,
        slot: SlotId,
        (floor, request_floor): (Lsn, Lsn),
        is_sent_less: bool,
        cx: &mut Context<'_>,
    ) {
        if complete_copies::takes_floor(cx.storage.tombstone_floor(slot), floor) {
            match complete_copies::must_keep_floor(is_sent_less) {
                true => cx.storage.keep_tombstone_floor(slot, floor),
                false => cx.storage.raise_tombstone_floors(&[(slot, floor)]),
            }
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        if request_floor > replica.request_floor {
            replica.request_floor = request_floor;
            cx.storage.raise_request_floors(&[(slot, request_floor)]);
        }
    }

    /// Publishes up to the primary's commit point.
    fn committed(&mut self, slot: SlotId, commit: Lsn, has_reads: bool, cx: &mut Context<'_>) {
        if !has_reads {
            self.permits.withdraw(slot);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        replica.publish_upto(commit, cx.storage);
        // A copy may have brought votes, and it is read only after this message.
        replica.note_votes(cx.storage);
        if let Some(role) = replica.as_follower_mut() {
            role.has_reads = has_reads && !role.has_stopped && !role.is_learner;
        }
    }

    /// Publishes records up to the commit points of many slots. Points of an old epoch are ignored: the primary will learn of
    /// the new epoch when its records are refused.
    pub(in crate::server) fn take_commit_points(
        &mut self,
        from: ServerId,
        points: &[CommitPoint],
        cx: &mut Context<'_>,
    ) {
        for CommitPoint { slot, epoch, commit } in points {
            let Some(replica) = self.replica_mut(*slot) else { continue };
            let is_backup =
                replica.as_follower().is_some_and(|role| role.primary == from && !role.is_learner);
            if is_backup && replica.epoch == *epoch {
                replica.publish_upto(*commit, cx.storage);
            }
        }
    }

    /// Makes a learner's commit point durable. The primary sends it when the copy is complete. The learner's leftovers are
    /// overwritten below that point, so the point must survive a restart before the learner becomes a member. The acknowledgement
    /// waits for that (R20).
    fn keep_complete(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        if self.replica(slot).is_some_and(Replica::is_learner) {
            cx.storage.keep_commit_point(slot);
        }
    }

    fn stop_reads(&mut self, slot: SlotId) {
        withdrawals::before_removal(&self.permits, slot);
        if let Some(role) = self.replica_mut(slot).and_then(Replica::as_follower_mut) {
            role.has_stopped = true;
            role.has_reads = false;
        }
    }
}

/// Returns whether the record or a newer one of its key is published. If the record only carries a request id, this means the
/// client's newest request.
pub(in crate::server) fn is_published(
    storage: &dyn Storage,
    slot: SlotId,
    record: &Record,
) -> bool {
    let newest = match (&record.request, record.is_request_only()) {
        (Some(request), true) => storage.request(slot, request.client).map(|entry| entry.lsn),
        _ => storage.newest(slot, &record.key).map(|entry| entry.lsn),
    };
    newest.is_some_and(|lsn| lsn >= record.lsn)
}

impl Replica {
    /// Appends new records of the primary, and publishes what the primary has committed. Returns whether there was room.
    fn keep_prepared(
        &mut self,
        records: &[Record],
        commit: Option<Lsn>,
        storage: &mut dyn Storage,
    ) -> bool {
        if mutant!("resend not idempotent: it cuts the log")
            && let Some(record) = records.first()
        {
            self.pending.cut_above(record.lsn);
        }
        let has_room = self.keep_all(records, storage);
        if let Some(commit) = commit.filter(|_| has_room) {
            self.publish_upto(commit, storage);
        }
        has_room
    }

    /// Appends records as pending, groups in one piece (R25), unless this server has them or newer committed ones of their keys. Returns
    /// whether there was room.
    pub(in crate::server) fn keep_all(
        &mut self,
        records: &[Record],
        storage: &mut dyn Storage,
    ) -> bool {
        whole_groups::groups(records, whole_groups::are_one).all(|records| match records {
            [record] => self.keep(record, storage),
            _ => {
                let is_lacking = |record: &&Record| !self.has(record, storage);
                let lacking: Vec<Record> = records.iter().filter(is_lacking).cloned().collect();
                if let [] | [_] = lacking.as_slice() {
                    return lacking.iter().all(|record| self.keep(record, storage));
                }
                let appended = whole_groups::append(storage, self.slot, &lacking);
                if let Ok(position) = appended {
                    self.pending.insert_batch(lacking.iter().map(info), position);
                }
                appended.is_ok()
            }
        })
    }

    /// Appends a record as pending, unless this server [has](Self::has) it. Returns whether there was room.
    pub(in crate::server) fn keep(&mut self, record: &Record, storage: &mut dyn Storage) -> bool {
        if self.has(record, storage) {
            return true;
        }
        match storage.append(self.slot, record) {
            Ok(position) => {
                self.pending.insert(info(record), position);
                true
            }
            Err(_) => false,
        }
    }

    /// Returns whether this server has a record, or a newer committed one of its key.
    ///
    /// A record up to the commit point that this server lacks has been replaced, perhaps by a tombstone that is gone. Appending it
    /// would bring a deleted key back (R5). Above the commit point, records are published only in a learner's copy, or in an
    /// unfinished one that became a member's in a recovery. So only these copies are searched.
    fn has(&self, record: &Record, storage: &dyn Storage) -> bool {
        let is_here = record.lsn <= self.commit
            || self.pending.contains(record.lsn, &record.key)
            || (self.is_learner() || self.is_unfinished)
                && is_published(storage, self.slot, record);
        debug_assert!(is_here || !is_published(storage, self.slot, record), "{record:?}");
        is_here
    }

    /// Publishes pending records up to an lsn, which becomes the commit point. The commit point never falls (R12).
    pub(in crate::server) fn publish_upto(&mut self, commit: Lsn, storage: &mut dyn Storage) {
        while let Some(item) = self.pending.pop_upto(commit) {
            storage.publish(self.slot, item.info.lsn, &item.info.key);
            if *item.info.key == FIRST_VOTE {
                self.note_votes(storage);
            }
        }
        if commit > self.commit {
            // A server that receives a commit point has everything up to it.
            self.is_unfinished = false;
            self.commit = commit;
            self.held = self.held.max(commit);
            storage.set_commit_point(self.slot, commit);
        }
    }

    /// Looks whether the slot has an open vote.
    pub(in crate::server) fn note_votes(&mut self, storage: &dyn Storage) {
        self.has_votes = storage.newest(self.slot, &FIRST_VOTE).is_some_and(|it| it.is_live);
    }

    /// Returns the first records above an lsn, and whether they are the last, or `None` if one cannot be read. A learner leaves out
    /// its published records, because they were committed when they were copied.
    fn records_above(
        &self,
        from: Lsn,
        is_learner: bool,
        storage: &dyn Storage,
    ) -> Option<(Vec<Record>, bool)> {
        if self.is_unfinished && !is_learner {
            return self.unfinished_records_above(from, storage);
        }
        // A member has published nothing above its commit point.
        let mut above = Some(from).filter(|from| *from < self.commit && !is_learner);
        while let Some(at) = above {
            let page = storage.page(self.slot, at, STATE_LEN);
            if page.has_unreadable {
                return None;
            }
            if !page.records.is_empty() {
                let is_last = page.next.is_none() && self.pending.is_empty();
                return Some((page.records, is_last));
            }
            above = page.next;
        }
        let (mut records, mut len) = (Vec::new(), 0);
        for item in self.pending.above(from) {
            // Two records may have the same lsn. A part never ends between them.
            if len >= STATE_LEN && records.last().is_some_and(|r: &Record| r.lsn < item.info.lsn) {
                return Some((records, false));
            }
            let record = storage.read_pending(self.slot, item.info.lsn, &item.info.key)?;
            len += record.byte_len();
            records.push(record);
        }
        Some((records, true))
    }

    /// Returns the same for an unfinished copy, in which published and pending records are mixed.
    fn unfinished_records_above(
        &self,
        from: Lsn,
        storage: &dyn Storage,
    ) -> Option<(Vec<Record>, bool)> {
        let mut at = from;
        loop {
            let page = storage.page(self.slot, at, STATE_LEN);
            if page.has_unreadable {
                return None;
            }
            let upto = page.next.unwrap_or(Lsn(u64::MAX));
            let published = page.records.into_iter().map(|r| ((r.lsn, r.key.clone()), Some(r)));
            let mut here: BTreeMap<(Lsn, Bytes), Option<Record>> = published.collect();
            let pending = self.pending.above(at).take_while(|item| item.info.lsn <= upto);
            here.extend(pending.map(|item| ((item.info.lsn, item.info.key.clone()), None)));
            let (mut records, mut len) = (Vec::new(), 0);
            for ((lsn, key), record) in here {
                if len >= STATE_LEN && records.last().is_some_and(|r: &Record| r.lsn < lsn) {
                    return Some((records, false));
                }
                let record = record.or_else(|| storage.read_pending(self.slot, lsn, &key))?;
                len += record.byte_len();
                records.push(record);
            }
            if page.next.is_none() || !records.is_empty() {
                return Some((records, page.next.is_none()));
            }
            at = upto;
        }
    }

    /// Drops the copy and begins with an empty one.
    pub(in crate::server) fn begin_anew(&mut self, storage: &mut dyn Storage) {
        storage.drop_slots(&[self.slot]);
        storage.create(&[self.slot]);
        self.forget_data();
    }
}

/// Returns the part of a pending record that is kept in memory.
pub(in crate::server) fn info(record: &Record) -> PendingInfo {
    PendingInfo {
        lsn: record.lsn,
        key: record.key.clone(),
        is_live: record.value.is_some(),
        request: record.request,
        record_len: record.byte_len(),
    }
}
