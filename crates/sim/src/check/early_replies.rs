//! Checks the rules for writes that are answered before they are synced (R137 to R146).
//!
//! A primary's *reply point* is the lsn up to which it answers writes. A record is *promised* as
//! soon as the reply point passes it. Later the record is either committed or *lost*. It is lost if
//! a primary's commit point passes it although it was never published.
//!
//! | rule | what must hold | when |
//! |---|---|---|
//! | R138, R140 | the record changes keys of one relaxed database, and is not a vote or a flush | a record is promised |
//! | R139, R142 | every member has written the record | a record is promised, or a member is added |
//! | R143 | the promised records that a member has not synced fit into two intervals of 0.1 s | a record is promised |
//! | R141 | the primary's permit does not cover the record's keys, and no keys are listed | while a record is promised |
//! | R137 | the write was marked as relaxed | a put is answered |
//! | R140 | each member lost the record to a power cut or damage, and no later record was kept, unless the cause is rot | a record is lost |
//!
//! These checks trust the state machine only for the reply point. All reads, and replies that go
//! beyond the reply point, get the usual checks, which treat a promised record as committed. Before
//! the final checks, the replies that depended on a lost record become *unknown*. All other replies
//! stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use bitcask::reserved::is_clearing;
use cluster::coordinator::Entry;
use cluster::{Durability, ListMark, ListState, Lsn, Record, Reply, ServerId, SlotId};

use crate::hosts::asks::{Attempt, Owner};
use crate::hosts::disk::Ends;
use crate::queue::{MS, Nanos};
use crate::workloads::transactions::is_ledger;
use crate::world::World;
use crate::{tell, words};

/// The longest time whose writes one sync may cover. A slot may lose the writes of two such syncs.
/// The value allows for clocks that are 1 % slow.
const STRETCH_MAX: Nanos = 102 * MS;
const STRETCH_COUNT_MAX: usize = 2;

/// The promised records of one slot, and what the checks need to know about their fate.
#[derive(Debug, Default)]
pub struct Promises {
    /// The records that are neither committed nor lost yet, by their lsns.
    open: BTreeMap<Lsn, Promise>,
    lost: BTreeSet<Lsn>,
    /// The highest commit point that any primary has had.
    settled_upto: Lsn,
    /// The records that a server had written and then lost to a power cut, a failed sync or damage.
    wiped: BTreeSet<(usize, Lsn)>,
    /// The records that bit rot has destroyed on a disk. Rot leaves the later records intact.
    rotten: BTreeSet<Lsn>,
    /// A listing of the slot's keys that is waiting to start.
    listing: Option<Listing>,
    /// The operations whose replies depended on a record that was promised but not yet committed.
    recipients: Vec<(Lsn, Recipient)>,
}

/// A promise: the records that share one lsn, which a reply point has passed.
#[derive(Debug)]
struct Promise {
    records: Vec<Record>,
    at: Nanos,
    /// The primary, and the incarnation of its process.
    node: usize,
    boot: u32,
}

/// A listing of keys. It must include every write that was promised when it began.
#[derive(Debug)]
struct Listing {
    mark: ListMark,
    upto: Lsn,
    node: usize,
    boot: u32,
}

/// The operation that received a reply.
#[derive(Debug)]
enum Recipient {
    /// The operation of a sequential client that was under way at this time.
    Operation { client: usize, at: Nanos },
    /// A command of the pipelines workload.
    Command(usize),
    /// Requests of the transactions workload.
    Requests(Vec<usize>),
}

impl Promises {
    /// Returns the open promises: the records that are promised but neither committed nor lost, in
    /// lsn order.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.open.values().flat_map(|promise| &promise.records)
    }

    /// Returns the lsn of a key's newest open promise.
    pub fn newest(&self, key: &[u8]) -> Option<Lsn> {
        let mut newest_first = self.records().rev();
        newest_first.find(|it| *it.key == *key && !it.is_request_only()).map(|it| it.lsn)
    }

    /// Returns whether a key has an open promise with this lsn.
    pub fn has(&self, lsn: Lsn, key: &[u8]) -> bool {
        self.records().any(|record| record.lsn == lsn && *record.key == *key)
    }

    /// Returns whether an open promise at or above `floor` leaves a key without a value.
    pub fn has_end(&self, key: &[u8], floor: Lsn, now_ms: u64) -> bool {
        self.records().any(|it| *it.key == *key && it.lsn >= floor && it.is_over(now_ms))
    }

    /// Returns whether the records of an lsn were promised and then lost.
    pub fn is_lost(&self, lsn: Lsn) -> bool {
        self.lost.contains(&lsn)
    }

    /// Returns whether a primary with this commit point and no early replies leaves the promises
    /// unchanged, so that the checks can be skipped.
    fn is_idle(&self, commit: Lsn) -> bool {
        self.open.is_empty() && self.listing.is_none() && commit <= self.settled_upto
    }

    /// Returns the promised record that a reply depends on, if there is one.
    fn basis_of(&self, attempt: &Attempt, reply: &Reply) -> Option<Lsn> {
        // A record's request number may be packed with its reply, so only the client is compared.
        let client = attempt.request().map(|(client, _)| client);
        let is_of_client = |record: &&Record| record.request.map(|it| it.client) == client;
        match reply {
            Reply::Refused(_) | Reply::Unknown => None,
            Reply::Stored(lsn)
            | Reply::Replaced(lsn)
            | Reply::Value(Some((_, lsn)))
            | Reply::ConditionFailed(Some(lsn)) => self.open.contains_key(lsn).then_some(*lsn),
            Reply::Deleted | Reply::Updated { has_written: true, .. } | Reply::Answered { .. }
                if client.is_some() =>
            {
                self.records().rfind(is_of_client).map(|record| record.lsn)
            }
            _ => self.newest(&attempt.key),
        }
    }
}

fn at(slot: SlotId) -> usize {
    usize::from(slot.index())
}

impl World {
    /// Returns the promises of a slot.
    pub fn promises(&self, slot: SlotId) -> &Promises {
        &self.promises[at(slot)]
    }

    /// Returns the newest record of a key that is committed or promised.
    pub fn newest_acknowledged(&self, slot: SlotId, key: &[u8]) -> Option<Lsn> {
        self.truth[at(slot)].newest(key).max(self.promises(slot).newest(key))
    }

    /// Updates the promises from the reply points and commit points of the slots that a server
    /// leads. Call it after each step of the server.
    pub fn check_promises_at(&mut self, node: usize) {
        if !self.plan.has_relaxed {
            return;
        }
        for slot in (0..self.plan.slots).filter_map(SlotId::new) {
            let host = &self.servers[node];
            let Some(machine) = host.machine.as_ref() else { return };
            if machine.map().slot(slot).primary != Some((host.id, machine.incarnation())) {
                continue;
            }
            let early = machine.early_reply_points().find(|(of, _)| *of == slot);
            if early.is_none() && self.promises(slot).is_idle(host.disk.commit_point(slot)) {
                continue;
            }
            let members: Vec<_> = machine.map().slot(slot).members().collect();
            self.settle_promises(node, slot, &members);
            if let Some((_, reply_point)) = early {
                self.add_promises(node, slot, reply_point, &members);
            }
            self.check_published_reads(node, slot);
        }
    }

    /// Returns whether a slot has lost data to faults that exceed what the cluster guarantees to
    /// survive.
    fn has_given_up_data(&self, slot: SlotId) -> bool {
        let truth = &self.truth[at(slot)];
        truth.is_excused || truth.was_recovered() || self.forks.is_forked(slot)
    }

    /// Marks the promises that a primary's commit point has passed as committed or lost.
    fn settle_promises(&mut self, node: usize, slot: SlotId, members: &[ServerId]) {
        let commit = self.servers[node].disk.commit_point(slot);
        let promises = &mut self.promises[at(slot)];
        promises.settled_upto = promises.settled_upto.max(commit);
        while let Some(first) = self.promises[at(slot)].open.first_entry()
            && *first.key() <= commit
        {
            let record = &first.remove().records[0];
            if self.truth[at(slot)].is_committed(record) {
                continue;
            }
            tell!(self, "slot {} loses the promised {}", slot.index(), words::record(record));
            self.promises[at(slot)].lost.insert(record.lsn);
            self.tally.lost_promises += 1;
            if let Some(why) = self.objection_to_loss(slot, record.lsn, members) {
                let slot = slot.index();
                let record = words::record(record);
                self.fail(format!(
                    "R140: an acknowledged write is lost, {why}: slot {slot} {record}"
                ));
            }
        }
    }

    /// Returns why the loss of a promised record by these members is a violation, if it is one.
    fn objection_to_loss(&self, slot: SlotId, lsn: Lsn, members: &[ServerId]) -> Option<String> {
        if self.has_given_up_data(slot) {
            return None;
        }
        let mut nodes = members.iter().map(|id| self.node_of(*id));
        if let Some(node) = nodes.find(|node| !self.has_lost(*node, slot, lsn)) {
            return Some(format!("although no power cut took it from s{}", node + 1));
        }
        // A power cut removes the end of a log, but rot can destroy any record, even its last copy.
        if self.promises(slot).rotten.contains(&lsn) {
            return None;
        }
        let later = self.truth[at(slot)].committed_above(lsn).next()?;
        Some(format!("although the later {} is kept", later.lsn))
    }

    /// Returns whether a fault has taken a record from a server's disk after it was written.
    fn has_lost(&self, node: usize, slot: SlotId, lsn: Lsn) -> bool {
        self.promises(slot).wiped.contains(&(node, lsn))
            || self.forks.may_have_lost(node, slot, lsn)
    }

    /// Returns a member that has never written one of these records.
    fn member_without(
        &self,
        slot: SlotId,
        records: &[Record],
        members: impl Iterator<Item = ServerId>,
    ) -> Option<usize> {
        members.map(|id| self.node_of(id)).find(|node| {
            let disk = &self.servers[*node].disk;
            let is_written = |it: &Record| disk.holds(slot, it, false) && !disk.is_staged(slot, it);
            !records.iter().all(is_written) && !self.has_lost(*node, slot, records[0].lsn)
        })
    }

    /// Adds the records that a primary's reply point has passed.
    fn add_promises(&mut self, node: usize, slot: SlotId, upto: Lsn, members: &[ServerId]) {
        // Only records above all earlier promises and commit points are new. A replaced primary has
        // no lease, so its reply point promises nothing.
        let promises = self.promises(slot);
        let above = promises.open.keys().next_back().copied().unwrap_or(promises.settled_upto);
        if upto <= above || self.forks.is_forked(slot) {
            return;
        }
        let host = &self.servers[node];
        let boot = host.boot;
        let new: Vec<Record> = host.disk.records(slot, above, upto).into_iter().cloned().collect();
        for records in new.chunk_by(|a, b| a.lsn == b.lsn) {
            let first = words::record(&records[0]);
            tell!(self, "s{} slot {} promises {first}", node + 1, slot.index());
            if let Some(why) = self.objection_to_promise(node, slot, records, members) {
                self.fail(format!("{why}: s{} slot {} {first}", node + 1, slot.index()));
            }
            let promise = Promise { records: records.to_vec(), at: self.now, node, boot };
            self.promises[at(slot)].open.insert(records[0].lsn, promise);
            self.tally.promises += 1;
        }
        self.risk_strike_after_early_reply(slot);
    }

    /// Returns the violated rule, if the primary must not answer these records of one lsn before
    /// they are committed.
    fn objection_to_promise(
        &self,
        node: usize,
        slot: SlotId,
        records: &[Record],
        members: &[ServerId],
    ) -> Option<String> {
        // Check which keys the records change.
        let keys = || records.iter().filter(|it| !it.is_request_only()).map(|it| &*it.key);
        let databases: BTreeSet<u8> =
            keys().filter_map(record_names::key_in).map(|it| it.0).collect();
        if keys().any(|key| is_ledger(key) || is_clearing(key)) {
            return Some("R140: a vote, a decision or a flush is answered early".to_owned());
        }
        if databases.len() > 1 || databases.iter().any(|it| !self.plan.is_relaxed(*it)) {
            return Some("R138: a write beyond one relaxed database is answered early".to_owned());
        }

        // Check which members have the records. The ECS may have removed a member, or added a
        // learner, before the primary knows.
        let listed = self.ecs.map.slot(slot);
        let is_primary = listed.primary_id() == Some(self.servers[node].id);
        let counting = || listed.members().filter(|id| is_primary || members.contains(id));
        if let Some(other) = self.member_without(slot, records, counting()) {
            return Some(format!("R139: a write is answered before s{} has written it", other + 1));
        }

        // Check how much the slot could lose.
        let mut nodes = counting().map(|id| self.node_of(id));
        let slow = nodes.find(|node| self.unsynced_stretches(*node, slot) > STRETCH_COUNT_MAX)?;
        Some(format!("R143: a write is answered while s{} has not synced those of 0.2 s", slow + 1))
    }

    /// Returns how many intervals of `STRETCH_MAX` are needed to cover a member's unsynced promises
    /// plus a promise made now.
    fn unsynced_stretches(&self, node: usize, slot: SlotId) -> usize {
        let disk = &self.servers[node].disk;
        let is_unsynced = |promise: &&Promise| {
            let record = &promise.records[0];
            !disk.holds(slot, record, true) && !self.has_lost(node, slot, record.lsn)
        };
        let unsynced = self.promises(slot).open.values().filter(is_unsynced);
        let mut stretch_ends = Vec::new();
        for at in unsynced.map(|promise| promise.at).chain([self.now]) {
            if stretch_ends.last().is_none_or(|end| at > *end) {
                stretch_ends.push(at + STRETCH_MAX);
            }
        }
        stretch_ends.len()
    }

    /// Checks that neither a permit nor a key listing lets a reader miss records that the primary
    /// has promised but not yet published.
    fn check_published_reads(&mut self, node: usize, slot: SlotId) {
        let host = &self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        let now = host.local(self.now);
        let promises = &mut self.promises[at(slot)];
        let is_own = |it: &(&Lsn, &Promise)| (it.1.node, it.1.boot) == (node, host.boot);
        let promised_upto = promises.open.iter().rfind(is_own).map(|(lsn, _)| *lsn);
        let permits = machine.permits();
        let mut promised = promises.open.iter().filter(is_own).flat_map(|(_, it)| &it.records);
        let has_permit = permits.snapshot(slot, now).is_some()
            && promised.any(|record| permits.covers(slot, &record.key));

        // Start a listing after a promise, and watch it until it ends. There is one listing at a
        // time.
        promises.listing.take_if(|it| (it.node, it.boot) != (node, host.boot));
        if promises.listing.is_none()
            && let Some(upto) = promised_upto
            && let Some(mark) = machine.mark_list(now, slot, &*host.disk)
        {
            promises.listing = Some(Listing { mark, upto, node, boot: host.boot });
        }
        let state = promises.listing.as_ref().map(|it| machine.list_state(now, &it.mark));
        let ended = promises.listing.take_if(|_| state != Some(ListState::Waits));
        let is_short = ended.is_some_and(|it| it.upto > host.disk.commit_point(slot));

        let server = node + 1;
        let slot = slot.index();
        if has_permit {
            self.fail(format!("R141: a permit hides acknowledged writes: s{server} slot {slot}"));
        }
        if is_short && state == Some(ListState::Ready) {
            self.fail(format!("R141: a count misses acknowledged writes: s{server} slot {slot}"));
        }
    }

    /// Checks that each member that a decision adds holds every promised record. Call it before the
    /// decision is applied to the ECS's map.
    pub fn check_new_members(&mut self, entry: &Entry) {
        let complaint = entry.delta.slots.iter().find_map(|(slot, new)| {
            let old = self.ecs.map.slot(*slot);
            let added = || new.members().filter(|id| old.learner_id() == Some(*id));
            let mut open = self.promises(*slot).open.values();
            let node = open.find_map(|it| self.member_without(*slot, &it.records, added()))?;
            let server = node + 1;
            let slot = slot.index();
            Some(format!("R142: a new member lacks an acknowledged write: s{server} slot {slot}"))
        });
        complaint.into_iter().for_each(|complaint| self.fail(complaint));
    }

    /// Returns the pending records that a server has written, or none if no database is relaxed.
    pub fn written_records(&self, node: usize) -> BTreeSet<(SlotId, Lsn)> {
        if !self.plan.has_relaxed {
            return BTreeSet::new();
        }
        let disk = &self.servers[node].disk;
        let of_slot = |slot| {
            let pending =
                disk.records(slot, disk.commit_point(slot), Lsn(u64::MAX - 1)).into_iter();
            pending.filter(move |it| !disk.is_staged(slot, it)).map(move |it| (slot, it.lsn))
        };
        disk.slots().into_iter().flat_map(of_slot).collect()
    }

    /// Notes which written records a server lost in a power cut. `before` holds the records that it
    /// had written before the cut.
    pub fn note_power_cut(&mut self, node: usize, before: &BTreeSet<(SlotId, Lsn)>) {
        for (slot, lsn) in before.difference(&self.written_records(node)) {
            self.promises[at(*slot)].wiped.insert((node, *lsn));
        }
    }

    /// Notes that damage has removed a record from a server's disk. A promised record must survive
    /// as long as one disk keeps it.
    pub fn note_destroyed(&mut self, node: usize, slot: SlotId, lsn: Lsn) {
        self.promises[at(slot)].wiped.insert((node, lsn));
    }

    /// Notes that rot has taken one record out of the middle of a server's log.
    pub fn note_rotten(&mut self, node: usize, slot: SlotId, lsn: Lsn) {
        self.note_destroyed(node, slot, lsn);
        self.promises[at(slot)].rotten.insert(lsn);
    }

    /// Notes the recipient of a reply that depends on a record which is promised but not committed.
    pub fn note_early_reply(&mut self, number: usize, reply: &Reply) {
        let attempt = &self.attempts[number];
        let slot = attempt.slot;
        if self.promises(slot).open.is_empty() {
            return;
        }
        let basis = self.promises(slot).basis_of(attempt, reply);
        let recipient = match attempt.owner {
            Owner::Client(client) => Some(Recipient::Operation { client, at: attempt.sent_at }),
            Owner::Router { .. } => Some(Recipient::Command(attempt.number as usize)),
            Owner::Transactions(_) => Some(Recipient::Requests(self.requests_of_attempt(number))),
            _ => None,
        };
        let is_put = matches!(reply, Reply::Stored(_) | Reply::Replaced(_));
        if is_put && basis.is_some() && attempt.durability == Durability::Synced {
            self.fail(format!("R137: a write without a mark is answered early: op {number}"));
        }
        self.check_early_sweep(number, reply);
        self.promises[at(slot)].recipients.extend(basis.zip(recipient));
    }

    /// Changes the outcome to unknown for every operation whose reply depended on a lost record.
    /// Call it when all clients have their replies.
    pub fn retract_lost_replies(&mut self) {
        for promises in &mut self.promises {
            let recipients = std::mem::take(&mut promises.recipients).into_iter();
            for (_, recipient) in recipients.filter(|(lsn, _)| promises.is_lost(*lsn)) {
                match recipient {
                    Recipient::Operation { client, at } => self.history.retract(client as u32, at),
                    Recipient::Command(id) => self.pipelines.retract(id),
                    Recipient::Requests(numbers) => self.transactions.retract(&numbers),
                }
            }
        }
        let promises = &self.promises;
        self.transactions.retract_readers(|slot, lsn| promises[at(slot)].is_lost(lsn));
    }
}
