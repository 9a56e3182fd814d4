//! Injects faults into a standalone server's process: at most one disk fault, and then a crash.
//!
//! A server without syncs promises only that writes survive a kill. So its disk may be full, but
//! neither fails nor loses power.
//!
//! In each run the server is killed or loses power four times, often in the middle of a write. One
//! seed in five has `--sync never`. In half of the seeds, transactions of two keys count as large.
//!
//! Nothing that was acknowledged or read may be lost (R3), and no atomic batch may be torn (R25).
//! After a start no vote may be open (R69), and new writes must have a higher epoch than all
//! surviving records (R19). Every request must be answered. It must also be executed, unless the
//! disk has failed or was full.

use bitcask::{CrashMode, Fault, FaultKind, Store};

use super::World;
use super::process::{FOLDER, RESERVE_LEN};
use crate::plan::Policy;
use crate::queue::{MS, Nanos};

/// The longest duration of each phase: before a fault, during it, and after it.
const PHASE_MAX: Nanos = 100 * MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskFault {
    SlowSyncs,
    FailedSync,
    /// One operation of any kind fails, perhaps half done.
    FailedOperation(FaultKind),
    /// Another program fills the disk, and leaves only `free_len` bytes free.
    Full {
        free_len: u64,
    },
}

/// The faults of one process.
#[derive(Default)]
pub(super) struct Faults {
    /// Whether there has been a fault that may make requests fail.
    pub has_begun: bool,
    present: Option<DiskFault>,
    /// The number of the disk operation in which the process dies.
    dies_at: Option<u64>,
}

impl World {
    /// Lets the server work for a while before a disk fault, during it, and after it.
    pub(super) fn cause_fault(&self) {
        let mut rng = self.rng();
        self.scheduler.pause(rng.u64(..PHASE_MAX));
        let fault = match rng.u8(..10) {
            0..3 => DiskFault::Full { free_len: rng.u64(..2 * RESERVE_LEN) >> rng.u8(..4) },
            _ if self.plan.policy != Policy::Always => return,
            3..5 => DiskFault::SlowSyncs,
            5 => DiskFault::FailedSync,
            6 => DiskFault::FailedOperation(FaultKind::Eio),
            7 => DiskFault::FailedOperation(FaultKind::Enospc),
            _ => return,
        };
        self.tell(|| format!("a fault begins: {fault:?}"));
        let has_begun = fault != DiskFault::SlowSyncs;
        self.state().faults = Faults { has_begun, present: Some(fault), dies_at: None };
        match fault {
            DiskFault::SlowSyncs | DiskFault::FailedSync => {}
            DiskFault::FailedOperation(kind) => {
                self.disk.fail(Fault::once(self.disk.op_count() + rng.u64(1..20), kind));
            }
            DiskFault::Full { free_len } => {
                self.disk.set_capacity(Some(self.used_len() + free_len))
            }
        }
        self.scheduler.pause(rng.u64(..PHASE_MAX));
        self.tell(|| "the fault ends".to_owned());
        self.state().faults.present = None;
        self.disk.set_capacity(None);
        self.scheduler.pause(rng.u64(..PHASE_MAX) >> rng.u8(..4));
    }

    pub(super) fn used_len(&self) -> u64 {
        let folder = self.disk.folder(FOLDER);
        let files = folder.names().into_iter().filter_map(|name| folder.contents(&name));
        files.map(|bytes| bytes.len() as u64).sum()
    }

    /// Waits until a sync reaches the disk, and makes the sync fail if that is the current fault.
    pub(super) fn begin_sync(&self) {
        let fault = self.state().faults.present;
        let time_max = if fault == Some(DiskFault::SlowSyncs) { PHASE_MAX } else { 3 * MS };
        self.scheduler.pause(self.rng().u64(..time_max));
        if fault == Some(DiskFault::FailedSync) {
            self.disk.fail(Fault::once(self.disk.op_count() + 1, FaultKind::Eio));
        }
    }

    /// Returns whether the process has died in a disk operation. Its threads run a little longer,
    /// but reach neither the disk nor a client.
    pub(super) fn has_died(&self) -> bool {
        self.state().faults.dies_at.is_some_and(|at| self.disk.op_count() >= at)
    }

    /// Kills the process or cuts the power, during one of the next disk operations if there are
    /// any.
    pub(super) fn crash(&self, store: &Store) {
        let mut rng = self.rng();
        // Always cut the power after a failed sync, because the page cache cannot be trusted then.
        let has_failed = store.poison_cause().is_some();
        let loses_power = self.plan.policy == Policy::Always && (has_failed || rng.u8(..3) > 0);
        let mode = if loses_power { CrashMode::Any } else { CrashMode::Kept };
        self.crash_after(rng.u64(1..20), rng.u64(..PHASE_MAX), mode);
    }

    /// Crashes the process during the `op_count`th disk operation from now, or after `time_max` if
    /// that comes first.
    pub(super) fn crash_after(&self, op_count: u64, time_max: Nanos, mode: CrashMode) {
        let dies_at = self.disk.op_count() + op_count;
        self.disk.heal();
        self.disk.crash_at(dies_at);
        self.state().faults = Faults { has_begun: true, present: None, dies_at: Some(dies_at) };
        let deadline = self.scheduler.now() + time_max;
        while !self.has_died() && self.scheduler.now() < deadline {
            self.scheduler.pause(2 * MS);
        }
        let loses_power = mode != CrashMode::Kept;
        self.tell(|| if loses_power { "the power is cut" } else { "the server is killed" }.into());
        self.disk.crash(mode);
        self.disk.heal();
        self.state().faults = Faults::default();
    }
}
