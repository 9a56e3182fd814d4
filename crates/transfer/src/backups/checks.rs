//! Verifies a backup by reading it to its end. The backup is a pulled file, or a server's folder.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::AsFd as _;
use std::path::Path;

use bitcask::VerifyReport;
use indicatif::HumanBytes;
use terminal::{progress, show};

use crate::formats::backup_contents::SavedApplication;
use crate::formats::backup_file::BackupReader;
use crate::sources::source::Source as _;

/// Checks every checksum in `folder`.
pub fn check_folder(folder: &Path) -> bitcask::Result<VerifyReport> {
    let progress = progress::bar(progress::BYTES_SO_FAR, "checking", None);
    bitcask::verify(folder, &mut |step| {
        progress.set_position(step.done_len);
    })
}

/// Returns whether `path` names a file, a pipe or standard input, and not a folder.
pub fn is_file(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|metadata| !metadata.is_dir())
}

/// Opens a file, or standard input if `path` is `-`.
pub fn open_input(path: &Path) -> io::Result<File> {
    if path == Path::new("-") {
        return Ok(io::stdin().as_fd().try_clone_to_owned()?.into());
    }
    File::open(path)
}

/// Checks a backup file by reading it to its end, and returns a description of its contents.
pub fn check_file(file: &File) -> io::Result<String> {
    check_stream(file, file.metadata()?.len())
}

/// Reads a backup of `len` bytes to its end, and describes what it holds. A `len` of 0 means
/// unknown.
pub fn check_stream(input: impl Read, len: u64) -> io::Result<String> {
    let progress = match len {
        0 => progress::bar(progress::BYTES_SO_FAR, "checking", None),
        len => progress::bar(progress::BYTES, "checking", Some(len)),
    };
    let mut reader = BackupReader::open(BufReader::new(input))?;
    let mut pace = progress::Pace::default();
    while reader.check_next()? {
        pace.advance(&progress, reader.position());
    }
    let mut text = String::new();
    let key_count =
        |database: &u8| reader.key_counts.get(usize::from(*database)).map_or(0, |it| *it);
    for database in reader.contents.plain.iter().filter(|database| key_count(database) > 0) {
        text += &format!("database {database}: {}\n", show::count(key_count(database), "key"));
    }
    for application in &reader.contents.applications {
        let keys = show::count(application.databases.iter().map(key_count).sum::<u64>(), "key");
        text += &format!("{}, {keys}\n", shown_application(application));
    }
    let keys = show::count(reader.key_counts.iter().sum::<u64>(), "key");
    let len = HumanBytes(reader.position());
    Ok(format!("{text}checked the backup of {}, {keys}, {len}: no damage", reader.cut_at))
}

/// Returns the start of the line that describes a saved application.
pub fn shown_application(application: &SavedApplication) -> String {
    let SavedApplication { name, databases, libraries, .. } = application;
    let state = if application.later.is_half_restored { "half restored, " } else { "" };
    let databases = format!("{state}{}", show::count(databases.len(), "database"));
    let (library_count, index_count) = crate::writer::libraries::counts(libraries);
    let databases = match index_count {
        0 => databases,
        1 => format!("{databases}, 1 index"),
        count => format!("{databases}, {count} indexes"),
    };
    match library_count {
        0 => format!("application {name}: {databases}"),
        1 => format!("application {name}: {databases}, 1 library of functions"),
        count => format!("application {name}: {databases}, {count} libraries of functions"),
    }
}
