//! What the status says of each database that is in use.

use serde::{Deserialize, Serialize};

use super::Status;
use super::activity::Activity;
use super::indexes::IndexStatus;

/// The status names a spread database that needs votes only after so many writes.
const JUDGED_WRITE_COUNT_MIN: u64 = 1000;

/// A database. A server reports its own share in the same form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseStatus {
    /// Its number.
    pub database: u8,
    /// Whether all its keys lie in one slot.
    pub is_pinned: bool,
    /// Its keys that have not expired.
    pub keys: u64,
    /// About how many bytes one copy of its records has.
    pub bytes: u64,
    /// Its policy of eviction.
    pub policy: String,
    /// The writes of Redis's clients since the start of their servers.
    pub writes: u64,
    /// Those of them that were batches from the start, which in a spread database need votes.
    pub voted_writes: u64,
    /// Whether any server answers its writes before their syncs.
    #[serde(default)]
    pub is_relaxed: bool,
    /// The application that it belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<String>,
    /// Whether no client can reach it: it is not plain, and no application has or reserves it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unowned: bool,
    /// The connections of Redis's clients that have selected it. This field and the next two lack
    /// the share of a server before version 0.1.15.
    #[serde(default)]
    pub connections: u64,
    /// What has happened in it since the servers' starts.
    #[serde(default)]
    pub total: Activity,
    /// What has happened in it in the last [ten seconds](Activity::RECENT_S).
    #[serde(default)]
    pub recent: Activity,
    /// Its search indexes, unless it is an application's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<IndexStatus>,
}

/// A database that has keys and no owner, because the settings were lost (R165). A server reports
/// its own share in the same form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnownedDatabase {
    /// Its stored number.
    pub database: u8,
    /// Its keys that have not expired.
    pub keys: u64,
}

impl UnownedDatabase {
    /// Returns the databases of which these are the servers' shares, by number.
    #[must_use]
    pub fn add_up(shares: &[Self]) -> Vec<Self> {
        let sum_of = |database| {
            let shares = shares.iter().filter(|share| share.database == database);
            Self { database, keys: shares.map(|share| share.keys).fold(0, u64::saturating_add) }
        };
        (0..record_names::STORED_DATABASE_COUNT).map(sum_of).filter(|sum| sum.keys > 0).collect()
    }

    /// Returns a sentence that says how to take the database back.
    #[must_use]
    pub fn warning(&self) -> String {
        let Self { database, keys } = self;
        format!(
            "database {database} has keys ({keys}) and no owner, so no client can reach them: `kvclient app add NAME --adopt {database}` takes them back"
        )
    }
}

impl DatabaseStatus {
    /// Returns the name of its form.
    #[must_use]
    pub fn form(&self) -> &'static str {
        if self.is_pinned { "pinned" } else { "spread" }
    }

    /// Returns whether it has keys that no client can reach.
    #[must_use]
    pub fn has_unowned_keys(&self) -> bool {
        self.is_unowned && self.keys > 0
    }

    fn hint(&self) -> Option<String> {
        let Self { database, keys, writes, voted_writes, .. } = *self;
        if self.is_unowned {
            return (keys > 0).then(|| UnownedDatabase { database, keys }.warning());
        }
        // `cluster pin` is for plain databases.
        if self.application.is_some() {
            return None;
        }
        if self.is_pinned || writes < JUDGED_WRITE_COUNT_MIN || voted_writes <= writes / 2 {
            return None;
        }
        Some(format!(
            "{} % of the writes to database {database} span several slots, and need votes. If it fits on one server, `kvclient cluster pin {database}` makes them faster",
            u128::from(voted_writes) * 100 / u128::from(writes)
        ))
    }
}

impl Status {
    /// Adds up the shares of all servers, and names the databases that should be pinned.
    pub fn add_databases<'s>(&mut self, shares: impl Iterator<Item = &'s DatabaseStatus> + Clone) {
        for database in 0..record_names::STORED_DATABASE_COUNT {
            let is_pinned = self.pinned.iter().any(|pinned| pinned.database == database);
            let mut sum = DatabaseStatus { database, is_pinned, ..DatabaseStatus::default() };
            let shares = shares.clone().filter(|share| share.database == database);
            // One server that knows an owner is enough, because the others may have old settings.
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
    fn the_share_of_a_released_server_is_still_read() {
        let json = r#"{"database":1,"is_pinned":false,"keys":2,"bytes":3,"policy":"noeviction","writes":4,"voted_writes":0}"#;
        let share: DatabaseStatus = serde_json::from_str(json).unwrap();
        assert_eq!((share.keys, share.total), (2, Activity::default()));
    }

    #[test]
    fn a_spread_database_is_named_when_over_half_of_a_thousand_writes_need_votes() {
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
