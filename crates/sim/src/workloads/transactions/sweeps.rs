//! Drives the production [`Sweep`], which deletes the pages of collections that no longer exist. In
//! a real server, `node`'s sweeper drives it (R54).
//!
//! This driver is less careful wherever that must be safe: it also tries to sweep live collections,
//! its updates may be late, and two sweeps of one collection may overlap. A sweep starts from a
//! collection's *anchor*, the record that leads from its pages back to its key.

use std::sync::Arc;

use cluster::{
    Ask, Bytes, Compute, Current, CutSweep, Entry, Epoch, NewState, Record, Records, Refusal,
    Reply, SlotId, Sweep, Update,
};
use record_names::{Cut, PagesId};

use super::steps::Waiter;
use super::{BURST_EVERY, Happening};
use crate::hosts::asks::Owner;
use crate::queue::{MS, Nanos, What};
use crate::world::World;

/// The time between two rounds of sweeps at a server.
const ROUND_EVERY: Nanos = 700 * MS;

/// The sweep of one collection.
#[derive(Debug)]
pub struct Sweeping {
    node: usize,
    boot: u32,
    slot: SlotId,
    epoch: Epoch,
    anchor: Record,
    /// Whether the anchor is treated as that of a *cut*, a detached part of a collection (R64).
    is_cut: bool,
    /// The pages that are still to be deleted, once they are listed.
    pages: Option<Vec<Vec<u8>>>,
}

/// A sweep with a planted defect: it uses the anchor as it was listed, and does not read it again.
#[derive(Debug)]
struct StaleAnchorSweep(Sweep, Record);

/// The records as a [`StaleAnchorSweep`] sees them, with the outdated anchor.
struct Outdated<'a>(&'a mut dyn Records, &'a Record);

impl Compute for StaleAnchorSweep {
    fn byte_len(&self) -> usize {
        self.0.byte_len()
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        self.0.run(slot, key, &mut Outdated(records, &self.1))
    }
}

impl Records for Outdated<'_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.0.slot_of(key)
    }

    fn read(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        self.0.read(slot, key, look)
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        self.0.newest(slot, key, now_ms)
    }

    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState) {
        self.0.write(slot, key, state);
    }

    fn peek(&mut self, slot: SlotId, key: &[u8]) -> Result<Option<Record>, Refusal> {
        if *key == *self.1.key { Ok(Some(self.1.clone())) } else { self.0.peek(slot, key) }
    }
}

impl World {
    /// Returns a slot's epoch if the server's own map names it as the slot's primary.
    fn own_epoch(&self, node: usize, slot: SlotId) -> Option<Epoch> {
        let host = &self.servers[node];
        let members = host.machine.as_ref()?.map().slot(slot);
        (members.primary_id() == Some(host.id)).then_some(members.epoch)
    }

    /// Returns the published pages and anchors of a slot at a server.
    fn list_pages(&self, node: usize, slot: SlotId) -> impl Iterator<Item = Record> + use<> {
        let all = self.servers[node].disk.published(slot).into_iter();
        all.filter(|record| record.value.is_some() && record_names::is_page(&record.key))
    }

    /// Lets a server begin a sweep for each anchor of the slots that it leads.
    pub(super) fn begin_sweeps(&mut self, node: usize) {
        self.queue.push(self.now + ROUND_EVERY, What::Transactions(node, Happening::Sweep(node)));
        let mut slots: Vec<_> = self.transactions.workload.keys.iter().map(|it| it.0).collect();
        slots.sort_unstable();
        slots.dedup();
        for slot in slots {
            let Some(epoch) = self.own_epoch(node, slot) else { continue };
            for anchor in self.list_pages(node, slot).filter(|it| *it.key == id_of(it).anchor()) {
                let boot = self.servers[node].boot;
                let attempt = self.attempts.len();
                // A quarter of the cuts get the update meant for whole collections, which must do
                // them no harm.
                let is_cut = anchor.value.as_deref().and_then(Cut::parse).is_some()
                    && self.transactions.rng.u8(..4) > 0;
                self.send_sweep(Sweeping { node, boot, slot, epoch, anchor, is_cut, pages: None });
                self.attempts[attempt].held_until =
                    self.now + self.transactions.rng.u64(..BURST_EVERY);
            }
        }
    }

    /// Sends a sweep's next update.
    fn send_sweep(&mut self, mut sweeping: Sweeping) {
        let count = self.transactions.rng.usize(2..50);
        let pages =
            sweeping.pages.as_mut().map(|all| all.split_off(all.len().saturating_sub(count)));
        let is_last = sweeping.pages.as_ref().is_some_and(Vec::is_empty);
        let Sweeping { node, slot, ref anchor, .. } = sweeping;
        let (id, pages, key) =
            (id_of(anchor), pages.unwrap_or_default(), Bytes::clone(&anchor.key));
        let sweep = Sweep { id, pages, is_last, now_ms: self.now / MS };
        let update = match cluster::is_planted("a sweep that trusts its listing") {
            _ if sweeping.is_cut => Update(Arc::new(CutSweep { id, count_max: count.div_ceil(6) })),
            true => Update(Arc::new(StaleAnchorSweep(sweep, anchor.clone()))),
            false => Update(Arc::new(sweep)),
        };
        if !is_last {
            let number = self.transactions.next_number();
            self.transactions.sweeps.insert(number, sweeping);
            self.await_next_attempt(Waiter::Sweep(number));
        }
        self.ask(
            Owner::Transactions(node),
            0,
            node,
            slot,
            key,
            Ask::Update { update, request: None },
        );
    }

    pub(super) fn continue_sweep(&mut self, number: usize, reply: &Reply) {
        let mut sweeping = self.transactions.sweeps.remove(&number).unwrap();
        let Sweeping { node, boot, slot, epoch, ref anchor, .. } = sweeping;
        let is_own = self.is_alive(node, boot) && self.own_epoch(node, slot) == Some(epoch);
        if is_own && sweeping.is_cut && CutSweep::deleted_count(reply) > 0 {
            self.send_sweep(sweeping);
        } else if is_own && Sweep::is_done(reply) {
            let is_its = |it: &Record| id_of(it) == id_of(anchor) && it.key != anchor.key;
            let list = || self.list_pages(node, slot).filter(is_its).map(|it| it.key.to_vec());
            sweeping.pages.get_or_insert_with(|| list().collect());
            self.send_sweep(sweeping);
        }
    }
}

fn id_of(record: &Record) -> PagesId {
    PagesId::in_name(&record.key).unwrap()
}
