//! The entry points to the state machine. Leases expire if their events are delayed, while bulk
//! work can wait. So a caller chooses how it waits for the lock, and whether its thread may sync.
//!
//! | function | for | waits for the lock | may sync |
//! |---|---|---|---|
//! | `run`, `handle` | events that leases depend on | without yielding | yes |
//! | `run_without_sync` | the ticker, the leader search, history requests | without yielding | no |
//! | `run_bulk_work` | other servers' records | yielding the processor | yes |

use std::sync::{Arc, MutexGuard};
use std::time::Instant;

use cluster::{Event, Server};

use crate::host::effects::Effects;
use crate::host::machine::Core;
use crate::node::Node;
use crate::storage::adapter::NodeStorage;
use crate::storage::sync::SyncBy;

impl Node {
    /// Runs `work` under the lock, and then executes the effects. The inbox is left to other
    /// threads, because the callers of this function handle leases and must not be delayed.
    pub(crate) fn run(self: &Arc<Self>, work: impl FnOnce(&mut Core)) {
        let effects = Self::step(self.lock(), work);
        self.host.inbox.wake_helper();
        self.execute(effects, SyncBy::ThisThread);
    }

    /// Like [`run`](Self::run), for callers that must not wait for the disk, such as the ticker. It
    /// leaves syncs to the helper thread.
    pub(crate) fn run_without_sync(self: &Arc<Self>, work: impl FnOnce(&mut Core)) {
        let effects = Self::step(self.lock(), work);
        self.host.inbox.wake_helper();
        self.execute(effects, SyncBy::Helper);
    }

    /// Makes all members sync this primary's relaxed writes now, because the caller is about to
    /// wait for their commit (R170).
    pub(crate) fn hurry_syncs(&self) {
        self.with_core(|core| core.machine.hurry_syncs());
        // Request a step soon, because the state machine acts on the request only in its next step.
        self.host.inbox.push_turn();
    }

    /// Like [`run`](Self::run), for bulk work that may wait for the processor.
    pub(crate) fn run_bulk_work(self: &Arc<Self>, work: impl FnOnce(&mut Core)) {
        let effects = Self::step(self.lock_for_bulk_work(), work);
        self.execute(effects, SyncBy::ThisThread);
        self.serve_inbox();
    }

    /// Gives the state machine one event.
    pub(crate) fn handle(self: &Arc<Self>, event: Event) {
        self.run(|core| core.step(event));
    }

    /// Runs `work`, releases the lock, and returns the effects for the caller to execute.
    pub(super) fn step(mut core: MutexGuard<'_, Core>, work: impl FnOnce(&mut Core)) -> Effects {
        let begun_at = Instant::now();
        work(&mut core);
        let effects = core.end();
        core.turns.end_hold(begun_at);
        effects
    }

    /// Calls `inspect` under the lock, with read-only access.
    pub(crate) fn inspect<T>(&self, inspect: impl FnOnce(&Core) -> T) -> T {
        self.with_core(|core| inspect(core))
    }

    /// Calls `work` under the lock. `work` must not step the state machine, because no effects are
    /// executed afterwards.
    pub(crate) fn with_core<T>(&self, work: impl FnOnce(&mut Core) -> T) -> T {
        let found = work(&mut self.lock());
        self.host.inbox.wake_helper();
        found
    }

    /// Like [`inspect`](Self::inspect), for questions that the state machine answers from its
    /// records.
    pub(crate) fn inspect_stored<T>(&self, inspect: impl FnOnce(&Server, &NodeStorage) -> T) -> T {
        self.inspect(|core| inspect(&core.machine, &core.storage))
    }

    /// Like [`inspect_stored`](Self::inspect_stored), for reads of values, which use the storage's
    /// buffer.
    pub(crate) fn read_stored<T>(&self, read: impl FnOnce(&Server, &mut NodeStorage) -> T) -> T {
        self.with_core(|core| read(&core.machine, &mut core.storage))
    }

    /// Reports a finished sync, and submits the writes that waited for it in the inbox.
    pub(crate) fn report_durable(self: &Arc<Self>, position: u64) {
        self.run_bulk_work(|core| {
            core.mark_durable(position);
            self.host.inbox.deliver_some_to(core);
        });
    }
}
