//! A server's write calls, which hand its staged records to the kernel (R139).
//!
//! ```text
//! append ──▶ staged ──▶ written ──▶ synced
//!            a kill     a power cut  nothing
//!            drops it   may drop it  drops it
//! ```
//!
//! Only runs with relaxed databases distinguish the first two states. In other runs a record is
//! written when it is appended. The real engine writes at the end of each step, so with the engine
//! only the state machine's knowledge of the write is delayed.

use cluster::{Event, Position, Server};

use crate::queue::{MS, What};
use crate::world::World;

impl World {
    /// Schedules the sealing of due batches, starts a write call if records are staged, and starts
    /// a sync of the written records.
    pub(super) fn write_and_sync(&mut self, node: usize) {
        let host = &mut self.servers[node];
        if host.machine.as_ref().is_some_and(Server::has_due_batch) {
            // Sometimes delay the sealing, because a real host may give its state machine further
            // operations first.
            let at = self.now + if host.rng.bool() { 0 } else { host.rng.u64(..MS / 2) };
            self.queue.push(at, What::SealDue { node, boot: host.boot });
        }
        let appended = host.disk.appended().0;
        let is_awaited =
            host.machine.as_ref().is_some_and(|it| it.awaits_write(Position(appended)));
        if !self.plan.has_relaxed {
            host.written_upto = appended;
        } else if !host.is_writing && (appended > host.written_upto || is_awaited) {
            host.is_writing = true;
            let takes_max = match host.rng.u8(..32) {
                0 if host.slow_disk > 0 || host.full > 0 => 400 * MS,
                0 | 1 => 10 * MS,
                _ => MS / 20,
            };
            let done = What::WriteDone { node, boot: host.boot, position: appended };
            self.queue.push(self.now + host.rng.u64(..takes_max), done);
        }
        self.sync(node);
    }

    /// Makes a server seal its due batches, if it still has any.
    pub fn seal_due(&mut self, node: usize, boot: u32) {
        let host = &self.servers[node];
        let is_due = host.machine.as_ref().is_some_and(Server::has_due_batch);
        if is_due && self.is_alive(node, boot) {
            self.step(node, Event::SealDue);
        }
    }

    /// Completes a write call.
    pub fn write_done(&mut self, node: usize, boot: u32, position: u64) {
        if !self.is_alive(node, boot) || self.servers[node].disk.is_failed() {
            return;
        }
        let host = &mut self.servers[node];
        host.is_writing = false;
        host.written_upto = position;
        host.disk.write(Position(position));
        if host.machine.as_ref().is_some_and(|it| it.awaits_write(Position(position))) {
            self.step(node, Event::Written(Position(position)));
        } else {
            self.write_and_sync(node);
        }
    }
}
