//! Lets primaries compare their coldest keys (those first in line for eviction), so that a primary
//! with only hot keys evicts none (R94).
//!
//! When a pool (the databases that share a limit) exceeds its limit, each primary evicts a portion
//! of the excess, and that portion is at least one key. This is too coarse if the whole excess is a
//! few large values. So each primary reports its coldest remaining keys to the others. A primary
//! spares a key that it has chosen for eviction (a *victim*) as long as colder keys at other
//! primaries cover the whole excess.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::planner::Task;
use crate::rules::{Databases, Pool};
use crate::victims::Candidate;

/// The number of keys that are reported for each pool. If the excess is more keys than this,
/// dividing it in proportion among the primaries is accurate enough.
const COUNT_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ColdKey {
    rank: (bool, u64),
    len: u64,
}

/// A server's coldest keys, for each pool from which it has had to evict in its last round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdKeys(BTreeMap<u64, Vec<ColdKey>>);

/// Returns the number by which servers identify a pool: the bits of its shared databases or, if it
/// has none, the bits of its other databases.
fn id_of(pool: Pool) -> u64 {
    match pool.databases.0 & Databases::PLAIN.0 {
        0 => pool.databases.0,
        plain => plain,
    }
}

impl ColdKeys {
    /// Records the coldest keys of a sample that are not victims.
    pub(crate) fn note(
        &mut self,
        pool: Pool,
        sample: &[Candidate],
        victims: &[Candidate],
        now_ms: u64,
    ) {
        let gone: BTreeSet<_> = victims.iter().map(|victim| &victim.key.key).collect();
        let left = sample.iter().filter(|candidate| !gone.contains(&candidate.key.key));
        let cold_key =
            |it: &Candidate| ColdKey { rank: it.rank(pool.rule.policy, now_ms), len: it.key.len };
        let mut keys: Vec<_> = left.map(cold_key).collect();
        keys.sort_unstable_by_key(|key| Reverse(key.rank));
        keys.truncate(COUNT_MAX);
        self.0.insert(id_of(pool), keys);
    }

    /// Returns whether a victim must be evicted, given the coldest keys of the other servers.
    /// Returns `false` while any of those servers has not reported its keys for the pool yet.
    pub(crate) fn is_needed(
        others: &[&Self],
        task: &Task,
        victim: &Candidate,
        now_ms: u64,
    ) -> bool {
        let rank = victim.rank(task.pool.rule.policy, now_ms);
        let colder_len = |other: &&Self| {
            let keys = other.0.get(&id_of(task.pool))?;
            Some(keys.iter().filter(|key| key.rank > rank).map(|key| key.len).sum::<u64>())
        };
        others.iter().map(colder_len).sum::<Option<u64>>().is_some_and(|len| len < task.excess_len)
    }
}
