//! A backup that succeeds is whole, and damage is never served unasked.

mod damage;
mod moments;

use std::fs;
use std::path::Path;

use harness::Server;

/// Returns whether a server has noted a backup, which silences the alert.
fn has_noted(server: &Server) -> bool {
    !server.ask("info").contains("last_backup_at_s none")
}

/// Asserts that `folder` has exactly one entry, whose name begins with `prefix`. Returns its path.
fn only_entry(folder: &Path, prefix: &str) -> String {
    let entries = fs::read_dir(folder).unwrap();
    let names: Vec<_> = entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    assert!(names.len() == 1 && names[0].starts_with(prefix), "{prefix}: {names:?}");
    path_in(folder, &names[0])
}

fn path_in(folder: &Path, name: &str) -> String {
    folder.join(name).to_str().unwrap().to_owned()
}
