//! How a primary brings its followers up to date when a session or an epoch begins (R12, R18, R20).
//!
//! The primary asks each follower which records it holds (`Open`), and the follower answers in parts (`State`). The next step
//! depends on the primary and on the follower:
//!
//! * **The primary reconciles.** It adopts every reported record that it lacks. When all members have answered, it sends each one
//!   the records that the member lacks. When all records are durable everywhere, the primary begins to serve (R18).
//! * **The primary serves, and the follower is a member.** It sends the member the records that it lacks, and then every new one.
//! * **The primary serves, and the follower is a learner.** It sends the learner all pending records, and then every new one. The
//!   committed records follow in the background (see `transfer`). If the learner has records that the primary lacks, they were
//!   never committed. The primary overwrites them with its own newest value (R20) or request (R24).

use std::collections::{BTreeMap, BTreeSet};

use bitcask::reserved::CLEARING;

use crate::message::{SlotMessage, State};
use crate::rules::{clearings, complete_copies, leftovers, reconciliation, whole_groups};
use crate::server::membership::member_changes::requested_learner;
use crate::server::peer::Meaning;
use crate::server::replica::{Phase, Replica};
use crate::server::replication::follower_progress::{Follower, RecordReport, Stage, Transfer};
use crate::server::replication::primary::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, Epoch, Lsn, Record, Request, ServerId, SlotId};

/// How many bytes of records are read at once to be sent to a member.
const PAGE_LEN: usize = 256 << 10;

/// A learner with more leftovers than this starts with an empty copy, because they are overwritten in one step.
const LEFTOVER_COUNT_MAX: usize = 10_000;

impl Server {
    /// Asks a newly connected peer which records it holds, for every slot in which it follows this server.
    pub(in crate::server) fn open_followers(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let follows = |r: &&Replica| r.primary().is_some_and(|p| p.followers.contains_key(&id));
        let slots: Vec<SlotId> = self.replicas.iter().filter(follows).map(|r| r.slot).collect();
        for slot in slots {
            self.open(slot, id, cx);
        }
    }

    /// Asks all followers of a slot which records they hold, at the start of an epoch.
    pub(in crate::server) fn open_slot(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let primary = self.primary(slot);
        let ids: Vec<ServerId> =
            primary.into_iter().flat_map(|primary| primary.followers.keys().copied()).collect();
        for id in ids {
            self.open(slot, id, cx);
        }
    }

    fn open(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(replica) = self.replica(slot) else { return };
        let (at, commit) = ((slot, replica.epoch), replica.commit);
        let Some(primary) = replica.primary() else { return };
        let Some(follower) = primary.followers.get(&id) else { return };
        // A learner is not asked before the members are reconciled: its leftovers must not be adopted (R20).
        let must_wait = follower.is_learner && primary.phase == Phase::Reconciling;
        let is_learner = follower.is_learner;
        if must_wait || !matches!(follower.stage, Stage::Away) {
            return;
        }
        let above = Lsn(0);
        if self.send_slot(id, at, SlotMessage::Open { commit, is_learner, above }, cx) {
            self.owe(slot, id, cx);
            self.set_stage(slot, id, Stage::Reporting { report: RecordReport::default() });
        }
    }

    /// Records that a follower must answer. It has as much time as for acknowledging a record (R16).
    fn owe(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.owes_since.get_or_insert(cx.now);
            self.owed.insert(slot);
        }
    }

    pub(in crate::server) fn set_stage(&mut self, slot: SlotId, id: ServerId, stage: Stage) {
        if matches!(stage, Stage::Away) {
            self.unsettled.insert(slot);
        }
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.stage = stage;
        }
    }

    /// Resets a peer as a follower in all slots, because its session has ended.
    pub(in crate::server) fn reset_followers(&mut self, id: ServerId) {
        let mut counter = self.counter;
        for replica in &mut self.replicas {
            let slot = replica.slot;
            let Some(primary) = replica.primary_mut() else { continue };
            let is_asked = requested_learner(primary) == Some(id);
            if let Some(follower) = primary.followers.get_mut(&id) {
                counter += 1;
                follower.reset(counter);
                self.unsettled.insert(slot);
                // A learner still counts for writes only if the ECS may already have made it a member (R22).
                follower.counted_at = follower.counted_at.filter(|_| is_asked);
            }
        }
        self.counter = counter;
    }

    pub(in crate::server) fn handle_answer(
        &mut self,
        from: ServerId,
        (slot, epoch): (SlotId, Epoch),
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let known = self.replica(slot).map(|replica| replica.epoch);
        match body {
            SlotMessage::State(state) if known == Some(epoch) => {
                self.handle_report(from, slot, state, cx)
            }
            SlotMessage::ReadsStopped if known == Some(epoch) => {
                if let Some(follower) = self.follower_mut(slot, from) {
                    follower.has_stopped_reads = true;
                }
                self.touched.insert(slot);
            }
            SlotMessage::Refused { known } => self.handle_refusal(from, (slot, epoch), known, cx),
            // An answer of an old epoch, or a message that only a primary sends.
            _ => {}
        }
    }

    /// Handles a refusal, perhaps because the follower knows a newer epoch. Nothing that it was sent counts.
    fn handle_refusal(
        &mut self,
        from: ServerId,
        at: (SlotId, Epoch),
        known: Epoch,
        cx: &mut Context<'_>,
    ) {
        let life = self.next_number();
        let Some(replica) = self.replica_mut(at.0) else { return };
        if replica.epoch != at.1 {
            return;
        }
        if let Some(follower) = replica.primary_mut().and_then(|p| p.followers.get_mut(&from)) {
            follower.reset(life);
            self.unsettled.insert(at.0);
        }
        if known > at.1 {
            let version = self.version().next();
            self.pull_if_behind(from, version, cx);
        }
    }

    /// Handles a part of a follower's report, and asks for the next part. A reconciling primary adopts missing records at once
    /// (R18), so that only the names of the records are kept in memory.
    fn handle_report(&mut self, from: ServerId, slot: SlotId, state: State, cx: &mut Context<'_>) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let (at, commit) = ((slot, replica.epoch), replica.commit);
        let Some(primary) = replica.primary_mut() else { return };
        let phase = primary.phase;
        let Some(follower) = primary.followers.get_mut(&from) else { return };
        let is_learner = follower.is_learner;
        let Stage::Reporting { report } = &mut follower.stage else { return };
        let before = report.take(&state);
        let above = report.upto;
        let is_adopted =
            is_learner || phase != Phase::Reconciling || self.adopt(slot, &state.records, cx);
        if !is_adopted || !state.is_last && above <= before {
            // There is no room, or the report is invalid. The follower is asked again later.
            return self.set_stage(slot, from, Stage::Away);
        }
        if !state.is_last {
            if let Some(follower) = self.follower_mut(slot, from) {
                follower.owes_since = Some(cx.now);
            }
            self.send_slot(from, at, SlotMessage::Open { commit, is_learner, above }, cx);
            return;
        }
        let Some(follower) = self.follower_mut(slot, from) else { return };
        if follower.owes == 0 {
            follower.owes_since = None;
        }
        let Stage::Reporting { report } = &mut follower.stage else { return };
        let report = std::mem::take(report);
        match phase {
            Phase::Reconciling => follower.stage = Stage::Reported { report },
            Phase::Serving | Phase::HandingOver { .. } => {
                match is_learner {
                    true => self.begin_learner(from, slot, report, cx),
                    false => self.begin_member(from, slot, &report, cx),
                };
            }
        }
        self.touched.insert(slot);
    }

    /// Continues a reconciliation (R18). When all members have reported, each is sent what it lacks. When all records are
    /// durable everywhere, serving begins.
    pub(in crate::server) fn reconcile(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let durable = self.durable;
        if self.primary(slot).is_some_and(|it| it.followers.keys().any(|id| self.awaits_clock(*id)))
        {
            return;
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        let Some(primary) = replica.primary_mut() else { return };
        let members = || primary.followers.iter().filter(|(_, follower)| !follower.is_learner);
        let is_silent =
            |follower: &Follower| matches!(follower.stage, Stage::Away | Stage::Reporting { .. });
        if members().any(|(_, follower)| is_silent(follower)) {
            return;
        }
        let has_reported = |follower: &Follower| matches!(follower.stage, Stage::Reported { .. });
        let reporters = members().filter(|(_, follower)| has_reported(follower)).map(|(id, _)| *id);
        let reporters: Vec<ServerId> = reporters.collect();
        if !reporters.is_empty() {
            for id in reporters {
                let Some(follower) = self.follower_mut(slot, id) else { continue };
                if let Stage::Reported { report } = &mut follower.stage {
                    let report = std::mem::take(report);
                    self.begin_member(id, slot, &report, cx);
                }
            }
            self.touched.insert(slot);
            return;
        }
        let last = replica.pending.last();
        let is_durable = last.is_none_or(|last| replica.committable(durable) == Some(last));
        let has_all = replica.primary().is_some_and(|primary| {
            primary.followers.values().filter(|f| !f.is_learner).all(|f| f.owes == 0)
        });
        if reconciliation::is_done(is_durable, has_all) {
            self.begin_serving(slot, cx);
        }
    }

    /// Appends every reported record that this server lacks. Returns whether there was room.
    fn adopt(&mut self, slot: SlotId, records: &[Record], cx: &mut Context<'_>) -> bool {
        let Some(replica) = self.replica_mut(slot) else { return true };
        let commit = replica.commit;
        // They are in the order of their lsns.
        let count =
            records.partition_point(|record| reconciliation::is_adopted(record.lsn, commit));
        let is_kept = replica.keep_all(records.get(..count).unwrap_or_default(), cx.storage);
        let outdated = records.iter().filter(|record| replica.is_outdated(record, cx.storage));
        let mut outdated: Vec<_> =
            outdated.map(|record| ((record.lsn, record.key.clone()), record.request)).collect();
        let mut names = outdated.iter().map(|(name, _)| name);
        if let Some(&(lsn, _)) = names.rfind(|(_, key)| clearings::must_outrank(key)) {
            let keys = keys_below(cx.storage, slot, lsn).into_iter();
            outdated.extend(keys.map(|key| ((lsn, key), None)));
        }
        if let Some(primary) = replica.primary_mut() {
            primary.outdated.extend(outdated);
        }
        self.await_sync(slot, cx.storage.appended());
        is_kept
    }

    /// Begins to serve, because all members hold the same records.
    fn begin_serving(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let commit = replica.epoch.lsn(0);
        replica.publish_upto(commit, cx.storage);
        if !self.load_ledger(slot, cx) {
            // Another member knows which keys the vote locks. The last one must go on without it (R4).
            self.note_damage(slot);
            if !self.is_sole(slot) {
                return;
            }
        }
        let Some(primary) = self.primary_mut(slot) else { return };
        primary.phase = Phase::Serving;
        // This must happen before a backup may read the slot.
        let outdated = std::mem::take(&mut primary.outdated);
        self.overwrite_leftovers(slot, outdated, cx);
        self.send_commit_point(slot, cx);
        self.open_slot(slot, cx);
        self.touched.insert(slot);
    }

    /// Sends a member the records that it lacks, and then every new one. It has all records up to its own commit point, or newer
    /// ones of their keys.
    fn begin_member(
        &mut self,
        id: ServerId,
        slot: SlotId,
        report: &RecordReport,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(slot) else { return };
        let last = replica.pending.last().unwrap_or(replica.commit).max(replica.commit);
        // Neither side has pending records, so there is nothing to send and no acknowledgement to wait for.
        let lacks_nothing =
            replica.pending.is_empty() && report.commit >= replica.commit && !replica.is_unfinished;
        let is_sent = reconciliation::send_missing(|| self.send_lacking(id, slot, report, cx));
        if !is_sent {
            // A log with a hole must not be sent, because the member would consider it complete (R4).
            self.note_damage(slot);
            return self.set_stage(slot, id, Stage::Away);
        }
        self.set_stage(slot, id, Stage::Live { transfer: Transfer::Done });
        if !lacks_nothing {
            self.mark(id, slot, Meaning::Upto(last), cx);
        }
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.is_complete = true;
            if lacks_nothing {
                follower.acked = follower.acked.max(last);
            }
        }
        self.unsent_commits.insert(slot);
    }

    /// Sends the records that a member has not reported, the pending ones last. Returns whether all could be read.
    fn send_lacking(
        &mut self,
        id: ServerId,
        slot: SlotId,
        report: &RecordReport,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(replica) = self.replica(slot) else { return true };
        let has_more = report.commit < replica.commit || replica.is_unfinished;
        let mut above = Some(report.commit).filter(|_| has_more);
        while let Some(from) = above {
            let page = cx.storage.page(slot, from, PAGE_LEN);
            if page.has_unreadable {
                return false;
            }
            let mut records = page.records;
            records.retain(|record| !report.has(record.lsn, &record.key));
            self.send_again(id, slot, &records, cx);
            above = page.next;
        }
        let Some(replica) = self.replica(slot) else { return true };
        let items = replica.pending.above(report.commit).map(|item| &item.info);
        let lacks = items.filter(|info| !report.has(info.lsn, &info.key));
        let lacks: Vec<(Lsn, Bytes)> = lacks.map(|info| (info.lsn, info.key.clone())).collect();
        for names in lacks.chunk_by(|a, b| a.0 == b.0) {
            let read = |(lsn, key): &(Lsn, Bytes)| cx.storage.read_pending(slot, *lsn, key);
            let Some(records) = names.iter().map(read).collect::<Option<Vec<_>>>() else {
                return false;
            };
            self.send_again(id, slot, &records, cx);
        }
        true
    }

    /// Sends records without a mark. The mark of the last record covers all of them.
    fn send_again(&mut self, id: ServerId, slot: SlotId, records: &[Record], cx: &mut Context<'_>) {
        let Some(epoch) = self.replica(slot).map(|replica| replica.epoch) else { return };
        self.send_records(id, (slot, epoch), None, records, cx);
    }

    /// Sends a learner all pending records, and then every new one. The committed records follow in the background.
    fn begin_learner(
        &mut self,
        id: ServerId,
        slot: SlotId,
        mut report: RecordReport,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(slot) else { return };
        let at = (slot, replica.epoch);
        let Some(pending) = replica.pending_records(cx.storage) else {
            self.note_damage(slot);
            return self.set_stage(slot, id, Stage::Away);
        };
        let mut pairs = pending.iter().zip(pending.iter().skip(1));
        let has_group = pairs.any(|(a, b)| whole_groups::are_one(a, b));
        if has_group && !self.knows_groups(id) {
            // It is asked again later. The group is committed then.
            return self.set_stage(slot, id, Stage::Away);
        }
        let floor = cx.storage.tombstone_floor(slot);
        let held = report.held.max(report.commit);
        let base = complete_copies::continued_from(held, floor, report.is_empty);
        let clearing = replica.newest_lsn(CLEARING, cx.storage);
        let is_leftover = |(lsn, key): &(Lsn, Bytes)| **key == *CLEARING && Some(*lsn) > clearing;
        let base =
            base.filter(|_| !clearings::must_copy_anew(report.records.keys().any(is_leftover)));
        let is_newer = |(lsn, key): &&(Lsn, Bytes)| {
            !key.is_empty() && replica.newest_lsn(key, cx.storage) < Some(*lsn)
        };
        let has_many = report.records.len() > LEFTOVER_COUNT_MAX
            && report.records.keys().filter(is_newer).nth(LEFTOVER_COUNT_MAX).is_some();
        let (base, commit) = (base.filter(|_| !has_many), replica.commit);
        if base.is_none() {
            self.send_slot(id, at, SlotMessage::Fresh, cx);
            report.records.clear();
        }
        let base = base.unwrap_or(Lsn(0));
        let number = self.next_number();
        let transfer = Transfer::At { number, above: base, is_reading: false };
        self.set_stage(slot, id, Stage::Live { transfer });
        for records in
            whole_groups::groups(&complete_copies::sent_first(pending), whole_groups::are_one)
        {
            let upto = records.last().map(|record| record.lsn).unwrap_or_default();
            self.send_prepared(id, at, records, upto, cx);
        }
        let replacements = self.overwrite_leftovers(slot, report.records, cx);
        if let Some(follower) = self.follower_mut(slot, id) {
            (follower.replacements, follower.sent_above) = (replacements, commit);
        }
        self.throttle.enqueue(slot, id);
        self.send_requests(id, at, base, cx);
        self.request_pages(cx);
    }

    /// Overwrites the records of a returning server that this primary lacks (R20). Returns the lsns that must be committed, and
    /// durable at the learner, before its copy is complete.
    fn overwrite_leftovers(
        &mut self,
        slot: SlotId,
        report: BTreeMap<(Lsn, Bytes), Option<Request>>,
        cx: &mut Context<'_>,
    ) -> BTreeSet<Lsn> {
        let mut replacements = BTreeSet::new();
        for ((lsn, key), request) in report {
            // Only the record's name was kept. Its value is not needed.
            let record = Record { lsn, key, value: None, expires_at_ms: None, request };
            self.overwrite_leftover(slot, &record, &mut replacements, cx);
        }
        replacements
    }

    fn overwrite_leftover(
        &mut self,
        slot: SlotId,
        record: &Record,
        replacements: &mut BTreeSet<Lsn>,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(slot) else { return };
        let newest = match record.is_request_only() {
            true => None,
            false => replica.newest_lsn(&record.key, cx.storage),
        };
        let is_here =
            replica.pending.contains(record.lsn, &record.key) || newest == Some(record.lsn);
        if leftovers::is_settled(is_here && !record.is_request_only()) {
            return;
        }
        if mutant!("a learner's orphan adopted") {
            if let Some(replica) = self.replica_mut(slot) {
                replica.keep(record, cx.storage);
            }
            return;
        }
        let is_newer = !record.is_request_only()
            && newest.is_none_or(|lsn| lsn < record.lsn)
            && clearings::may_write_again(&record.key);
        let request = self.request_override(slot, record, cx.storage);
        // The replacement of this record's request must be durable before the record becomes visible.
        let last = record.request.and_then(|r| self.newest_request(slot, r.client, cx.storage));
        replacements.extend(last.filter(|last| last.lsn >= record.lsn).map(|last| last.lsn));
        if !is_newer && request.is_none() {
            replacements.extend(newest);
            return;
        }
        let key = if is_newer { record.key.clone() } else { Bytes::from([]) };
        let again = Some(&key).filter(|_| is_newer);
        let again = again.and_then(|key| self.newest_record(slot, key, cx.storage));
        if is_newer && newest.is_some() && again.is_none() {
            // The newest value exists but cannot be read. A tombstone must not replace it (R4).
            self.note_damage(slot);
            replacements.insert(Lsn(u64::MAX));
            return;
        }
        let (value, expires_at_ms) = again.map_or((None, None), |r| (r.value, r.expires_at_ms));
        let proposal = Proposal { key, value, expires_at_ms, request };
        match self.propose(slot, proposal, cx) {
            Ok(lsn) => replacements.insert(lsn),
            // This learner's copy can never be completed. The ECS will give it up.
            Err(_) => replacements.insert(Lsn(u64::MAX)),
        };
        replacements.extend(newest);
    }

    /// Returns the request to write again, if the reported record's request would otherwise count as its client's last.
    fn request_override(
        &self,
        slot: SlotId,
        record: &Record,
        storage: &dyn Storage,
    ) -> Option<crate::types::Request> {
        let request = record.request?;
        let newest = self.newest_request(slot, request.client, storage);
        if newest.is_some_and(|entry| entry.lsn >= record.lsn) {
            return None;
        }
        let void = crate::event::Outcome::Void.request((request.client, 0));
        Some(newest.map_or(void, |entry| entry.request))
    }

    /// Returns the newest record of a key, pending ones included.
    fn newest_record(&self, slot: SlotId, key: &Bytes, storage: &dyn Storage) -> Option<Record> {
        let replica = self.replica(slot)?;
        match leftovers::newest_pending(replica.pending.newest(key)) {
            Some(item) => storage.read_pending(slot, item.info.lsn, &item.info.key),
            None => storage.read(slot, key),
        }
    }

    /// Sends a learner the last request of every client, because the records may be gone (R24).
    fn send_requests(
        &mut self,
        id: ServerId,
        at: (SlotId, Epoch),
        base: Lsn,
        cx: &mut Context<'_>,
    ) {
        let entries = complete_copies::sent_requests(cx.storage.requests(at.0, base));
        let record = |entry: crate::message::RequestEntry| Record {
            lsn: entry.lsn,
            key: Bytes::from([]),
            value: None,
            expires_at_ms: None,
            request: Some(entry.request),
        };
        let records: Vec<Record> = entries.into_iter().map(record).collect();
        let part_len = self.config.chunk_len / Record::HEAD_LEN;
        for records in records.chunks(part_len.max(1)) {
            let records = records.to_vec();
            self.send_slot(id, at, SlotMessage::Chunk { records, upto: Lsn(0) }, cx);
        }
    }
}

/// Returns the keys whose published records a clearing with this lsn would end (R50).
fn keys_below(storage: &dyn Storage, slot: SlotId, lsn: Lsn) -> Vec<Bytes> {
    let (mut keys, mut above) = (Vec::new(), Some(Lsn(0)));
    while let Some(from) = above.filter(|from| *from < lsn) {
        let page = storage.page(slot, from, PAGE_LEN);
        let ended =
            page.records.into_iter().filter(|it| it.lsn < lsn && clearings::covers(&it.key));
        keys.extend(ended.map(|record| record.key));
        above = page.next;
    }
    keys
}

impl Replica {
    /// Returns the lsn of the newest record of a key, pending ones included.
    fn newest_lsn(&self, key: &[u8], storage: &dyn Storage) -> Option<Lsn> {
        let pending = leftovers::newest_pending(self.pending.newest(key));
        let pending = pending.map(|item| item.info.lsn);
        pending.max(storage.newest(self.slot, key).map(|entry| entry.lsn))
    }

    /// Returns whether a reported record was deleted so long ago that not even the tombstone is left here. Then the member
    /// lacks the tombstone too.
    fn is_outdated(&self, record: &Record, storage: &dyn Storage) -> bool {
        let newest = || match record.request.filter(|_| record.is_request_only()) {
            Some(request) => storage.request(self.slot, request.client).map(|entry| entry.lsn),
            None => self.newest_lsn(&record.key, storage),
        };
        record.lsn <= self.commit && newest().is_none_or(|newest| newest < record.lsn)
    }

    /// Returns all pending records, or `None` if one cannot be read.
    fn pending_records(&self, storage: &dyn Storage) -> Option<Vec<Record>> {
        let read = |item: &crate::server::replication::pending::Item| {
            storage.read_pending(self.slot, item.info.lsn, &item.info.key)
        };
        self.pending.iter().map(read).collect()
    }
}

impl RecordReport {
    /// Adds a part of the report. Returns the lsn that the earlier parts had reached.
    fn take(&mut self, part: &State) -> Lsn {
        (self.commit, self.held, self.is_empty) = (part.commit, part.held, part.is_empty);
        let before = self.upto;
        self.upto = part.records.iter().map(|record| record.lsn).fold(before, Lsn::max);
        // Up to its commit point, the follower has all records that it needs.
        let names = part.records.iter().filter(|record| record.lsn > part.commit);
        self.records.extend(names.map(|r| ((r.lsn, r.key.clone()), r.request)));
        before
    }

    /// Returns whether the follower has reported a record.
    fn has(&self, lsn: Lsn, key: &Bytes) -> bool {
        self.records.contains_key(&(lsn, key.clone()))
    }
}
