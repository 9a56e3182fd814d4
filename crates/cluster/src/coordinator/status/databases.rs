//! The status of each database that is in use.

use serde::{Deserialize, Serialize};

use super::Status;
use super::activity::Activity;
use super::indexes::IndexStatus;

/// The fewest writes after which the status suggests pinning a spread database because its writes
/// need votes.
const HINT_WRITE_COUNT_MIN: u64 = 1000;

/// The status of a database. Each server reports its own part with the same type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseStatus {
    /// The database's number.
    pub database: u8,
    /// Whether all the database's keys are in one slot.
    pub is_pinned: bool,
    /// The keys that have not expired.
    pub keys: u64,
    /// The approximate size of one copy of the records, in bytes.
    pub bytes: u64,
    /// The eviction policy.
    pub policy: String,
    /// The writes from Redis clients since the servers started.
    pub writes: u64,
    /// How many of the writes ran as batches from the start. In a spread database these need votes.
    pub voted_writes: u64,
    /// Whether any server acknowledges the database's writes before they are synced.
    #[serde(default)]
    pub is_relaxed: bool,
    /// The application that the database belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// Whether no client can reach the database: it is not a shared database, and no application
    /// has or reserves it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unowned: bool,
    /// The connections of Redis clients that have selected the database. Servers before version
    /// 0.1.15 do not contribute to this field and the next two.
    #[serde(default)]
    pub connections: u64,
    /// The activity in the database since the servers started.
    #[serde(default)]
    pub total: Activity,
    /// The activity in the last [ten seconds](Activity::RECENT_S).
    #[serde(default)]
    pub recent: Activity,
    /// The database's search indexes, unless it belongs to an application.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexStatus>,
}

/// A database that has keys and no owner, because the settings were lost (R165). Each server
/// reports its own part with the same type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnownedDatabase {
    /// The database's stored number.
    pub database: u8,
    /// The keys that have not expired.
    pub keys: u64,
}

impl UnownedDatabase {
    /// Sums the servers' parts into one entry for each database, sorted by number.
    #[must_use]
    pub fn add_up(shares: &[Self]) -> Vec<Self> {
        let sum_of = |database| {
            let shares = shares.iter().filter(|share| share.database == database);
            Self { database, keys: shares.map(|share| share.keys).fold(0, u64::saturating_add) }
        };
        (0..record_names::STORED_DATABASE_COUNT).map(sum_of).filter(|sum| sum.keys > 0).collect()
    }

    /// Returns a sentence that tells the operator how to adopt the database.
    #[must_use]
    pub fn warning(&self) -> String {
        let Self { database, keys } = self;
        format!(
            "database {database} has keys ({keys}) and no owner, so no client can reach them: `kvclient app add NAME --adopt {database}` takes them back"
        )
    }
}

impl DatabaseStatus {
    /// Returns the name of the database's placement.
    #[must_use]
    pub fn placement(&self) -> &'static str {
        if self.is_pinned { "pinned" } else { "spread" }
    }

    /// Returns whether the database has keys that no client can reach.
    #[must_use]
    pub fn has_unowned_keys(&self) -> bool {
        self.is_unowned && self.keys > 0
    }

    fn hint(&self) -> Option<String> {
        let Self { database, keys, writes, voted_writes, .. } = *self;
        if self.is_unowned {
            return (keys > 0).then(|| UnownedDatabase { database, keys }.warning());
        }
        // Give no hint about pinning, because `cluster pin` is only for shared databases.
        if self.application.is_some() {
            return None;
        }
        if self.is_pinned || writes < HINT_WRITE_COUNT_MIN || voted_writes <= writes / 2 {
            return None;
        }
        Some(format!(
            "{} % of the writes to database {database} span several slots, and need votes. If it fits on one server, `kvclient cluster pin {database}` makes them faster",
            u128::from(voted_writes) * 100 / u128::from(writes)
        ))
    }
}

impl Status {
    /// Adds up the parts that all servers report, and adds hints about databases that should be
    /// pinned.
    pub fn add_databases<'s>(&mut self, shares: impl Iterator<Item = &'s DatabaseStatus> + Clone) {
        for database in 0..record_names::STORED_DATABASE_COUNT {
            let is_pinned = self.pinned.iter().any(|pinned| pinned.database == database);
            let mut sum = DatabaseStatus { database, is_pinned, ..DatabaseStatus::default() };
            let shares = shares.clone().filter(|share| share.database == database);
            // The database counts as unowned only if all servers say so, because some servers may
            // have old settings.
            sum.is_unowned = database >= record_names::DATABASE_COUNT
                && shares.clone().all(|share| share.is_unowned);
            for share in shares {
                sum.keys = sum.keys.saturating_add(share.keys);
                sum.bytes = sum.bytes.saturating_add(share.bytes);
                sum.writes = sum.writes.saturating_add(share.writes);
                sum.voted_writes = sum.voted_writes.saturating_add(share.voted_writes);
                sum.connections = sum.connections.saturating_add(share.connections);
                sum.total.add(&share.total);
                sum.recent.add(&share.recent);
                IndexStatus::add_all(&mut sum.indexes, &share.indexes);
                sum.is_relaxed |= share.is_relaxed;
                sum.policy.clone_from(&share.policy);
                sum.application = sum.application.or_else(|| share.application.clone());
            }
            self.hints.extend(sum.hint());
            if is_pinned || sum.is_relaxed || sum.keys > 0 || !sum.indexes.is_empty() {
                self.databases.push(sum);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_from_an_older_release_is_still_parsed() {
        let json = r#"{"database":1,"is_pinned":false,"keys":2,"bytes":3,"policy":"noeviction","writes":4,"voted_writes":0}"#;
        let share: DatabaseStatus = serde_json::from_str(json).unwrap();
        assert_eq!((share.keys, share.total), (2, Activity::default()));
    }

    #[test]
    fn pinning_is_suggested_when_over_half_of_a_thousand_writes_need_votes() {
        for (is_pinned, writes, voted_writes, is_named) in [
            (false, 1000, 501, true),
            (false, 1000, 500, false),
            (false, 999, 999, false),
            (true, 1000, 1000, false),
        ] {
            let status = DatabaseStatus { is_pinned, writes, voted_writes, ..Default::default() };
            assert_eq!(status.hint().is_some(), is_named, "{status:?}");
        }
    }
}
