//! Caches the key counts that other servers have reported, so that `INFO keyspace` never waits for
//! another server.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bitcask::KeyCounts;
use records::questions::ClientsQuestion;
use resp::Arg;

use crate::peers::exchange::Exchange;
use crate::shared::Shared;

/// Each other server's latest counts of the keys for which it is the primary, by database.
#[derive(Debug, Default)]
pub(crate) struct ReportedCounts(Mutex<BTreeMap<u128, Vec<KeyCounts>>>);

pub(crate) fn counts_of(live: usize, expiring: usize) -> KeyCounts {
    let mut counts = KeyCounts::default();
    counts.live = live;
    counts.expiring = expiring;
    counts
}

fn parse<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

impl ReportedCounts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u128, Vec<KeyCounts>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores another server's report. Returns `None` if the report is invalid.
    pub(crate) fn take_report(&self, words: &[Arg<'_>]) -> Option<()> {
        let (server, numbers) = words.split_first()?;
        let counts = numbers
            .as_chunks()
            .0
            .iter()
            .map(|[live, expiring]| Some(counts_of(parse(live)?, parse(expiring)?)));
        self.lock().insert(parse(server)?, counts.collect::<Option<_>>()?);
        Some(())
    }
}

impl Exchange {
    /// Reports to the other servers, for each database, the number of keys for which `server` is
    /// the primary.
    pub fn report_key_counts(&self, server: u128, counts: &[KeyCounts]) {
        let numbers = counts.iter().flat_map(|it| [it.live.to_string(), it.expiring.to_string()]);
        let words = [server.to_string()].into_iter().chain(numbers);
        let words: Vec<_> = words.map(|word| Arg::from(word.into_bytes())).collect();
        self.ask_peers(ClientsQuestion::KeyCounts, &words);
    }
}

impl Shared {
    /// Adds the other servers' last counts to `sums`, by database.
    pub fn add_reported_key_counts(&self, sums: &mut Vec<KeyCounts>) {
        for report in self.key_counts.lock().values() {
            sums.resize(sums.len().max(report.len()), KeyCounts::default());
            for (sum, counts) in sums.iter_mut().zip(report) {
                sum.live = sum.live.saturating_add(counts.live);
                sum.expiring = sum.expiring.saturating_add(counts.expiring);
            }
        }
    }

    /// Forgets the counts of servers that are no longer primaries. Their successors count the keys.
    pub fn retain_key_counts(&self, is_primary: impl Fn(u128) -> bool) {
        self.key_counts.lock().retain(|server, _| is_primary(*server));
    }
}
