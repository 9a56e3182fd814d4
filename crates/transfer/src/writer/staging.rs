//! Names the *staging key* under which a large key is built, so that the key appears atomically.

/// The maximum number of bytes that a staging key adds to its key.
const SUFFIX_LEN_MAX: usize = 32;

/// Returns the staging key for `key`. It is in the same slot, so that renaming it copies no page.
/// It is the same in each run, so that a repeated restore replaces what an interrupted one has
/// left.
pub(crate) fn staging_key(database: u8, key: &[u8], key_len_max: usize) -> Vec<u8> {
    let slot_of = |key: &[u8]| record_names::token_of(&record_names::of_key(database, key)).slot();
    let slot = slot_of(key);
    let start = key.get(..key_len_max.saturating_sub(SUFFIX_LEN_MAX)).unwrap_or(key);
    let mut staging =
        [start, format!(":restoring:{:08x}:", crc32fast::hash(key)).as_bytes()].concat();
    let stem_len = staging.len();
    // Try suffixes until the slot matches. On average one number in 4,096 does.
    for number in 0..u64::from(u32::MAX) {
        staging.truncate(stem_len);
        resp::push_decimal(&mut staging, number);
        if slot_of(&staging) == slot {
            break;
        }
    }
    staging
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_staging_key_is_in_the_slot_of_its_key_and_within_the_limit() {
        let cut_tag = format!("{{{}}}", "t".repeat(62));
        for database in [0, 1] {
            let slot_of =
                |key: &[u8]| record_names::token_of(&record_names::of_key(database, key)).slot();
            for key in ["jobs", "{tag}jobs", "open{", &cut_tag].map(str::as_bytes) {
                let staging = staging_key(database, key, 64);
                assert!(staging != key && staging.len() <= 64);
                assert_eq!(slot_of(&staging), slot_of(key));
            }
        }
    }
}
