//! The thread `compact`, which takes a compaction through its stages. A merge removes only records
//! that are dead in this server's store. So a compaction first waits until everything that was
//! deleted, replaced or expired when it began is dead here too (R187).
//!
//! | stage | waits until | because |
//! |---|---|---|
//! | writes | each copy has its primary's commit point | an acknowledged delete may still be pending, or part of a vote |
//! | sweep | unused pages and expired fields are deleted | `DEL` touches only a collection's head (R54, R64, R73) |
//! | expiry | values and stored replies have expired at all servers | a reply answers a repeated request (R47), and a value may be renewed (R76) |
//! | tombstones | the floors have passed them | a returning server or a recorder would miss the delete (R5, R132) |
//! | merges | the store has merged all files | |
//!
//! Each server checks its own copies, whichever server is their primary, so a failover changes
//! nothing. A stage that makes no progress is abandoned and reported. The later stages still remove
//! what they can.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster::txn::is_reply;
use cluster::{Role, SlotId};
use crossbeam_channel::{Receiver, RecvTimeoutError};
use record_names::PagesId;

use super::{CompactionStage, folder, peers};
use crate::node::Node;
use crate::storage::conversions::{engine_slot, ring_slots};
use crate::storage::sweeper::{READ_PAUSE, awaits_sweep};
use crate::{clock, wall_clock};

/// The pause between two checks of the condition that a stage waits for.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How long the wait for commit points or floors may make no progress. This outlasts a failover,
/// and several of a recorder's restore points.
const STALL_MAX: Duration = Duration::from_secs(60);

/// How long the wait for the sweeper may make no progress. The sweeper deletes a collection of 30
/// GB in this time.
const SWEEP_STALL_MAX: Duration = Duration::from_mins(10);

/// The longest wait for expiry. A stored reply expires in three minutes, unless a clock is wrong.
const EXPIRY_WAIT_MAX: Duration = Duration::from_mins(10);

/// How many anchors (the records that name the owner of a set of pages) are read between two
/// pauses. The pauses keep the reads at the sweeper's rate.
const ANCHOR_COUNT: u32 = 64;

/// The free space outside the reserve is divided by this number: rewriting hard-linked files may
/// take at most half of that space.
const LINKED_FREE_PART: u64 = 2;

/// One compaction. A method returns `None` if it was interrupted because the server is stopping.
struct Compaction<'a> {
    node: &'a Arc<Node>,
    stopped: &'a Receiver<()>,
    /// When the compaction began, in milliseconds since 1970.
    begun_at_ms: u64,
    problems: Vec<String>,
}

/// Executes the requested compactions until the server stops.
pub(crate) fn run(node: &Arc<Node>, stopped: &Receiver<()>) {
    loop {
        crossbeam_channel::select! {
            recv(stopped) -> _ => return,
            recv(node.compactions.woken) -> _ => {}
        }
        if !node.is_compacting() {
            continue;
        }
        let served_count = node.compactions.progress().requested_count;
        log::info!("a compaction begins");
        let begun_at_ms = wall_clock::now_ms();
        let mut compaction = Compaction { node, stopped, begun_at_ms, problems: Vec::new() };
        if compaction.execute().is_none() {
            return;
        }
        if compaction.problems.is_empty() {
            log::info!("the compaction is done");
        } else {
            log::warn!("the compaction is incomplete: {}", compaction.problems.join(". "));
        }
        let mut progress = node.compactions.progress();
        progress.ended_count = served_count;
        progress.stage = CompactionStage::Idle;
        progress.problems = compaction.problems;
    }
}

impl Compaction<'_> {
    fn execute(&mut self) -> Option<()> {
        let dir = self.node.disk.dir();
        let linked_len = folder::linked_len(dir);
        if linked_len > self.node.store.room().unwrap_or(0) / LINKED_FREE_PART {
            self.problems.push(format!(
                "its files share {linked_len} bytes with backups or folders that were set aside, \
                 and a second copy would fill the disk; delete those first"
            ));
            return Some(());
        }
        let slots = self.await_writes()?;
        self.await_sweep(&slots)?;
        self.await_expiry(&slots)?;
        self.await_floors(&slots)?;
        self.merge()?;
        self.problems.extend(folder::set_aside(dir));
        Some(())
    }

    fn enter(&self, stage: CompactionStage) {
        self.node.compactions.progress().stage = stage;
    }

    fn pause(&self, time: Duration) -> Option<()> {
        (self.stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout)).then_some(())
    }

    /// Polls `left_count_of`, which returns how much is left to wait for, until the result is zero or has
    /// not fallen for `stall_max`. Returns the last result.
    fn wait(
        &self,
        stall_max: Duration,
        mut left_count_of: impl FnMut() -> Option<usize>,
    ) -> Option<usize> {
        let mut least_count = usize::MAX;
        let mut fallen_at = Instant::now();
        loop {
            let left_count = left_count_of()?;
            if left_count < least_count {
                least_count = left_count;
                fallen_at = Instant::now();
            }
            if left_count == 0 || fallen_at.elapsed() >= stall_max {
                return Some(left_count);
            }
            self.pause(CHECK_INTERVAL)?;
        }
    }

    /// Waits until each stored copy contains all acknowledged writes, or is dropped. Returns the
    /// slots whose copies are complete.
    fn await_writes(&mut self) -> Option<Vec<SlotId>> {
        self.enter(CompactionStage::Writes);
        let node = self.node;
        let is_stored = |slot: &SlotId| node.store.has_slot(engine_slot(*slot));
        let token = (node.id, fastrand::u64(..));
        let mut waiting: Vec<_> = ring_slots(bitcask::SlotId::all().collect()).collect();
        let mut complete = Vec::new();
        let mut points = BTreeMap::new();
        let left_count = self.wait(STALL_MAX, || {
            waiting.retain(is_stored);
            for (slot, point) in peers::commit_points(node, token) {
                points.entry(slot).or_insert(point);
            }
            node.inspect_stored(|machine, _| {
                // A copy receives no deletes unless this server is a member of the slot, and a
                // disputed copy may lack some.
                let is_complete = |slot: &mut SlotId| {
                    let status = machine.slot_status(clock::now(), *slot);
                    matches!(status.role, Role::Primary | Role::Backup)
                        && points.get(slot).is_some_and(|point| status.commit >= *point)
                        && !machine.map().slot(*slot).marks.is_disputed()
                };
                complete.extend(waiting.extract_if(.., is_complete));
            });
            Some(waiting.len())
        })?;
        if left_count > 0 {
            self.problems.push(format!(
                "{left_count} of its copies may lack deletes, because they are outdated or \
                 disputed, or their slots are not served"
            ));
        }
        Some(complete)
    }

    /// Waits until the primaries have deleted the pages and fields that are garbage now.
    fn await_sweep(&mut self, slots: &[SlotId]) -> Option<()> {
        self.enter(CompactionStage::Sweep);
        let store = &self.node.store;
        let anchors_of = |slot: &SlotId| {
            let slot = *slot;
            store.anchors(engine_slot(slot)).into_iter().map(move |id| (slot, PagesId(id)))
        };
        let mut waiting: Vec<_> = slots.iter().flat_map(anchors_of).collect();
        let left_count = self.wait(SWEEP_STALL_MAX, || {
            for some in std::mem::take(&mut waiting).chunks(ANCHOR_COUNT as usize) {
                let is_garbage = |(slot, id): &&(SlotId, PagesId)| {
                    awaits_sweep(store, *slot, *id, self.begun_at_ms)
                };
                waiting.extend(some.iter().filter(is_garbage));
                self.pause(READ_PAUSE * ANCHOR_COUNT)?;
            }
            Some(waiting.len())
        })?;
        if left_count > 0 {
            self.problems.push(format!(
                "the deleted pages or expired fields of {left_count} of its collections are not \
                 swept yet"
            ));
        }
        Some(())
    }

    /// Waits until a merge would remove the values that had expired when the compaction began, and
    /// the replies that are stored now.
    fn await_expiry(&mut self, slots: &[SlotId]) -> Option<()> {
        self.enter(CompactionStage::Expiry);
        let must_go = |name: &[u8], at_ms: u64| at_ms <= self.begun_at_ms || is_reply(name);
        let from_ms =
            |slot: &SlotId| self.node.store.removable_from_ms(engine_slot(*slot), must_go);
        let from_ms = slots.iter().map(from_ms).max().unwrap_or(0);
        if self.wait(EXPIRY_WAIT_MAX, || Some(usize::from(wall_clock::merge_ms() < from_ms)))? > 0 {
            let problem =
                "expired values or stored replies stay, because the servers' clocks differ";
            self.problems.push(problem.to_owned());
        }
        Some(())
    }

    /// Waits until the tombstones that exist now may be removed, and asks the primaries to raise
    /// their floors soon.
    fn await_floors(&mut self, slots: &[SlotId]) -> Option<()> {
        self.enter(CompactionStage::Tombstones);
        let store = &self.node.store;
        let newest = |slot: &SlotId| {
            let slot = engine_slot(*slot);
            Some((slot, store.newest_tombstone(slot, self.begun_at_ms)?))
        };
        let mut waiting: Vec<_> = slots.iter().filter_map(newest).collect();
        let left_count = self.wait(STALL_MAX, || {
            waiting.retain(|(slot, lsn)| !store.may_remove_tombstone(*slot, *lsn));
            if !waiting.is_empty() {
                peers::hurry_floors(self.node);
            }
            Some(waiting.len())
        })?;
        if left_count > 0 {
            self.problems.push(format!(
                "the names of deleted keys stay in {left_count} of its slots, because a missing \
                 copy, a move or a history's recorder still needs them"
            ));
        }
        Some(())
    }

    fn merge(&mut self) -> Option<()> {
        self.enter(CompactionStage::Merges);
        let store = &self.node.store;
        store.begin_compaction();
        while store.compaction_status().is_running {
            self.pause(CHECK_INTERVAL)?;
        }
        if let Some(error) = store.compaction_status().failure {
            let advice = if error.is_full() {
                "; a compaction needs twice a data file's size beside the reserve"
            } else {
                ""
            };
            self.problems.push(format!("not all files were merged: {error}{advice}"));
        } else if store.damage_counts().has_unnamed {
            let problem = "the names of deleted keys stay until its damage is repaired";
            self.problems.push(problem.to_owned());
        }
        Some(())
    }
}
