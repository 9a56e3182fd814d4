//! A server's memory usage according to its `info` (R78), and an estimate of how much more data the
//! server can hold.

use std::collections::BTreeMap;

use cluster::ServerId;

use super::ServerFacts;

/// `status` warns once a server's keys use this percentage of their memory limit.
const WARNING_PERCENT: u64 = 80;

/// The memory that a server's keys use, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerMemory {
    pub(crate) keys_len: u64,
    /// The value of `keys_len` at which the server is full.
    pub(crate) keys_len_max: u64,
    /// The size of these keys' records on the server's disk.
    pub(crate) records_len: u64,
    pub(crate) is_full: bool,
}

impl ServerMemory {
    /// Returns a warning if the memory is full, or nearly so.
    pub(crate) fn warning(&self, address: &str) -> Option<String> {
        let advice = "raise its --max-memory, let one more server join, or delete keys";
        if self.is_full {
            return Some(format!("the memory of {address} is full, so it refuses puts: {advice}"));
        }
        let percent = self.keys_len.saturating_mul(100).checked_div(self.keys_len_max)?;
        (percent >= WARNING_PERCENT)
            .then(|| format!("the memory of {address} is {percent} % full: {advice}"))
    }
}

/// Returns how many more bytes of records each server can hold, given its free disk space and
/// memory. New records are assumed to need as much memory as the cluster's records do on average.
pub(crate) fn room(servers: &BTreeMap<ServerId, ServerFacts>) -> BTreeMap<ServerId, u64> {
    let memories = servers.values().filter_map(|facts| facts.memory);
    let keys_len: u128 = memories.clone().map(|it| u128::from(it.keys_len)).sum();
    let records_len: u128 = memories.map(|it| u128::from(it.records_len)).sum();
    // Assume at least one byte of records for each byte of key memory. An emptied cluster has
    // tombstones but no live records, and would otherwise seem to have no free space.
    let records_len = records_len.max(keys_len);
    let in_memory = |memory: ServerMemory| {
        let free_len = u128::from(memory.keys_len_max.saturating_sub(memory.keys_len));
        let len = free_len.saturating_mul(records_len).checked_div(keys_len)?;
        u64::try_from(len).ok()
    };
    let room = |(id, facts): (&ServerId, &ServerFacts)| {
        Some((*id, facts.free_len?.min(facts.memory.and_then(in_memory).unwrap_or(u64::MAX))))
    };
    servers.iter().filter_map(room).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(info: &str) -> ServerFacts {
        let pairs = info.split(' ').filter_map(|pair| pair.split_once('='));
        ServerFacts::new(
            "a:1",
            &pairs.map(|(name, text)| (name.into(), text.into())).collect(),
            None,
        )
    }

    fn with_keys(keys_len: u64) -> ServerFacts {
        let records_len = 10 * keys_len;
        facts(&format!(
            "disk_free_bytes=900 live_bytes={records_len} key_memory_bytes={keys_len} key_memory_max_bytes=100"
        ))
    }

    #[test]
    fn a_servers_free_space_is_limited_by_both_its_disk_and_its_memory_r79() {
        let servers = [with_keys(100), with_keys(70), with_keys(0), facts("disk_free_bytes=950")];
        let found = room(&(1..).map(ServerId).zip(servers).collect());
        assert_eq!(found.into_values().collect::<Vec<_>>(), [0, 300, 900, 950]);
    }

    #[test]
    fn a_server_with_only_tombstones_has_free_space() {
        let emptied =
            facts("disk_free_bytes=900 live_bytes=0 key_memory_bytes=10 key_memory_max_bytes=100");
        assert_eq!(room(&[(ServerId(1), emptied)].into())[&ServerId(1)], 90);
    }

    #[test]
    fn the_status_warns_when_the_memory_is_at_least_80_percent_full() {
        assert_eq!(with_keys(79).warnings, [""; 0]);
        assert!(with_keys(80).warnings[0].starts_with("the memory of a:1 is 80 % full"));
    }
}
