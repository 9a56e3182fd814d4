//! The garbage collector for pages. Deleting or trimming a large collection only changes its head,
//! and leaves its pages behind. The sweeper finds those pages and deletes them (R54, R64). It also
//! finds hashes with expired fields, and requests the removal of those fields (R73).
//!
//! An *anchor* is a record that names the key which owns a set of pages. One thread visits the
//! slots that have anchors and that this server leads. It reads without the state machine's lock,
//! so what it sees is only a hint: each [`Sweep`] checks again under the lock. If a sweep is
//! refused, the next round finds its garbage again.
//!
//! The sweeper remembers the owner of each live collection, so it reads a head again only when the
//! head has changed or expired. It limits its rate by pausing for each piece of work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bitcask::Store;
use cluster::{CutSweep, Epoch, Lsn, Owner, Reply, SlotId, Sweep, Time, Update};
use crossbeam_channel::{Receiver, RecvTimeoutError};
use record_names::{Cut, FieldExpiry, PagesId};

use crate::node::Node;
use crate::request::operations::{BATCH_COUNT_MAX, Operation, Program, Task};
use crate::request::outcomes::{OperationOutcome, Outcomes};
use crate::storage::conversions::{engine_slot, ring_slots};
use crate::storage::largest::PageSizes;
use crate::{clock, simulation, wall_clock};

/// The pause between two rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// The pause for each anchor whose owner is known, which limits the rate to 100,000 anchors a
/// second.
const CHECK_PAUSE: Duration = Duration::from_micros(10);

/// The pause for each live collection whose anchor and head were read, which limits the rate to
/// 5,000 collections a second.
pub(crate) const READ_PAUSE: Duration = Duration::from_micros(200);

/// The pause for walking over one part of a slot, which has up to 16,384 entries.
const WALK_PAUSE: Duration = Duration::from_micros(500);

/// The pause for each tombstone, which limits the rate to 50,000 tombstones a second.
const TOMBSTONE_PAUSE: Duration = Duration::from_micros(20);

/// The pause for a tombstone when over half of the disk's reserve is used, so that merges get the
/// rest first (R8). The sweep does not stop, because its garbage may be all that merges can
/// reclaim.
const SCARCE_TOMBSTONE_PAUSE: Duration = Duration::from_millis(2);

/// Shorter pauses are added up until they reach this length.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The maximum number of pages that one step of the state machine deletes, so that the step does
/// not hold up clients.
const PAGE_COUNT_MAX: usize = 200;

/// The maximum number of expired fields that one request removes from a hash, so that the hash's
/// clients hardly wait.
const FIELD_COUNT_MAX: u16 = 256;

/// The maximum number of requests that remove one hash's fields in a round, so that other hashes
/// get their turn.
const REMOVAL_COUNT_MAX: usize = 128;

/// A collection that was seen alive.
struct Live {
    /// The name of the key that owns the pages.
    owner: Vec<u8>,
    /// The lsn of the head when it was read.
    version: Lsn,
    /// When the collection expires.
    until_ms: u64,
    /// The earliest deadline of the collection's fields.
    first_field_ms: Option<u64>,
    page_count: u64,
}

/// What an anchor appears to belong to: a live collection, a deleted collection, or the subtrees
/// that a large removal has detached (`Cut`, R64).
enum Anchored {
    Live(Live),
    Gone,
    Cut,
}

/// The anchors of a slot that need a sweep.
#[derive(Default)]
struct Garbage {
    /// Collections that seem to be gone.
    suspects: Vec<PagesId>,
    cuts: Vec<PagesId>,
}

/// The thread's state. A method returns `None` if it was interrupted because the server is
/// stopping.
struct Sweeper<'a> {
    node: &'a Arc<Node>,
    stopped: &'a Receiver<()>,
    /// The sum of the short pauses that have not been slept yet.
    pending_pause: Duration,
    live: BTreeMap<SlotId, BTreeMap<PagesId, Live>>,
    /// The hashes that seem to have expired fields.
    due_hashes: Vec<Vec<u8>>,
    /// When the last scan of all anchors ended.
    scanned_at: Time,
}

impl Program for Sweep {
    fn to_update(&self, _: bool) -> Update {
        Update(Arc::new(self.clone()))
    }
}

impl Program for CutSweep {
    fn to_update(&self, _: bool) -> Update {
        Update(Arc::new(self.clone()))
    }
}

/// Sweeps until the server stops.
pub(crate) fn run(node: &Arc<Node>, stopped: &Receiver<()>) {
    let mut sweeper = Sweeper {
        node,
        stopped,
        pending_pause: Duration::ZERO,
        live: BTreeMap::new(),
        due_hashes: Vec::new(),
        scanned_at: clock::now(),
    };
    while sweeper.pause(ROUND_PAUSE).and_then(|()| sweeper.round()).is_some() {}
}

/// Returns how long a sweep pauses after it has written `tombstone_count` tombstones.
pub fn sweep_pause(store: &Store, tombstone_count: usize) -> Duration {
    let is_scarce = store.is_scarce() && !mutant!("a sweep that takes the whole reserve");
    let each = if is_scarce { SCARCE_TOMBSTONE_PAUSE } else { TOMBSTONE_PAUSE };
    each * u32::try_from(tombstone_count).unwrap_or(1)
}

fn sweep_of(id: PagesId, pages: Vec<Vec<u8>>, is_last: bool) -> Sweep {
    Sweep { id, pages, is_last, now_ms: wall_clock::now_ms() }
}

/// Reads an anchor and its owner. `now_ms` decides whether the owner has expired.
fn read_owner(store: &Store, slot: SlotId, id: PagesId, now_ms: u64) -> bitcask::Result<Anchored> {
    let read = |key: &[u8]| store.record(engine_slot(slot), key);
    let Some(owner) = read(&id.anchor())?.and_then(|anchor| anchor.value) else {
        return Ok(Anchored::Gone);
    };
    if Cut::parse(&owner).is_some() {
        return Ok(Anchored::Cut);
    }
    let Some(head) = read(&owner)? else { return Ok(Anchored::Gone) };
    Ok(match Owner::of(id, head.value.as_deref(), head.expires_at_ms, now_ms) {
        Owner::Live { until_ms } => {
            let expiry = head.value.as_deref().and_then(FieldExpiry::in_head);
            let first_field_ms = expiry.map(|expiry| expiry.first_ms);
            let summary = head.value.as_deref().and_then(record_names::summarize_head);
            let page_count = summary.map_or(0, |summary| summary.page_count);
            Anchored::Live(Live { owner, version: head.lsn, until_ms, first_field_ms, page_count })
        }
        Owner::Expired | Owner::Gone => Anchored::Gone,
    })
}

/// Returns whether an anchor belongs to unused pages, or to a hash with expired fields, as of
/// `now_ms`. Returns `false` for a damaged record, because no sweep can process it.
pub(crate) fn awaits_sweep(store: &Store, slot: SlotId, id: PagesId, now_ms: u64) -> bool {
    let is_anchored =
        store.entry(engine_slot(slot), &id.anchor()).is_some_and(|it| !it.is_tombstone);
    is_anchored
        && match read_owner(store, slot, id, now_ms) {
            Ok(Anchored::Live(live)) => live.first_field_ms.is_some_and(|at_ms| at_ms <= now_ms),
            Ok(Anchored::Gone | Anchored::Cut) => true,
            Err(_) => false,
        }
}

impl Sweeper<'_> {
    fn pause(&mut self, time: Duration) -> Option<()> {
        self.pending_pause += time;
        if self.pending_pause < PAUSE_MIN {
            return Some(());
        }
        let time = std::mem::take(&mut self.pending_pause);
        if simulation::is_on() {
            clock::sleep(time);
            return Some(());
        }
        let waited = self.stopped.recv_timeout(time);
        (waited == Err(RecvTimeoutError::Timeout)).then_some(())
    }

    /// Returns the slot's epoch, if this server is its primary.
    fn own_epoch(&self, slot: SlotId) -> Option<Epoch> {
        let map = self.node.map();
        (map.slot(slot).primary_id() == Some(self.node.id)).then(|| map.slot(slot).epoch)
    }

    fn round(&mut self) -> Option<()> {
        // Delete the pages that trims have detached. Then check under the lock each collection that
        // seems to be gone, and delete its pages if it really is.
        for (slot, epoch, Garbage { suspects, cuts }) in self.scan_anchors()? {
            for id in cuts {
                self.delete_cut(slot, id)?;
            }
            let checks = suspects.iter().map(|id| sweep_of(*id, Vec::new(), false)).collect();
            let kept = self.execute(slot, checks)?;
            let gone = suspects.into_iter().filter(|id| !kept.contains(id));
            self.delete_pages(slot, epoch, gone.map(|id| (id, Vec::new())).collect())?;
        }
        Some(())
    }

    /// Scans the anchors of this primary's slots, and removes expired fields. Returns the garbage.
    fn scan_anchors(&mut self) -> Option<Vec<(SlotId, Epoch, Garbage)>> {
        let mut known = std::mem::take(&mut self.live);
        let mut all = Vec::new();
        for slot in ring_slots(self.node.store.anchored_slots()) {
            let Some(epoch) = self.own_epoch(slot) else { continue };
            let garbage = self.find_garbage(slot, known.remove(&slot).unwrap_or_default())?;
            if !garbage.suspects.is_empty() || !garbage.cuts.is_empty() {
                all.push((slot, epoch, garbage));
            }
        }
        self.publish_page_sizes();
        self.remove_expired_fields()?;
        self.scanned_at = clock::now();
        Some(all)
    }

    /// Estimates the size of each database's pages, and notes its largest collections. Only the key
    /// that owns a page shows its database, and this thread has read the owners anyway.
    fn publish_page_sizes(&self) {
        let mut sizes = PageSizes::default();
        for (slot, collections) in &self.live {
            let page_len = self.node.store.mean_page_len(engine_slot(*slot));
            for live in collections.values() {
                sizes.note(&live.owner, live.page_count * page_len);
            }
        }
        *self.node.disk.page_sizes() = sizes;
    }

    /// Pauses between two deletions. Deleting can go on for minutes, so expired fields are removed
    /// in between.
    fn pause_deleting(&mut self, time: Duration) -> Option<()> {
        self.pause(time)?;
        if clock::since(self.scanned_at) >= ROUND_PAUSE {
            // The result is dropped, because the next round finds that garbage again.
            self.scan_anchors()?;
        }
        Some(())
    }

    /// Removes the expired fields of this round's hashes, a batch of hashes at a time.
    fn remove_expired_fields(&mut self) -> Option<()> {
        let node = self.node;
        let due_hashes = std::mem::take(&mut self.due_hashes);
        let Some(remover) = node.disk.field_remover.get() else { return Some(()) };
        for batch in due_hashes.chunks(BATCH_COUNT_MAX) {
            let mut names = batch.to_vec();
            for _ in 0..REMOVAL_COUNT_MAX {
                let hash_count = names.len();
                names = remover.remove(node, &names, FIELD_COUNT_MAX);
                let field_count = hash_count + names.len() * usize::from(FIELD_COUNT_MAX);
                self.pause(sweep_pause(&node.store, field_count))?;
                if names.is_empty() {
                    break;
                }
            }
        }
        Some(())
    }

    /// Returns the slot's anchors that need a sweep, and remembers the others.
    fn find_garbage(
        &mut self,
        slot: SlotId,
        mut known: BTreeMap<PagesId, Live>,
    ) -> Option<Garbage> {
        let store = &self.node.store;
        let mut garbage = Garbage::default();
        for id in store.anchors(engine_slot(slot)).into_iter().map(PagesId) {
            // Read the anchor and its head only if the head has changed or expired since the last
            // round.
            let is_unchanged = |live: &Live| {
                let newest = store.entry(engine_slot(slot), &live.owner);
                newest.is_some_and(|it| it.lsn == live.version)
                    && live.until_ms > wall_clock::now_ms()
            };
            let (found, pause) = match known.remove(&id).filter(is_unchanged) {
                Some(live) => (Ok(Anchored::Live(live)), CHECK_PAUSE),
                None => (read_owner(store, slot, id, wall_clock::now_ms()), READ_PAUSE),
            };
            match found {
                Ok(Anchored::Live(live)) => {
                    // A removal is final, so use the clock of merges, which does not follow a
                    // sudden jump forward (R29).
                    if live.first_field_ms.is_some_and(|at_ms| at_ms <= wall_clock::merge_ms()) {
                        self.due_hashes.push(live.owner.clone());
                    }
                    self.live.entry(slot).or_default().insert(id, live);
                }
                Ok(Anchored::Cut) => garbage.cuts.push(id),
                Ok(Anchored::Gone) => {
                    garbage.suspects.push(id);
                    continue;
                }
                // Ignore the error, because the collection's readers report the damage.
                Err(_) => {}
            }
            self.pause(pause)?;
        }
        Some(garbage)
    }

    /// Deletes the pages that a large removal has detached, and then their anchor (R64), unless an
    /// update is refused.
    fn delete_cut(&mut self, slot: SlotId, id: PagesId) -> Option<()> {
        let sweep = [CutSweep { id, count_max: PAGE_COUNT_MAX }];
        loop {
            let replies = self.submit(slot, &sweep, |sweep| sweep.id)?;
            let count = replies.first().map_or(0, CutSweep::deleted_count);
            self.node.disk.swept_count.fetch_add(count as u64, Ordering::Relaxed);
            self.pause_deleting(sweep_pause(&self.node.store, count))?;
            if count < PAGE_COUNT_MAX {
                return Some(());
            }
        }
    }

    /// Deletes the pages of collections whose deletion is committed, in one scan of the slot, and
    /// then their anchors. `gone` collects the pages that are listed and not deleted yet.
    fn delete_pages(
        &mut self,
        slot: SlotId,
        epoch: Epoch,
        mut gone: BTreeMap<PagesId, Vec<Vec<u8>>>,
    ) -> Option<()> {
        let walk = (!gone.is_empty()).then(|| self.node.store.records(engine_slot(slot), Lsn(0)));
        let Some(Ok(mut walk)) = walk else { return Some(()) };
        let mut has_more = true;
        while has_more && !gone.is_empty() {
            let mut full = Vec::new();
            has_more = walk.visit_pages(|name| {
                let Some(id) = PagesId::in_name(name) else { return };
                let Some(pages) = gone.get_mut(&id) else { return };
                pages.push(name.to_vec());
                if pages.len() == PAGE_COUNT_MAX {
                    full.push(sweep_of(id, std::mem::take(pages), false));
                }
            });
            self.execute(slot, full)?.iter().for_each(|id| _ = gone.remove(id));
            self.pause_deleting(WALK_PAUSE)?;
        }
        drop(walk);
        // Delete the anchors only if the epoch is unchanged. Otherwise the listing of pages may
        // have seen an incomplete copy.
        if self.own_epoch(slot) == Some(epoch) {
            self.execute(slot, gone.into_iter().map(|(id, it)| sweep_of(id, it, true)).collect())?;
        }
        Some(())
    }

    /// Executes sweeps, a few at a time. Returns the ids of the sweeps that were not done, because
    /// they were refused or the pages are not garbage.
    fn execute(&mut self, slot: SlotId, sweeps: Vec<Sweep>) -> Option<BTreeSet<PagesId>> {
        let (mut rest, mut failed) = (&sweeps[..], BTreeSet::new());
        while !rest.is_empty() {
            let mut page_count = 0;
            let fitting = rest.iter().take(BATCH_COUNT_MAX).take_while(|sweep| {
                page_count += sweep.pages.len();
                page_count <= PAGE_COUNT_MAX
            });
            let some = rest.split_off(..fitting.count())?;
            for (sweep, reply) in some.iter().zip(self.submit(slot, some, |sweep| sweep.id)?) {
                if Sweep::is_done(&reply) {
                    let count = sweep.pages.len() + usize::from(sweep.is_last);
                    self.node.disk.swept_count.fetch_add(count as u64, Ordering::Relaxed);
                } else {
                    failed.insert(sweep.id);
                }
                self.pause_deleting(sweep_pause(&self.node.store, sweep.pages.len() + 1))?;
            }
        }
        Some(failed)
    }

    /// Gives updates to the state machine, and returns their replies.
    fn submit<P: Program>(
        &mut self,
        slot: SlotId,
        sweeps: &[P],
        id_of: fn(&P) -> PagesId,
    ) -> Option<Vec<Reply>> {
        let batch = Outcomes::unordered(sweeps.len());
        let anchors: Vec<_> = sweeps.iter().map(|sweep| id_of(sweep).anchor()).collect();
        let operations = sweeps.iter().zip(&anchors).enumerate().map(|(index, (program, key))| {
            let task = Task::Run { key, program, request: None, is_retry: false };
            Operation::new(index, slot, task)
        });
        self.node.submit(operations, &batch);
        while !batch.wait(PAUSE_MIN) {
            self.stopped.try_recv().err().filter(|error| error.is_empty())?;
        }
        let mut replies = Vec::new();
        batch.take(|_, outcome| match outcome {
            OperationOutcome::Replied(reply) => replies.push(reply),
            _ => replies.push(Reply::Unknown),
        });
        Some(replies)
    }
}
