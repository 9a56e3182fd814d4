//! Interprets a server's reply to `INFO`.

/// The reply to `INFO`.
#[derive(Clone, Debug)]
pub struct Info(pub String);

impl Info {
    /// Returns the value of the field `name`.
    pub fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    /// Returns the value of the field `name`, if it is a non-negative integer.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.field(name)?.parse().ok()
    }

    pub(crate) fn is_replica(&self) -> bool {
        self.field("role") == Some("slave")
    }

    /// Returns the databases that have keys, from lines such as `db0:keys=7,expires=0`.
    pub fn key_counts(&self) -> impl Iterator<Item = (u32, u64)> {
        self.0.lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            number.parse().ok().zip(rest.split(',').next()?.parse().ok())
        })
    }

    /// Returns how many keys of a database never expire, or 0 if the server does not report that.
    pub(crate) fn persistent_key_count(&self, database: u32) -> u64 {
        let count = |name: &str| {
            let mut pairs = self.field(&format!("db{database}"))?.split(',');
            pairs.find_map(|pair| pair.strip_prefix(name)?.parse::<u64>().ok())
        };
        count("keys=")
            .zip(count("expires="))
            .map_or(0, |(all, expiring)| all.saturating_sub(expiring))
    }

    /// If the server is a replica that is cut off from its primary, describes the writes that it
    /// lacks.
    pub fn missed_writes(&self) -> Option<&'static str> {
        let is_cut_off = self.is_replica() && self.field("master_link_status") != Some("up");
        is_cut_off.then_some(
            "the writes that this replica has missed, because the link to its primary is down; name the primary, unless that is lost",
        )
    }

    /// Returns whether the server supports the `FT.*` commands. Kvrocks supports them without a
    /// module.
    pub(crate) fn has_search(&self) -> bool {
        self.is_kvrocks() || self.0.lines().any(|line| line.starts_with("module:name=search,"))
    }

    pub(crate) fn is_kvrocks(&self) -> bool {
        self.field("kvrocks_version").is_some()
    }

    /// Returns whether this is the empty placeholder for an `INFO` that the server refused.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn is_ringcask(&self) -> bool {
        self.field("ringcask_version").is_some()
    }

    /// Returns whether the server is a node of a Redis Cluster. A Ringcask server that merely looks
    /// like one does not count.
    pub(crate) fn is_redis_cluster(&self) -> bool {
        self.field("cluster_enabled") == Some("1") && !self.is_ringcask()
    }

    /// Returns an id that changes whenever the server may have lost its data. Ringcask keeps its
    /// data across a restart, and all servers of a cluster share one id. A Redis gets a new
    /// `master_replid` when a full synchronization replaces its data.
    pub(crate) fn store_id(&self) -> Option<String> {
        if let Some(id) = self.ringcask_id() {
            return Some(id.to_owned());
        }
        let history = self.field("master_replid").unwrap_or_default();
        self.field("run_id").map(|run| format!("{run}/{history}"))
    }

    /// Returns the [`store_id`](Self::store_id) that this Redis had before it changed its role
    /// without a full synchronization. In that case its current replication history includes all of
    /// the earlier history.
    pub(crate) fn earlier_store_id(&self) -> Option<String> {
        Some(format!("{}/{}", self.field("run_id")?, self.earlier_history()?))
    }

    /// Returns the `master_replid` before the last change of role.
    pub(crate) fn earlier_history(&self) -> Option<&str> {
        self.field("master_replid2").filter(|id| id.bytes().any(|digit| digit != b'0'))
    }

    /// Returns whether this primary still has the data that it had at the recent reply `before`: it
    /// is the same process, and has not been a replica in between. A former replica would report a
    /// `master_replid2`, which it keeps for an hour. `master_replid` is not compared, because it
    /// also changes when the first replica connects.
    pub(crate) fn has_stayed_primary_since(&self, before: &Self) -> bool {
        let is_same_process = self.field("run_id") == before.field("run_id");
        is_same_process && !self.is_replica() && self.earlier_history().is_none()
    }

    /// Returns the id of a Ringcask cluster or standalone server.
    pub(crate) fn ringcask_id(&self) -> Option<&str> {
        self.field("ringcask_id")
    }

    /// Returns how many changes the server has counted since the earlier reply `before`. Returns
    /// `None` if a save has reset the counter, or if the server has no such counter.
    pub(crate) fn change_count_since(&self, before: &Self) -> Option<u64> {
        let is_same = |name: &str| before.field(name) == self.field(name);
        let saves = ["run_id", "rdb_last_save_time", "rdb_saves", "rdb_bgsave_in_progress"];
        let count = self.change_count()?.abs_diff(before.change_count()?);
        saves.into_iter().all(is_same).then_some(count)
    }

    fn change_count(&self) -> Option<u64> {
        if self.is_ringcask() { None } else { self.number("rdb_changes_since_last_save") }
    }

    /// Returns whether a client has written since the earlier reply `before`, or `None` if the two
    /// replies do not show that.
    pub fn has_changed_since(&self, before: &Self) -> Option<bool> {
        if let Some(count) = self.change_count_since(before) {
            return Some(count > 0);
        }
        let count_before = before.change_count()?;
        let count_after = self.change_count()?;
        let is_same = |name: &str| before.field(name) == self.field(name);
        // A save subtracts the changes made before it started, so any remaining changes came later.
        let is_save_over =
            is_same("rdb_bgsave_in_progress") && self.number("rdb_bgsave_in_progress") == Some(0);
        let has_saved = is_save_over && !is_same("rdb_last_save_time");
        (count_after > count_before || has_saved && count_after > 0).then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_between_two_replies_is_never_mistaken_for_an_absence_of_writes() {
        let info = |count: u8, saved_at: u8| {
            Info(format!(
                "rdb_changes_since_last_save:{count}\nrdb_last_save_time:{saved_at}\nrdb_bgsave_in_progress:0"
            ))
        };
        for (after, expected) in [
            (info(5, 1), Some(false)),
            (info(6, 1), Some(true)),
            (info(5, 2), Some(true)),
            (info(0, 2), None),
            (Info(String::new()), None),
        ] {
            assert_eq!(after.has_changed_since(&info(5, 1)), expected);
        }
    }
}
