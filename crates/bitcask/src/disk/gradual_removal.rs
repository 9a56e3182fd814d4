//! Removes a large file in steps.
//!
//! A file system frees all blocks of a removed file at once. If it also discards them, as on many
//! cloud disks, every sync on that disk waits meanwhile. So the file is unlinked first and then
//! truncated step by step, which lets syncs run between the steps.
//!
//! Truncation destroys the bytes for every user of the file. It is therefore skipped if the file
//! has a second name, as in a backup, or if a reader has pinned it. A pin is a shared `flock`,
//! because the reader may be another server whose folder had a link to the same file.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Bytes that one step frees. Discarding them takes about as long as a sync.
const STEP_LEN: u64 = 4 << 20;

/// Pins the file: keeps [`remove`] from truncating it until it is closed. Returns whether that
/// succeeded.
pub(super) fn pin(file: &File) -> bool {
    file.try_lock_shared().is_ok()
}

/// Removes the file `path`.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    // Count the links before the removal too, because some file systems always report zero.
    let opened = File::options().write(true).open(path);
    let unshared = opened.ok().filter(|file| has_links(file, 1));
    fs::remove_file(path)?;
    if let Some(file) = unshared
        && has_links(&file, 0)
        && file.try_lock().is_ok()
    {
        // After an error, closing the file frees the rest.
        truncate_in_steps(&file).unwrap_or_default();
    }
    Ok(())
}

fn has_links(file: &File, count: u64) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.nlink() == count)
}

/// Truncates the file until at most `STEP_LEN` bytes are left. Closing the file frees those.
fn truncate_in_steps(file: &File) -> io::Result<()> {
    let mut len = file.metadata()?.len();
    while len > STEP_LEN {
        len -= STEP_LEN;
        file.set_len(len)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Config, Lsn, SlotId, Store, Write};

    const VALUE_LEN: usize = 1 << 20;
    const KEYS: [&[u8]; 9] = [b"1", b"2", b"3", b"4", b"5", b"6", b"7", b"8", b"9"];

    fn slot() -> SlotId {
        SlotId::new(0).unwrap()
    }

    fn config() -> Config {
        Config { has_background: false, reserve_len: 0, ..Config::default() }
    }

    fn open(path: &Path) -> Store {
        Store::open(path, config()).unwrap().0
    }

    /// Returns a new store with a sealed data file that is longer than two steps, and an unpinned
    /// handle to that file.
    fn filled(path: &Path) -> (Store, File) {
        let store = open(path);
        store.create_slots(&[slot()]).unwrap();
        let value = vec![7; VALUE_LEN];
        let puts = KEYS.map(|key| Write::put(slot(), Lsn(1), key, &value));
        store.publish(store.append(&puts).unwrap());
        store.begin_backup().seal().unwrap();
        let largest = store.engine.files.all().into_iter().max_by_key(|file| file.data_end());
        let file = File::open(path.join(largest.unwrap().id.data_name())).unwrap();
        (store, file)
    }

    fn delete_and_merge(store: &Store) {
        let deletes = KEYS.map(|key| Write::delete(slot(), Lsn(2), key));
        store.publish(store.append(&deletes).unwrap());
        store.merge().unwrap();
    }

    fn assert_has_all_values(store: &Store) {
        for key in KEYS {
            let mut buffer = Vec::new();
            let found = store.get(slot(), key, &mut buffer).unwrap();
            assert!(found.is_some_and(|found| found.value == vec![7; VALUE_LEN]));
        }
    }

    #[test]
    fn a_merge_leaves_one_step_of_a_removed_file_to_be_freed_at_once_r7() {
        let folder = tempfile::tempdir().unwrap();
        let (store, file) = filled(folder.path());
        let whole_len = file.metadata().unwrap().len();
        delete_and_merge(&store);
        assert!(has_links(&file, 0));
        assert_eq!(file.metadata().unwrap().len(), whole_len - 2 * STEP_LEN);
    }

    #[test]
    fn a_linked_backup_keeps_the_bytes_of_a_merged_file_r7() {
        let folder = tempfile::tempdir().unwrap();
        let (store, file) = filled(&folder.path().join("store"));
        store.backup(&folder.path().join("backup")).unwrap();
        delete_and_merge(&store);
        assert!(has_links(&file, 1));
        assert_has_all_values(&open(&folder.path().join("backup")));
    }

    #[test]
    fn a_snapshot_keeps_the_bytes_whichever_store_removes_their_last_name_r7() {
        for has_copy in [false, true] {
            let folder = tempfile::tempdir().unwrap();
            let (store, file) = filled(&folder.path().join("store"));
            let snapshot = store.begin_backup().seal().unwrap().hold();
            let mut stores = vec![store];
            if has_copy {
                stores[0].backup(&folder.path().join("copy")).unwrap();
                stores.push(open(&folder.path().join("copy")));
            }
            stores.iter().for_each(delete_and_merge);
            assert!(has_links(&file, 0));
            assert_has_all_values(&snapshot.open(&BTreeSet::from([slot()]), config()).unwrap());
        }
    }
}
