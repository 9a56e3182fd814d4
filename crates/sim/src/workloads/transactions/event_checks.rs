//! Checks keyspace notifications (R70, R71). Each event carries the number of the run that caused
//! it.
//!
//! * An event is heard only after its commit, and once.
//! * A subscriber that stays connected receives the events of all requests that began after it
//!   subscribed. The events of each key arrive in the order of the key's records.
//! * A rolling restart disconnects no subscriber of a server that keeps running.

use std::collections::{BTreeMap, BTreeSet};

use cluster::feed::Event;
use cluster::{Bytes, Lsn, Reply, SlotId};

use super::Transactions;
use super::workload::{Kind, run_in};
use crate::hosts::feed::Subscription;
use crate::queue::SECOND;
use crate::world::World;

impl Transactions {
    /// Returns the keys with their slots.
    pub fn keys(&self) -> &[(SlotId, Bytes)] {
        &self.workload.keys
    }
}

fn run_of(what: &[u8]) -> Option<usize> {
    what.first().is_some_and(u8::is_ascii_digit).then(|| run_in(what))
}

impl World {
    /// Returns whether the faults have caused a permitted loss of data, after which events are not
    /// checked.
    fn has_lost_data(&self) -> bool {
        let mut slots = self.truth.iter();
        self.transactions.has_lost_ledger || slots.any(|it| it.is_excused || it.was_recovered())
    }

    /// Returns the lsn of the first committed record of `key` that `run` has written.
    fn lsn_of_run(&self, key: usize, run: usize) -> Option<Lsn> {
        let (slot, name) = &self.transactions.keys()[key];
        let mut records = self.truth[usize::from(slot.index())].records_of(name);
        records.find(|it| it.value.as_deref().map(run_in) == Some(run)).map(|it| it.lsn)
    }

    /// Checks an event at the moment when a subscriber hears it.
    pub fn check_event(&mut self, event: Event<'_>) {
        self.tally.events += 1;
        let keys = self.transactions.keys();
        let Some(key) = keys.iter().position(|(_, name)| **name == *event.name) else { return };
        let Some(number) = run_of(event.what) else { return };
        let run = self.transactions.workload.runs.lock().unwrap()[number].clone();
        // Runs in groups are skipped, because a later member of the group may have replaced the
        // value.
        let is_stored = run.puts.contains(&key) && run.group.len() <= 1;
        if is_stored && self.lsn_of_run(key, number).is_none() && !self.has_lost_data() {
            self.fail(format!("R70: run {number} is announced, and not committed"));
        }
    }

    /// Describes an event that a connected subscriber lacks, if there is one. This is no violation
    /// yet: the event may still arrive, or the server may find the gap.
    pub fn missing_event(&self) -> Option<String> {
        let in_force_at = self.feeds.in_force_at.filter(|_| !self.has_lost_data())?;
        let all = &self.transactions;
        let runs = all.workload.runs.lock().unwrap();
        let is_connected =
            |it: &&Subscription| !it.is_disconnected && self.is_alive(it.node, it.boot);
        for subscription in self.feeds.subscriptions.iter().filter(is_connected) {
            let found =
                self.disorder_in(subscription).or_else(|| self.stale_value_in(subscription));
            if found.is_some() {
                return found;
            }
            if !self.plan.has_notifications() {
                continue;
            }
            let mut sent_before = BTreeSet::new();
            let mut expected = BTreeMap::<(usize, &[u8]), usize>::new();
            for sent in all.sent.iter().filter(|sent| sent_before.insert(sent.request)) {
                let request = &all.requests[sent.request];
                match &sent.reply {
                    _ if sent.call <= subscription.since.max(in_force_at) => {}
                    Some((_, Reply::Updated { reply, has_written: true })) if !reply.is_empty() => {
                        let run = &runs[run_in(reply)];
                        let changed = run.puts.iter().chain(&run.delete);
                        expected.extend(changed.map(|key| ((*key, &reply[..]), 1)));
                    }
                    Some((_, Reply::Stored(_) | Reply::Replaced(_)))
                        if request.kind == Kind::Put =>
                    {
                        *expected.entry((request.keys[0], b"set")).or_default() += 1;
                    }
                    _ => {}
                }
            }
            for ((key, what), count) in expected {
                let heard = subscription.heard.get(&all.keys()[key].1).into_iter().flatten();
                if heard.filter(|it| *it == what).count() < count {
                    let server = subscription.node + 1;
                    let what = what.escape_ascii();
                    return Some(format!(
                        "R70: a subscriber at s{server} lacks `{what}` of key {key}"
                    ));
                }
            }
        }
        None
    }

    /// Describes a key whose events a subscriber has heard out of order. A replaced primary may
    /// cause such disorder just before the gap in its events is found.
    fn disorder_in(&self, subscription: &Subscription) -> Option<String> {
        for (key, (_, name)) in self.transactions.keys().iter().enumerate() {
            let heard = subscription.heard.get(name).into_iter().flatten();
            let lsns = heard.filter_map(|what| self.lsn_of_run(key, run_of(what)?));
            if !subscription.has_lagged && !lsns.is_sorted() {
                return Some(format!(
                    "R70: s{} hears of key {key} out of order",
                    subscription.node + 1
                ));
            }
        }
        None
    }

    /// Checks what each subscriber has heard.
    pub fn check_subscriptions(&mut self) {
        let found = self.feeds.subscriptions.iter().find_map(|it| self.fault_in(it));
        if let Some(what) = found.filter(|_| !self.has_lost_data()) {
            self.fail(what);
        }
    }

    fn fault_in(&self, subscription: &Subscription) -> Option<String> {
        let server = subscription.node + 1;
        for (key, (slot, name)) in self.transactions.keys().iter().enumerate() {
            let heard = subscription.heard.get(name).into_iter().flatten();
            let runs: Vec<_> = heard.clone().filter_map(|what| run_of(what)).collect();
            if runs.iter().collect::<BTreeSet<_>>().len() < runs.len() {
                return Some(format!("R70: s{server} hears an event of key {key} twice"));
            }
            let records = self.truth[usize::from(slot.index())].records_of(name);
            let expiring_count = records.filter(|it| it.expires_at_ms.is_some()).count();
            if heard.filter(|what| *what == b"expired").count() > expiring_count {
                return Some(format!("R71: key {key} expires more often than it can"));
            }
        }
        // Without faults, a subscriber must never have to subscribe again. A process's first second
        // is exempt, because it then learns of the frames that it has missed.
        let all = &self.feeds.subscriptions;
        let first =
            all.iter().find(|it| (it.node, it.boot) == (subscription.node, subscription.boot))?;
        let settled_at = first.since.max(self.feeds.in_force_at?) + SECOND;
        if self.plan.kinds.is_empty() && subscription.since > settled_at {
            return Some(format!("R70: a restart has disconnected the subscriber at s{server}"));
        }
        None
    }
}
