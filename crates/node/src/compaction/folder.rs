//! Finds the files in a server's folder whose old data a compaction cannot remove: hard-linked data
//! files, and files that were set aside.

use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::metrics::aside_folders::is_aside;

fn entries(dir: &Path) -> impl Iterator<Item = DirEntry> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

fn has_extension(entry: &DirEntry, wanted: &str) -> bool {
    entry.path().extension().is_some_and(|extension| extension == wanted)
}

/// Returns the total size of the data files that have a second hard link, in a backup or in a
/// folder that was set aside. Rewriting such a file takes additional space for as long as that link
/// exists.
pub(super) fn linked_len(dir: &Path) -> u64 {
    let files = entries(dir).filter(|entry| has_extension(entry, "data"));
    let linked = files.filter_map(|entry| entry.metadata().ok()).filter(|file| file.nlink() > 1);
    linked.map(|file| file.len()).sum()
}

/// Returns a problem report for each folder or file that was set aside. A compaction never deletes
/// these, because they may hold the only good copy of a record (R103).
pub(super) fn set_aside(dir: &Path) -> Vec<String> {
    let problem = |entry: DirEntry| {
        let advice = if entry.file_name().to_str().is_some_and(is_aside) {
            "delete it when you no longer need it"
        } else if has_extension(&entry, "damaged") {
            "it goes when the damage is repaired"
        } else {
            return None;
        };
        Some(format!("{} was set aside, and keeps old data; {advice}", entry.path().display()))
    };
    entries(dir).filter_map(problem).collect()
}
