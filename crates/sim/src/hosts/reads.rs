//! Simulates the reads of a host's threads. The state machine starts some of them. Others run under
//! its permits, without its knowledge.

use cluster::{Bytes, Event, Lsn, OpId, PermitSnapshot, ReadTicket, Reply, SlotId};
use node::optimistic_reads::may_report_miss;

use crate::hosts::disk::Disk;
use crate::hosts::node::put;
use crate::hosts::published::OfStorage;
use crate::queue::{MS, Nanos, What};
use crate::tell;
use crate::world::World;

/// The reads in progress at one host.
#[derive(Debug, Default)]
pub struct Reads {
    /// The reads that the state machine started, each with its result if it has already read the
    /// value.
    asked: Vec<Option<(ReadTicket, Bytes, Option<Found>)>>,
    permitted: Vec<Option<Permitted>>,
}

/// A read under a permit.
#[derive(Debug)]
struct Permitted {
    attempt: usize,
    look: PermitSnapshot,
    found: Option<Found>,
}

/// What a read found.
type Found = Result<Option<(Bytes, Lsn)>, Unreadable>;

/// The value exists but cannot be read.
#[derive(Clone, Copy, Debug)]
struct Unreadable;

impl World {
    /// Starts a read that the state machine has allowed.
    pub fn begin_read(&mut self, node: usize, ticket: ReadTicket, key: Bytes) {
        let host = &mut self.servers[node];
        let early = host.rng.bool().then(|| read(&*host.disk, ticket.slot, &key));
        let index = put(&mut host.reads.asked, (ticket, key, early));
        let (at, boot) = (self.now + self.read_takes(node), self.servers[node].boot);
        self.queue.push(at, What::ReadDone { node, boot, index });
    }

    /// Draws the duration of a read. With a slow disk or a descheduled thread, much may change
    /// before the value is returned.
    fn read_takes(&mut self, node: usize) -> Nanos {
        let host = &mut self.servers[node];
        let is_slow = host.slow_disk > 0 || host.rng.u8(..) < 4;
        host.rng.u64(2_000..=if is_slow { 800 * MS } else { 300_000 })
    }

    /// Completes a read that the state machine started.
    pub fn read_done(&mut self, node: usize, boot: u32, index: usize) {
        if !self.is_alive(node, boot) {
            return;
        }
        let host = &mut self.servers[node];
        let (ticket, key, early) = host.reads.asked[index].take().expect("a read");
        host.disk.set_clock(self.now / MS);
        let found = early.unwrap_or_else(|| read(&*host.disk, ticket.slot, &key));
        let event = match found {
            Ok(value) => Event::ReadDone { ticket, value },
            Err(Unreadable) => Event::ReadFailed(ticket),
        };
        self.step(node, event);
    }

    /// Starts a read under a permit, if there is one, and returns whether it did. Now and then the
    /// host asks the state machine anyway.
    pub fn try_read_by_permit(&mut self, node: usize, attempt: usize) -> bool {
        let (slot, host) = (self.attempts[attempt].slot, &mut self.servers[node]);
        let Some(machine) = host.machine.as_ref().filter(|_| host.rng.u8(0..4) > 0) else {
            return false;
        };
        let permits = machine.permits();
        let Some(look) = permits.snapshot(slot, host.local(self.now)) else { return false };
        if !permits.covers(slot, &self.attempts[attempt].key) {
            return false;
        }
        let index = put(&mut host.reads.permitted, Permitted { attempt, look, found: None });
        let boot = host.boot;
        self.schedule_read_step(node, boot, index);
        true
    }

    /// Schedules the next step of a read under a permit. The thread reads the value in one step,
    /// and replies in another.
    fn schedule_read_step(&mut self, node: usize, boot: u32, index: usize) {
        // The next step often follows at once, because the point is only to test that the two steps
        // are separate.
        let takes = match self.servers[node].rng.bool() {
            true => 0,
            false => self.read_takes(node),
        };
        self.queue.push(self.now + takes, What::Permitted { node, boot, index });
    }

    /// Executes a step of a read under a permit.
    pub fn permitted(&mut self, node: usize, boot: u32, index: usize) {
        if !self.is_alive(node, boot) {
            return;
        }
        let host = &mut self.servers[node];
        let mut begun = host.reads.permitted[index].take().expect("a read");
        let a = &self.attempts[begun.attempt];
        let Some(found) = begun.found.take() else {
            host.disk.set_clock(self.now / MS);
            let found = read(&*host.disk, a.slot, &a.key);
            if matches!(found, Ok(None))
                && !may_report_miss(&OfStorage(&*host.disk), a.slot, &a.key)
            {
                return self.ask_machine(node, begun.attempt);
            }
            begun.found = Some(found);
            host.reads.permitted[index] = Some(begun);
            return self.schedule_read_step(node, boot, index);
        };
        let Permitted { attempt, look, .. } = begun;
        let permits = host.machine.as_ref().map(|machine| machine.permits());
        let now = host.local(self.now);
        let key = &self.attempts[attempt].key;
        match found {
            Ok(value)
                if permits
                    .is_some_and(|it| it.confirm(look, now) && it.placements().admits(key)) =>
            {
                tell!(self, "s{} answers op {attempt} by its permit", node + 1);
                self.tally.permitted += 1;
                self.reply(node, OpId(attempt as u64), Reply::Value(value));
            }
            _ => self.ask_machine(node, attempt),
        }
    }
}

/// Reads a key's newest published value.
fn read(disk: &dyn Disk, slot: SlotId, key: &[u8]) -> Found {
    let is_live = disk.newest(slot, key).is_some_and(|entry| entry.is_live);
    match disk.read(slot, key) {
        None if is_live => Err(Unreadable),
        // A deleted or expired key has no value, whatever the disk still holds.
        record => Ok(record.filter(|_| is_live).and_then(|r| Some((r.value?, r.lsn)))),
    }
}
