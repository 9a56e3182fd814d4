//! Tracks what blocked clients wait for: their own server reports the waits, and the keys'
//! primaries keep them (R90).
//!
//! This is soft state. A server repeats its reports each second, and a primary forgets the reports
//! that are not repeated. So nothing is replicated, and after a failover the clients lose only
//! their place in the queue.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use crate::txn::{Step, WaitReport};
use crate::types::{Bytes, SlotId, Time};

/// How often a server repeats its reports, and how often a primary checks for expired reports.
const RENEW_EVERY: Duration = Duration::from_secs(1);

/// How long a primary keeps a report. This allows for one lost renewal.
const LIFETIME: Duration = Duration::from_secs(3);

/// How long a wait stays reported after its last client has left. A worker usually waits again
/// within this time, and then needs no new report. This is also the longest time for which a write
/// is held back needlessly.
const LINGER: Duration = Duration::from_millis(5);

/// The maximum number of distinct waits that a server reports, because it repeats them all at once.
const REPORTED_COUNT_MAX: usize = 16_384;

/// The maximum number of reports that a primary keeps for a key, because each write of the key
/// checks them all.
const KEY_REPORT_COUNT_MAX: usize = 256;

/// What one or more blocked clients wait for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientWait {
    /// The key's slot.
    pub slot: SlotId,
    /// The key.
    pub key: Bytes,
    /// The condition that the key must meet. Only the front end understands these bytes.
    pub condition: Bytes,
}

/// The waits of one server's clients. The host sends the returned steps in order.
#[derive(Debug)]
pub struct WaitReporter {
    /// The run id of this process.
    run: u64,
    /// The waits that are reported.
    clients: BTreeMap<ClientWait, Clients>,
    /// Whether some of the reported waits may have no client any more.
    has_ended_waits: bool,
    renewed_at: Time,
}

/// The clients of one wait.
#[derive(Debug)]
struct Clients {
    count: usize,
    /// When a client last ended this wait.
    left_at: Time,
}

impl WaitReporter {
    /// Returns the reporter of the process with this run id.
    #[must_use]
    pub fn new(run: u64) -> Self {
        Self { run, clients: BTreeMap::new(), has_ended_waits: false, renewed_at: Time(0) }
    }

    /// Notes that a client begins these waits. Waits beyond the reporter's limit are removed from
    /// `waits`.
    pub fn begin(&mut self, waits: &mut Vec<ClientWait>) -> Vec<(SlotId, Step)> {
        let mut steps = Vec::new();
        waits.retain(|wait| {
            if let Some(clients) = self.clients.get_mut(wait) {
                clients.count += 1;
                return true;
            }
            if self.clients.len() >= REPORTED_COUNT_MAX {
                return false;
            }
            self.clients.insert(wait.clone(), Clients { count: 1, left_at: Time(0) });
            steps.push((wait.slot, Step::Wait(wait.report(self.run))));
            true
        });
        steps
    }

    /// Notes that a client ends the waits that it has begun. A later tick reports their end.
    pub fn end(&mut self, now: Time, waits: &[ClientWait]) {
        for wait in waits {
            let Some(clients) = self.clients.get_mut(wait) else { unreachable!("it has begun") };
            clients.count -= 1;
            clients.left_at = now;
            self.has_ended_waits |= clients.count == 0;
        }
    }

    /// Returns the ends of waits and the renewals that are due.
    pub fn tick(&mut self, now: Time) -> Vec<(SlotId, Step)> {
        let mut steps = Vec::new();
        if std::mem::take(&mut self.has_ended_waits) {
            self.clients.retain(|wait, clients| {
                let is_over = clients.count == 0 && now.since(clients.left_at) >= LINGER;
                if is_over {
                    steps.push((wait.slot, Step::EndWait(wait.report(self.run))));
                }
                self.has_ended_waits |= clients.count == 0 && !is_over;
                !is_over
            });
        }
        if now.since(self.renewed_at) >= RENEW_EVERY {
            self.renewed_at = now;
            let renewal = |wait: &ClientWait| (wait.slot, Step::Wait(wait.report(self.run)));
            steps.extend(self.clients.keys().map(renewal));
        }
        steps
    }
}

impl ClientWait {
    fn report(&self, run: u64) -> WaitReport {
        WaitReport { run, key: self.key.clone(), condition: self.condition.clone() }
    }
}

/// When each condition of a key was last reported by each process.
type Reports = BTreeMap<(Bytes, u64), Time>;

/// The waits that have been reported to a primary.
#[derive(Clone, Debug, Default)]
pub struct KnownWaits {
    /// The reports by slot and key. None of the inner maps is empty.
    slots: BTreeMap<SlotId, BTreeMap<Bytes, Reports>>,
    checked_at: Time,
}

impl KnownWaits {
    /// Adds or renews a wait.
    pub fn add(&mut self, now: Time, slot: SlotId, report: WaitReport) {
        let reports = self.slots.entry(slot).or_default().entry(report.key).or_default();
        reports.insert((report.condition, report.run), now);
        if reports.len() > KEY_REPORT_COUNT_MAX {
            reports.pop_last();
        }
    }

    /// Removes a wait.
    pub fn remove(&mut self, slot: SlotId, report: WaitReport) {
        let Some(keys) = self.slots.get_mut(&slot) else { return };
        let Entry::Occupied(mut reports) = keys.entry(report.key) else { return };
        reports.get_mut().remove(&(report.condition, report.run));
        if reports.get().is_empty() {
            reports.remove();
        }
        if keys.is_empty() {
            self.slots.remove(&slot);
        }
    }

    /// Forgets the waits that were not renewed, and returns the slots that have no waits left.
    pub fn tick(&mut self, now: Time) -> Vec<SlotId> {
        let mut emptied = Vec::new();
        if now.since(self.checked_at) < RENEW_EVERY {
            return emptied;
        }
        self.checked_at = now;
        self.slots.retain(|slot, keys| {
            keys.retain(|_, reports| {
                reports.retain(|_, reported_at| now.since(*reported_at) < LIFETIME);
                !reports.is_empty()
            });
            if keys.is_empty() {
                emptied.push(*slot);
            }
            !keys.is_empty()
        });
        emptied
    }

    /// Returns the conditions for which clients wait on a key.
    #[must_use]
    pub fn conditions(&self, slot: SlotId, key: &[u8]) -> Vec<Bytes> {
        let Some(reports) = self.slots.get(&slot).and_then(|keys| keys.get(key)) else {
            return Vec::new();
        };
        let mut conditions: Vec<_> =
            reports.keys().map(|(condition, _)| condition.clone()).collect();
        conditions.dedup();
        conditions
    }

    /// Returns whether a client waits for any key of the slot.
    pub(crate) fn has_slot(&self, slot: SlotId) -> bool {
        self.slots.contains_key(&slot)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(crate) fn key_count(&self) -> usize {
        self.slots.values().map(BTreeMap::len).sum()
    }
}
