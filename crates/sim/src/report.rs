//! The result of a run.

use std::fmt;
use std::time::Duration;

use crate::queue::Nanos;

/// A violation of a promise or an invariant.
#[derive(Clone, Debug)]
pub struct Violation {
    /// When the violation was found.
    pub at: Nanos,
    /// The description, with server and slot.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.6} s  {}", self.at as f64 / 1e9, self.what)
    }
}

/// The metrics of a run, or the sums of many runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The run's seed.
    pub seed: u64,
    /// The first violation.
    pub violation: Option<Violation>,
    /// The plan and the faults, one line each.
    pub faults: Vec<String>,
    /// The lines of the trace that were kept.
    pub trace: Vec<String>,
    /// The clients' history as JSON lines, if it was requested.
    pub history: String,
    /// Real time spent.
    pub real: Duration,
    /// Virtual time simulated.
    pub lived: Nanos,
    /// Virtual time from the end of the faults until the cluster had fully recovered.
    pub healed_in: Nanos,
    /// Steps of state machines.
    pub steps: u64,
    /// Changes of slots' epochs.
    pub changes: u64,
    /// Decisions of the coordinator to grow, to shrink or to level the ring.
    pub elastic: u64,
    /// How often a database changed its placement.
    pub placement_changes: u64,
    /// How often a pinned slot got a preferred primary.
    pub preferences: u64,
    /// Scans of a pinned database that have ended.
    pub scans: u64,
    /// Applications that were removed.
    pub removals: u64,
    /// Applications that an operator has closed.
    pub closings: u64,
    /// Swaps of two applications by `app swap`.
    pub swaps: u64,
    /// Applications that were rewound.
    pub rewinds: u64,
    /// Applications that were copied for a change of placement.
    pub reshapes: u64,
    /// Applications that a restore has filled.
    pub application_restores: u64,
    /// Values that the clients of applications have read.
    pub application_reads: u64,
    /// Forwarded requests that were refused because their application was gone.
    pub late_requests: u64,
    /// Clients' attempts that succeeded.
    pub ok: u64,
    /// Reads that were served under a permit, and so bypassed the state machine.
    pub permitted: u64,
    /// Commands of pipelines that were executed.
    pub routed: u64,
    /// Requests that coordinators of transactions have executed.
    pub transactions: u64,
    /// Requests that were executed in a group of two or more.
    pub members: u64,
    /// Writes that have shared a batch at their primary.
    pub shared_writes: u64,
    /// Events that subscribers have received.
    pub events: u64,
    /// Keys that were evicted.
    pub evictions: u64,
    /// The recorder's snapshots that could be restored, and those that were incomplete.
    pub restore_points: u64,
    pub incomplete_restore_points: u64,
    /// How often a restore point was read from a base and compared with what was committed.
    pub restored_points: u64,
    /// How often a chain of the history (a base and its increments) has ended.
    pub chain_ends: u64,
    /// Writes that were answered before their syncs.
    pub promises: u64,
    /// Writes that were answered before their syncs and then lost in a power cut.
    pub lost_promises: u64,
    /// Clients' attempts that were refused.
    pub refused: u64,
    /// Clients' attempts that ended with an unknown outcome or a lost connection.
    pub unknown: u64,
    /// Slots that lost their last complete copy in a way that the plan allows.
    pub excused: u64,
    /// Disks that were restored from old images (snapshots of the disk).
    pub restores: u64,
    /// Restored disks whose image was taken in the middle of copying a slot.
    pub unfinished_restores: u64,
    /// Folders in which servers have set their files aside.
    pub folders_aside: u64,
    /// Forked slots: those that were served from an outdated copy.
    pub forks: u64,
    /// Forked slots whose lost records could not be distinguished from uncommitted leftovers.
    pub undecidable: u64,
    /// Runs that ended because a deleted value came back, after a server had logged that this key
    /// might (R81).
    pub revived: u64,
    /// Operations begun while the faults lasted, and how many of them completed before the faults
    /// ended.
    pub during: (u64, u64),
    /// Operations whose outcome stayed unknown.
    pub info: u64,
}

impl Report {
    /// Adds the metrics of another run.
    pub fn add(&mut self, other: &Self) {
        self.real += other.real;
        self.lived += other.lived;
        self.healed_in += other.healed_in;
        self.steps += other.steps;
        self.changes += other.changes;
        self.elastic += other.elastic;
        self.placement_changes += other.placement_changes;
        self.preferences += other.preferences;
        self.scans += other.scans;
        self.removals += other.removals;
        self.closings += other.closings;
        self.swaps += other.swaps;
        self.rewinds += other.rewinds;
        self.reshapes += other.reshapes;
        self.application_restores += other.application_restores;
        self.application_reads += other.application_reads;
        self.late_requests += other.late_requests;
        self.ok += other.ok;
        self.permitted += other.permitted;
        self.routed += other.routed;
        self.transactions += other.transactions;
        self.members += other.members;
        self.shared_writes += other.shared_writes;
        self.events += other.events;
        self.evictions += other.evictions;
        self.restore_points += other.restore_points;
        self.incomplete_restore_points += other.incomplete_restore_points;
        self.restored_points += other.restored_points;
        self.chain_ends += other.chain_ends;
        self.promises += other.promises;
        self.lost_promises += other.lost_promises;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.excused += other.excused;
        self.restores += other.restores;
        self.unfinished_restores += other.unfinished_restores;
        self.folders_aside += other.folders_aside;
        self.forks += other.forks;
        self.undecidable += other.undecidable;
        self.revived += other.revived;
        self.during.0 += other.during.0;
        self.during.1 += other.during.1;
        self.info += other.info;
    }
}
