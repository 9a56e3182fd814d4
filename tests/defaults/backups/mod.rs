//! Tests that a backup which succeeds is complete, and that damaged data is never served without an
//! operator's consent.

pub(crate) mod damage;
mod snapshots;

use std::fs;
use std::path::Path;

use harness::Server;

/// Returns whether a server has recorded the time of a backup, which silences the alert about
/// missing backups.
fn has_recorded_backup(server: &Server) -> bool {
    !server.ask("info").contains("last_backup_at_s none")
}

fn assert_is_empty(folder: &Path) {
    let entries: Vec<_> = fs::read_dir(folder).unwrap().collect();
    assert!(entries.is_empty(), "{entries:?}");
}

fn path_in(folder: &Path, name: &str) -> String {
    folder.join(name).to_str().unwrap().to_owned()
}
