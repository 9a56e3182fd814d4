//! Reads the records in servers' folders, and compares them.
//!
//! For each key, the newest record and its lsn count, whether it is published or pending.
//! Tombstones and expired values are ignored, because servers drop them at different times. A
//! damaged folder is an error.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::SystemTime;

use bitcask::{Lsn, Record, SlotId, Store};

/// The most differences that are reported.
const TOLD_COUNT_MAX: usize = 10;
/// The most characters of a record that are reported.
const RECORD_LEN_MAX: usize = 200;

/// The newest live records of a slot.
pub type Copy = BTreeMap<Vec<u8>, (Lsn, Vec<u8>)>;

/// Compares the copies of `slots`, each of which comes with the numbers of the servers that hold
/// it. Returns how many records the copies contain.
///
/// # Errors
/// If the copies differ or cannot be read.
pub fn compare(stores: &BTreeMap<u8, Store>, slots: &[(SlotId, Vec<u8>)]) -> Result<usize, String> {
    let (mut record_count, mut differences) = (0, Vec::new());
    for (slot, numbers) in slots {
        let mut first: Option<(u8, Copy)> = None;
        for number in numbers {
            let store = stores.get(number).ok_or("a member that nobody knows")?;
            let copy = read(store, *slot)
                .map_err(|error| format!("slot {slot:?} of s{number}: {error}"))?;
            record_count += copy.len();
            match &first {
                None => first = Some((*number, copy)),
                Some((other, expected)) => {
                    differences.extend(differing(expected, &copy).map(|what| {
                        format!("slot {slot:?}: s{other} and s{number} differ in {what}")
                    }));
                }
            }
        }
    }
    if differences.is_empty() {
        return Ok(record_count);
    }
    let count = differences.len();
    differences.truncate(TOLD_COUNT_MAX);
    Err(format!("{count} differences between copies:\n{}", differences.join("\n")))
}

/// Opens a folder that no server uses.
///
/// # Errors
/// If it cannot be opened, or is damaged.
pub fn open(folder: &Path) -> Result<Store, String> {
    let config = bitcask::Config { has_background: false, reserve_len: 0, ..Default::default() };
    let (store, recovery) = Store::open(folder, config).map_err(|error| error.to_string())?;
    match recovery.damage.is_empty() {
        true => Ok(store),
        false => Err(format!("damaged files: {:?}", recovery.damage)),
    }
}

/// Copies the regular files of a folder.
pub fn copy_files(from: &Path, to: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.metadata()?.is_file() {
            fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// Returns the newest live records of a slot.
pub fn read(store: &Store, slot: SlotId) -> bitcask::Result<Copy> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let mut newest: BTreeMap<Vec<u8>, (Lsn, Option<Vec<u8>>)> = BTreeMap::new();
    let mut take = |record: Record| {
        let is_over = record.expires_at_ms.is_some_and(|at| u128::from(at) <= now.as_millis());
        let known = newest.entry(record.key).or_insert((record.lsn, None));
        if known.0 <= record.lsn {
            *known = (record.lsn, record.value.filter(|_| !is_over));
        }
    };
    for record in store.records(slot, Lsn(0))? {
        take(record?);
    }
    for pending in store.pending(slot).into_iter().filter(|pending| !pending.is_request_only) {
        if let Some(record) = store.read_pending(slot, pending.lsn, &pending.key)? {
            take(record);
        }
    }
    let live = newest.into_iter().filter_map(|(key, (lsn, value))| Some((key, (lsn, value?))));
    Ok(live.collect())
}

fn differing<'a>(one: &'a Copy, other: &'a Copy) -> impl Iterator<Item = String> + 'a {
    let keys = one.keys().chain(other.keys().filter(|key| !one.contains_key(*key)));
    let different = keys.filter(|key| one.get(*key) != other.get(*key));
    different.map(move |key| {
        let name = String::from_utf8_lossy(key);
        let told = |copy: &Copy| -> String {
            format!("{:?}", copy.get(key)).chars().take(RECORD_LEN_MAX).collect()
        };
        format!("{name}: {} and {}", told(one), told(other))
    })
}
