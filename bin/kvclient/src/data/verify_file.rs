//! `verify` for the file of a pulled backup, on this machine or at a remote.

use std::io::{self, Write};
use std::path::Path;

use terminal::exit_status::{Status, complain};
use transfer::backups::checks::{check_file, check_stream, open_input};
use transfer::backups::remote_source::RemoteBackup;

/// Checks a backup, and reports the result.
pub(super) fn run(path: &Path, out: &mut impl Write) -> io::Result<Status> {
    report(open_input(path).and_then(|file| check_file(&file)), path, out)
}

/// Checks the backup that `path` names at a remote, and reports the result.
pub(super) fn run_remote(
    backup: &RemoteBackup,
    path: &Path,
    out: &mut impl Write,
) -> io::Result<Status> {
    report(backup.read().and_then(|input| check_stream(input, 0)), path, out)
}

fn report(checked: io::Result<String>, path: &Path, out: &mut impl Write) -> io::Result<Status> {
    match checked {
        Ok(text) => writeln!(out, "{text}").map(|()| Status::Done),
        Err(error) => {
            complain(&format!("{}: {error}", path.display()));
            Ok(Status::Refused)
        }
    }
}
