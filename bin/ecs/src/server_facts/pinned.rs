//! Warns of a pinned database that will outgrow one of its servers (R105).

use super::ServerFacts;

/// Returns a warning if a pinned database with records of `len` bytes has half of a member's disk or
/// memory. Its keys are taken to need as much memory as that server's do on average.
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
    fn a_pinned_database_is_named_from_half_of_the_disk_or_of_the_memory_for_keys_on() {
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
