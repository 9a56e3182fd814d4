//! Warns of a pinned database that outgrows one of its servers (R105).

use std::collections::BTreeMap;

use cluster::coordinator::{ApplicationStatus, ServerStatus, Status};
use cluster::{ServerId, Standing};
use eviction::Policy;

use super::ServerFacts;

/// Returns advice for each pinned cache that evicts keys for lack of space while other servers have
/// free space. `room` holds the free bytes of each server.
pub(crate) fn advice_to_spread(status: &Status, room: &BTreeMap<ServerId, u64>) -> Vec<String> {
    let serving = status.servers.iter().filter(|it| it.standing == Standing::Serving && it.is_seen);
    let is_crowded = |members: &[ServerId]| {
        let own_len = members.iter().filter_map(|id| room.get(id)).min();
        let others = serving.clone().filter(|server| !members.contains(&server.id));
        // Count only servers that are less than half full, because a fuller one has little to
        // offer.
        let free_len =
            |server: &ServerStatus| room.get(&server.id).filter(|it| **it > server.bytes);
        let other_len = others.filter_map(free_len).max();
        // A cache leaves 40 % of its servers' space free. A server of the same size without the
        // cache therefore has over twice as much free space, which is the threshold here.
        own_len.zip(other_len).is_some_and(|(own_len, other_len)| *own_len < other_len / 2)
    };
    let needs_spreading = |application: &&ApplicationStatus| {
        let mut own =
            status.pinned.iter().filter(|it| application.databases.contains(&it.database));
        application.evicts_for_room() && own.any(|pinned| is_crowded(&pinned.members))
    };
    let advice = |application: &ApplicationStatus| {
        format!(
            "application {} is pinned, and evicts keys for lack of space that other servers have: {}",
            application.name,
            how_to_spread(application)
        )
    };
    status.applications.iter().filter(needs_spreading).map(advice).collect()
}

/// Returns advice on how to spread a cache whose servers have no space for a copy of it.
fn how_to_spread(application: &ApplicationStatus) -> String {
    let set = format!("kvclient app set {}", application.name);
    if Policy::parse(application.policy.as_bytes()).is_ok_and(Policy::evicts_any_key) {
        return format!("`{set} --spread --empty` uses all servers");
    }
    // This policy never evicts keys without an expiry time, so the cache cannot be emptied, and
    // spreading needs a copy of the data. The advice does not suggest a lower limit, which is not a
    // safe way to free space: evicted keys hold their memory for a while, and the remaining keys
    // may exceed the lower limit.
    format!("give its servers space for a copy of it, and then `{set} --spread` uses all servers")
}

/// Returns a warning if a pinned database with `len` bytes of records uses at least half of a
/// member's disk or memory. The database's keys are assumed to need as much memory as that server's
/// keys do on average.
pub(crate) fn size_warning(
    database: u8,
    len: u64,
    address: &str,
    facts: &ServerFacts,
) -> Option<String> {
    let memory = facts.memory?;
    let is_half = |part: u128, whole: u128| part > 0 && 2 * part >= whole;
    let [len, keys_len, keys_len_max, records_len] =
        [len, memory.keys_len, memory.keys_len_max, memory.records_len].map(u128::from);
    let own_keys_len = (keys_len * len.min(records_len)).checked_div(records_len)?;
    let what = if facts.free_len.is_some_and(|free| is_half(len, records_len + u128::from(free))) {
        "disk"
    } else if is_half(own_keys_len, keys_len_max) {
        "memory for keys"
    } else {
        return None;
    };
    Some(format!(
        "pinned database {database} takes half of the {what} of {address}, and further servers do not help: give its servers more, or spread it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_database_that_uses_half_of_the_disk_or_key_memory_gets_a_warning() {
        let warning = |len, keys_len: u64| {
            let figures = [
                ("disk_free_bytes", 1000),
                ("live_bytes", 1000),
                ("key_memory_bytes", keys_len),
                ("key_memory_max_bytes", 100),
            ];
            let info = figures.map(|(name, value)| (name.to_owned(), value.to_string())).into();
            size_warning(3, len, "a:1", &ServerFacts::new("a:1", &info, None))
        };
        assert_eq!([warning(999, 10), warning(499, 100)], [None, None]);
        assert!(warning(1000, 10).unwrap().contains("database 3 takes half of the disk of a:1"));
        assert!(warning(500, 100).unwrap().contains("half of the memory for keys"));
    }
}
