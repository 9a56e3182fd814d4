//! Counts what a run has done, and checks whether that is enough to be meaningful.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::fault::Kind;
use crate::users::DENIALS;
use harness::workloads::jobs;
use harness::workloads::ledger;
use sim::check::history::{Operation, Status, Told};

/// How many operations must succeed for each fault, so that the history says something about it.
/// This is no test of speed: even a slow machine does ten times as many.
const OK_COUNT_PER_FAULT_MIN: usize = 100;
/// How many operations of the Redis clients, which are few, must succeed for each fault.
const REDIS_COUNT_PER_FAULT_MIN: usize = 10;
/// The largest percentage of operations whose outcome may be unknown.
const UNKNOWN_PERCENT_MAX: f64 = 2.0;
/// A run that is at least this long must include every kind of fault.
const COMPLETE_FROM: Duration = Duration::from_secs(115);

/// The counts of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Metrics {
    /// The number of rounds.
    pub(crate) round_count: usize,
    /// How long clients worked, excluding the time in which no server ran.
    pub(crate) worked: Duration,
    /// The operations that succeeded under faults.
    pub(crate) ok_count: usize,
    /// The operations that were refused without effect.
    pub(crate) refused_count: usize,
    /// The operations whose outcome is unknown.
    pub(crate) unknown_count: usize,
    /// The successful operations of the Redis clients.
    pub(crate) redis_count: usize,
    /// The operations of the bank's clients, by kind.
    pub(crate) bank_counts: BTreeMap<&'static str, usize>,
    /// The operations of the queue's clients, by kind.
    pub(crate) queue_counts: BTreeMap<&'static str, usize>,
    /// All operations that were checked, including the final reads.
    pub(crate) judged_count: usize,
    /// The number of faults of each kind.
    pub(crate) faults: BTreeMap<Kind, usize>,
    /// The number of joins, leaves and rebalances.
    pub(crate) movement_count: usize,
    /// How often the ring grew and shrank by itself.
    pub(crate) grown_count: usize,
    pub(crate) shrunk_count: usize,
    /// The number of faults that overlapped with another.
    pub(crate) together_count: usize,
    /// How many packets were delayed, and how many of those were overtaken by a later one.
    pub(crate) late_counts: (u64, u64),
    /// The number of records that were compared between copies.
    pub(crate) record_count: usize,
    /// The longest time that the cluster took to become whole after a round.
    pub(crate) healed_max: Duration,
}

impl Metrics {
    /// Counts the operations that clients recorded under faults.
    pub(crate) fn note(&mut self, operations: &[Operation], worked: Duration) {
        let count = |status| operations.iter().filter(|o| o.status == status).count();
        let is_conflict = |o: &&Operation| o.told == Some(Told::Condition);
        self.ok_count += count(Status::Ok);
        self.unknown_count += count(Status::Info);
        self.refused_count += count(Status::Fail) - operations.iter().filter(is_conflict).count();
        self.worked += worked;
    }

    /// Returns the total number of faults.
    pub(crate) fn fault_count(&self) -> usize {
        self.faults.values().sum()
    }

    /// Returns the reasons why the run has tested too little or has exceeded a limit.
    pub(crate) fn complaints(&self, deck: &[Kind], length: Duration) -> Vec<String> {
        let mut complaints = Vec::new();
        if self.ok_count < OK_COUNT_PER_FAULT_MIN * self.fault_count() {
            complaints.push(format!(
                "fewer than {OK_COUNT_PER_FAULT_MIN} operations were done for each fault"
            ));
        }
        if self.redis_count < REDIS_COUNT_PER_FAULT_MIN * self.fault_count() {
            complaints.push(format!(
                "fewer than {REDIS_COUNT_PER_FAULT_MIN} requests of Redis clients were done for each fault"
            ));
        }
        let is_rare = |kind: &&str| self.bank_counts.get(kind) < Some(&self.fault_count());
        let rare = ledger::KINDS.into_iter().filter(is_rare);
        complaints.extend(rare.map(|kind| format!("the bank had more faults than {kind}")));
        let is_rare = |kind: &&str| self.queue_counts.get(kind) < Some(&self.fault_count());
        let rare = jobs::KINDS.into_iter().filter(is_rare);
        complaints.extend(rare.map(|kind| format!("the queue had more faults than {kind}")));
        if self.unknown_percent() > UNKNOWN_PERCENT_MAX {
            complaints.push(format!("more than {UNKNOWN_PERCENT_MAX} % of unknown outcome"));
        }
        let is_late = |kind: &Kind| kind.is_delay() && self.faults.contains_key(kind);
        if deck.iter().any(is_late) && self.late_counts.1 == 0 {
            complaints.push("no packet came after a later one".to_owned());
        }
        let missing = deck.iter().filter(|kind| !self.faults.contains_key(*kind));
        if length >= COMPLETE_FROM {
            complaints.extend(missing.map(|kind| format!("no fault of the kind {}", kind.name())));
            if !self.queue_counts.contains_key(DENIALS) {
                complaints.push("no script of the queue was denied".to_owned());
            }
        }
        complaints
    }

    fn ok_rate(&self) -> f64 {
        self.ok_count as f64 / self.worked.as_secs_f64().max(0.001)
    }

    fn unknown_percent(&self) -> f64 {
        let count = self.ok_count + self.refused_count + self.unknown_count;
        100.0 * self.unknown_count as f64 / count.max(1) as f64
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "rounds                    {:>9}", self.round_count)?;
        writeln!(f, "operations judged         {:>9}", self.judged_count)?;
        writeln!(f, "done a second             {:>9.0}", self.ok_rate())?;
        writeln!(f, "done for Redis clients    {:>9}", self.redis_count)?;
        for (kind, count) in &self.bank_counts {
            writeln!(f, "bank: {kind:<20}{count:>9}")?;
        }
        for (kind, count) in &self.queue_counts {
            writeln!(f, "queue: {kind:<19}{count:>9}")?;
        }
        writeln!(f, "refused                   {:>9}", self.refused_count)?;
        writeln!(
            f,
            "unknown                   {:>9}  ({:.2} %)",
            self.unknown_count,
            self.unknown_percent()
        )?;
        writeln!(f, "joins, leaves, rebalances {:>9}", self.movement_count)?;
        let (grown, shrunk) = (self.grown_count, self.shrunk_count);
        writeln!(f, "grown by itself           {grown:>9}  (shrunk {shrunk} times)")?;
        writeln!(f, "records of copies alike   {:>9}", self.record_count)?;
        writeln!(f, "whole again within        {:>9.1} s", self.healed_max.as_secs_f64())?;
        let (late, overtaken) = self.late_counts;
        writeln!(f, "packets held up           {late:>9}  ({overtaken} came after a later one)")?;
        let (count, together) = (self.fault_count(), self.together_count);
        writeln!(f, "faults                    {count:>9}  ({together} beside another one)")?;
        let named = self.faults.iter().map(|(kind, count)| format!("{} {count}", kind.name()));
        write!(f, "  {}", named.collect::<Vec<_>>().join(", "))
    }
}
