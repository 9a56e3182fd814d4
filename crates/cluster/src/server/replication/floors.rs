//! Lets a slot forget old tombstones (R5) and remembered requests (R24), which would otherwise pile
//! up forever. Each kind has a *floor*: an lsn below which the slot may forget them.
//!
//! The slot's primary raises both floors over time and sends them with the commit point, so all
//! members forget the same records. An *age* is the period between two rises. When an age begins,
//! the primary notes the commit point. When the age has passed, the noted point becomes the floor.
//! So a silent client's last request is kept for one to two ages, and a tombstone for at least one
//! age. The tombstones of a slot's last write can stay until the slot's next write.
//!
//! ```text
//! age begins: next = commit          age has passed: floor = next, next = commit
//! ───────────┬───────────────────────────────┬──────────────────▶ time
//! ```
//!
//! Only a slot's newest `lasting_request_count` requests get the full age. Older requests get a
//! short age, which still outlasts every retry.
//!
//! Tombstones are kept for servers that come back. If the copy of such a server is older than the
//! floor, the server gets a full new copy (see `catch_up`). A longer age avoids some of these full
//! copies. For the same reason the tombstone floor does not rise while a copy of the slot is
//! missing, for [`WAITS_MAX`] ages at most.
//!
//! The floor also waits until the recorder of incremental backups has stored the tombstones, unless
//! the recorder stalls (R132).
//!
//! A full server can free the memory of a deleted key only below the floor. So the tombstones' age
//! is shorter while any server is known to be full. The primary then also appends a *filler*, a
//! record that changes nothing, so that the floor can pass the slot's last write (R79).
//!
//! A compaction also triggers the shorter age and the filler, but only in slots that have all their
//! copies, and no copy that the map marks as absent or divergent. A compaction never shortens the
//! wait for a missing copy or a recorder (R188).
//!
//! A floor applies at once on the primary, and on the secondaries with the next commit point. A
//! crash may undo the rise, and bring back what was forgotten because of it. Then the floor rises
//! again with the next age.

use super::local_slot::{LocalSlot, Phase};
use super::primary::Proposal;
use crate::map::listed::{Server as ServerInfo, Standing};
use crate::request_id::RequestId;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};

/// How many ages a tombstone floor waits for a missing copy.
const WAITS_MAX: u32 = 10;

/// The tombstones' age is divided by this while a server is full.
const FULL_SPEEDUP: u32 = 12;

/// The age is divided by this for all but a slot's newest `lasting_request_count` requests. The
/// result is two minutes by default, which is longer than a router repeats any request.
const CROWDED_SPEEDUP: u32 = 30;

/// The client id of a filler. Real clients draw their ids at random.
const FILLER_CLIENT: u64 = u64::from_le_bytes(*b"a filler");

impl Server {
    /// Sets whether the tombstones' age is shortened, as it is for a full server. A server that
    /// evicts keys needs the memory of their tombstones soon (R93).
    pub fn note_memory_short(&mut self, is_short: bool) {
        self.replication.is_memory_short = is_short;
    }

    /// Shortens the tombstones' current age, because a compaction waits for them to be dropped
    /// (R188).
    pub fn hurry_floors(&mut self) {
        self.replication.is_floor_awaited = true;
    }

    /// Raises the floors whose age has passed.
    pub(crate) fn raise_floors(&mut self, cx: &mut Context<'_>) {
        self.age_tombstones(cx);
        self.age_requests(cx);
    }

    /// Raises the tombstone floors to the commit points of an age ago.
    fn age_tombstones(&mut self, cx: &mut Context<'_>) {
        // Wait for the end of the age, which is shorter while any server lacks space.
        let passed = cx.now.since(self.replication.floors_at);
        let has_short_age_passed = passed >= self.config.tombstone_age / FULL_SPEEDUP;
        let is_urgent = has_short_age_passed
            && (cx.storage.is_full() || self.has_full_peer() || self.replication.is_memory_short)
            && !mutant!("tombstones keep their age on a full server");
        let is_due = passed >= self.config.tombstone_age || is_urgent;
        let is_hurried =
            has_short_age_passed && std::mem::take(&mut self.replication.is_floor_awaited);
        if !is_due && !is_hurried {
            return;
        }
        self.replication.floors_at = cx.now;
        // Count the copies that a slot should have. An absent server counts, because it may come
        // back; a server that has left does not.
        let may_hold =
            |server: &&ServerInfo| matches!(server.standing, Standing::Serving | Standing::Away);
        let holder_count = self.map.known_servers().values().filter(may_hold).count();
        let copy_count = holder_count.min(self.map.replica_count());
        let has_copy_marks = self.has_copy_marks();
        let mut risen = Vec::new();
        let mut written = Vec::new();
        let floor_limit = self.history.floor_limits(cx.now, is_urgent, cx.storage);
        for local in &mut self.local_slots {
            let slot = local.slot;
            let commit = local.commit;
            let next_floor = if has_copy_marks { local.highest_floor(cx.storage) } else { commit };
            let Some(primary) = local.primary_mut() else { continue };
            let is_missing = 1 + primary.secondaries.keys().count() < copy_count;
            // Do not hurry a slot with a missing or marked copy. A filler is a write, and after a
            // new write a copy that is ahead can no longer take over (R101).
            let may_hurry =
                is_hurried && !is_missing && self.map.slot(slot).marks.copies.is_empty();
            if !is_due && !may_hurry {
                continue;
            }
            // A commit point at the start of a term is already past all records, so it needs no
            // filler. A new epoch alone does not move the commit point.
            let ends_with_write = commit.counter() > 0 && commit > primary.last_filler;
            if (is_urgent || may_hurry) && ends_with_write {
                written.push(slot);
            }
            // Hold the floor while a learner copies the slot: a copy that ends below the floor must
            // start again (R5).
            let has_learner = primary.secondaries.values().any(|secondary| secondary.is_learner);
            if primary.phase == Phase::Reconciling || has_learner {
                continue;
            }

            // Wait for a missing copy, whose server needs the tombstones when it returns.
            primary.floor_wait_count = if is_missing { primary.floor_wait_count + 1 } else { 0 };
            if (1..=WAITS_MAX).contains(&primary.floor_wait_count) {
                continue;
            }
            // The floor never passes the commit point, which is all that a finished learner has
            // stored. Otherwise a broken connection would make that server copy the slot again,
            // even as a member. So the tombstones of a slot's last write can remain.
            let floor =
                std::mem::replace(&mut primary.next_floor, next_floor).min(floor_limit(slot));
            if floor > cx.storage.tombstone_floor(slot) {
                risen.push((slot, floor));
                primary.resend_commit_points();
                self.replication.unsent_commits.insert(slot);
            }
        }
        drop(floor_limit);
        if !risen.is_empty() {
            cx.storage.raise_tombstone_floors(&risen);
        }
        for slot in written {
            self.append_filler(slot, cx);
        }
    }

    /// Appends a record that changes nothing, so that the floor can pass the slot's last write.
    /// That write may have deleted many keys, and a full server accepts no further put.
    fn append_filler(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        if self.may_write(slot).is_err() || mutant!("no filler behind the last deletes") {
            return;
        }
        let proposal = Proposal::request_only(RequestId::blank_entry(FILLER_CLIENT));
        if let Ok(lsn) = self.propose(slot, proposal, cx)
            && let Some(primary) = self.primary_mut(slot)
        {
            primary.last_filler = lsn;
        }
    }

    /// Raises the request floors to the commit points of an age ago, or of a short age ago in slots
    /// with many clients.
    fn age_requests(&mut self, cx: &mut Context<'_>) {
        let age = self.config.request_age;
        let has_age_passed = cx.now.since(self.replication.request_floors_at) >= age;
        let has_short_age_passed = cx.now.since(self.replication.crowded_floors_at)
            >= age / CROWDED_SPEEDUP
            || mutant!("a request pushed out by other clients");
        let lasting_count = self.config.lasting_request_count;
        if !has_age_passed && !has_short_age_passed {
            return;
        }
        if has_age_passed {
            self.replication.request_floors_at = cx.now;
        }
        if has_short_age_passed {
            self.replication.crowded_floors_at = cx.now;
        }

        // Find the new floor of each slot that this server serves as primary.
        let mut risen = Vec::new();
        for local in &mut self.local_slots {
            let slot = local.slot;
            let next_floor = Lsn(local.commit.0 + 1);
            let old_floor = local.request_floor;
            let Some(primary) = local.primary_mut() else { continue };
            if primary.phase == Phase::Reconciling {
                continue;
            }
            // The two ages end independently, and the higher floor wins.
            let mut floor = Lsn(0);
            if has_age_passed {
                floor = std::mem::replace(&mut primary.next_request_floor, next_floor);
            }
            if has_short_age_passed {
                let aged = std::mem::replace(&mut primary.next_crowded_floor, next_floor);
                floor = floor.max(aged.min(first_lasting_request(slot, lasting_count, cx.storage)));
            }

            // The secondaries get the new floor with the next commit point.
            if floor > old_floor {
                risen.push((slot, floor));
                primary.resend_commit_points();
                self.replication.unsent_commits.insert(slot);
                local.request_floor = floor;
            }
        }
        if !risen.is_empty() {
            cx.storage.raise_request_floors(&risen);
        }
    }
}

/// Returns the lsn of a slot's oldest request that is kept for a full age, or zero if all its
/// requests are kept that long.
fn first_lasting_request(slot: SlotId, lasting_count: usize, storage: &dyn Storage) -> Lsn {
    if storage.request_count(slot) <= lasting_count {
        return Lsn(0);
    }
    let requests = storage.requests(slot, Lsn(0));
    requests.iter().rev().nth(lasting_count.saturating_sub(1)).map_or(Lsn(0), |entry| entry.lsn)
}

impl LocalSlot {
    /// Returns the highest allowed tombstone floor: the last committed record's lsn plus one, but
    /// at most the commit point. The floor then proves that this record was committed, even after
    /// its tombstone is gone. So a restarted member can tell that it has missed the delete (R100).
    fn highest_floor(&self, storage: &dyn Storage) -> Lsn {
        match self.last_committed(storage) {
            Lsn(0) => Lsn(0),
            Lsn(last) => Lsn(last + 1).min(self.commit),
        }
    }
}
