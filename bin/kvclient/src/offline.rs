//! Commands that need no server: checking a folder, and creating a server's folder from a backup.
//!
//! `restore` first verifies every byte of the backup. It then copies the files into a folder with a
//! temporary name, and syncs them. It does not hard-link them, because a server may truncate a torn
//! tail, and the backup must not change. The copy is a new server, and so gets a new id. The folder
//! gets its final name last, so that a folder of that name is always complete.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use bitcask::VerifyReport;
use client::Interrupt;
use cluster::BackupLabel;
use indicatif::HumanBytes;
use terminal::exit_status::{Status, complain};
use terminal::progress;
use terminal::show::count;
use terminal::signals::Signals;
use transfer::backups::checks::check_folder;
use transfer::formats::backup_manifest::{all_slots, label_of};
use transfer::formats::part::Part;
use transfer::sources::cluster::stored;

/// The file that a process locks while it uses a folder. It is not part of the data.
const LOCK_NAME: &str = "LOCK";

/// Verifies every checksum in `folder`, and reads the collections whose names pass `is_wanted`.
/// Returns the report as lines, and `true` if nothing is damaged.
pub(crate) fn examine(
    folder: &Path,
    is_wanted: impl Fn(&[u8]) -> bool,
) -> Result<(String, bool), String> {
    let report = check_folder(folder).map_err(|error| error.to_string())?;
    let broken = match report.is_clean() {
        true => stored::broken_collections(folder, is_wanted).map_err(|error| error.to_string())?,
        false => Vec::new(),
    };
    Ok((findings_text(&report, &broken), report.is_clean() && broken.is_empty()))
}

/// Formats a check's findings as lines. `broken` holds the reason for each unreadable collection.
fn findings_text(report: &VerifyReport, broken: &[String]) -> String {
    let damage = report.damage.iter().map(|damage| {
        let path = damage.path.display();
        format!("damaged: {path} at {}, {} bytes: {}", damage.offset, damage.len, damage.what)
    });
    let missing = report.missing.iter().map(|path| format!("missing: {}", path.display()));
    let hints = report.unusable_hints.iter();
    let hints = hints.map(|path| format!("unusable, will be rebuilt: {}", path.display()));
    let mut lines: Vec<String> = damage.chain(missing).chain(hints).collect();
    lines.extend(broken.iter().map(|why| format!("damaged: {why}")));
    if report.torn_len > 0 {
        let len = report.torn_len;
        lines.push(format!("cut short by a crash, nothing acknowledged is lost: {len} bytes"));
    }
    let (damaged, missing) = (report.damage.len(), report.missing.len());
    let verdict = if !broken.is_empty() {
        count(broken.len(), "damaged collection")
    } else if report.is_clean() {
        "no damage".to_owned()
    } else {
        format!("{}, {}", count(damaged, "damaged place"), count(missing, "missing file"))
    };
    let (files, records) = (count(report.file_count, "file"), count(report.record_count, "record"));
    lines.push(format!("checked {files}, {records}, {}: {verdict}", HumanBytes(report.len)));
    lines.join("\n")
}

/// Creates the folder `target` from the backup in `source`.
pub(crate) fn restore(source: &Path, target: &Path, out: &mut impl Write) -> io::Result<Status> {
    if let Err(message) = check_target(target) {
        return Ok(refuse(&message));
    }
    let report = match check_folder(source) {
        Ok(report) => report,
        Err(error @ bitcask::Error::Missing { .. }) => {
            return Ok(refuse(&format!(
                "{error}; the backup of a cluster is restored into running servers, without a folder"
            )));
        }
        Err(error) => return Ok(refuse(&error)),
    };
    if !report.is_clean() {
        writeln!(out, "{}", findings_text(&report, &[]))?;
        return Ok(refuse(&"the backup is damaged, so nothing was restored"));
    }
    let interrupt = Interrupt::default();
    Signals::take_all(interrupt.clone())?.finish(|| match copy_folder(source, target, &interrupt) {
        Ok((file_count, len)) => {
            writeln!(
                out,
                "restored {}, {}, to {}",
                count(file_count, "file"),
                HumanBytes(len),
                target.display()
            )?;
            writeln!(out, "start a server on it with: kvserver --dir {}", target.display())?;
            Ok(missing_keys_message(source).map_or(Status::Done, |missing| refuse(&missing)))
        }
        Err(error) => Ok(refuse(&format!("cannot restore to {}: {error}", target.display()))),
    })
}

/// Returns a message that says what fraction of the cluster's keys a server's copy lacks. Returns
/// `None` if the copy is complete.
pub(crate) fn missing_keys_message(copy: &Path) -> Option<String> {
    let all_count = all_slots().len();
    let missing_count = all_count.saturating_sub(label_of(copy)?.slots.len());
    if missing_count == 0 {
        return None;
    }
    let percent = (100 * missing_count).div_ceil(all_count);
    Some(format!(
        "this is the copy of one server, and lacks about {percent} % of its cluster's keys; `restore` without a folder takes all copies together"
    ))
}

/// Checks that `target` does not exist or is an empty folder.
fn check_target(target: &Path) -> Result<(), String> {
    let name = target.display();
    match fs::read_dir(target).map(|mut entries| entries.next().is_none()) {
        Ok(true) => Ok(()),
        Ok(false) => Err(format!("{name} is not empty; restore into a new folder")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(format!("cannot restore to {name}: {error}")),
    }
}

/// Copies the files of `source` into a new folder, which is then renamed to `target`. Returns the
/// number of files and their total size.
fn copy_folder(source: &Path, target: &Path, interrupt: &Interrupt) -> io::Result<(usize, u64)> {
    let files = files_of(source)?;
    let all_len = files.iter().map(|(_, len)| len).sum();
    let progress = progress::bar(progress::BYTES, "copying", Some(all_len));
    let (part, ()) = Part::create(target, |part| DirBuilder::new().mode(0o700).create(part))?;
    let mut done_len = 0_u64;
    for (name, len) in &files {
        let copy = part.path.join(name);
        // Create the file with a fresh mode, because the backup's files may be read-only.
        let mut file = File::create_new(&copy)?;
        io::copy(&mut File::open(source.join(name))?, &mut file)?;
        file.sync_all()?;
        if interrupt.is_raised() {
            return Err(io::Error::other("interrupted; nothing is left of it, so run it again"));
        }
        done_len = done_len.saturating_add(*len);
        progress.set_position(done_len);
    }
    File::open(&part.path)?.sync_all()?;
    // A change of a database's placement leaves old keys behind. Delete them now: only the backup's
    // label (its metadata file) identifies them, and the new folder gets no label.
    if let Some(placements) = label_of(source).and_then(|label| label.placements)
        && placements.change_count > 0
    {
        stored::delete_left_overs(&part.path, placements)?;
    }
    bitcask::renew_server_id(&part.path).map_err(io::Error::other)?;
    part.finish()?;
    Ok((files.len(), done_len))
}

/// Returns the names and sizes of the regular files in a folder, except the lock file and the
/// backup's label.
fn files_of(folder: &Path) -> io::Result<Vec<(OsString, u64)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_file()
            && ![LOCK_NAME, BackupLabel::NAME].iter().any(|name| entry.file_name() == *name)
        {
            files.push((entry.file_name(), metadata.len()));
        }
    }
    Ok(files)
}

/// Reports why nothing was done.
fn refuse(message: &dyn std::fmt::Display) -> Status {
    complain(message);
    Status::Refused
}
