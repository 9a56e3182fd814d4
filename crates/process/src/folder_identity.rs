//! Detects whether a program's folder is the original or a copy.
//!
//! The file `identity` holds its own inode number and creation time. The time is needed because a
//! new file may reuse a deleted file's number. A rename keeps both values. A copy has different
//! ones, and so does a folder that was moved to another file system. An image of a whole disk
//! cannot be distinguished from the original.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{AtFlags, StatxFlags, statx};

/// The name of the file.
pub const FILE_NAME: &str = "identity";

/// What the `identity` file says about its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The file was written in this folder.
    Original,
    /// The file was written in this folder, but lacks its creation time. Statically linked builds
    /// before version 0.1.7 wrote none.
    Undated,
    /// The folder was copied, or moved from another file system.
    Copied,
    /// The folder has no such file.
    Unmarked,
}

/// Finds out whether a folder is the one that was [marked](mark).
///
/// # Errors
/// The file cannot be read.
pub fn check(dir: &Path) -> io::Result<Origin> {
    let mut file = match File::open(dir.join(FILE_NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Origin::Unmarked),
        opened => opened?,
    };
    let mut written = Vec::new();
    file.read_to_end(&mut written)?;
    if written == line_of(&file, birth_time(&file))?.as_bytes() {
        Ok(Origin::Original)
    } else if written == line_of(&file, None)?.as_bytes() {
        Ok(Origin::Undated)
    } else {
        Ok(Origin::Copied)
    }
}

/// Marks a folder as the original. The file is replaced atomically, so that a crash does not make
/// the folder look like a copy.
///
/// # Errors
/// The file cannot be written.
pub fn mark(dir: &Path) -> io::Result<()> {
    let unfinished = dir.join("identity.new");
    let mut file = File::create(&unfinished)?;
    file.write_all(line_of(&file, birth_time(&file))?.as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, dir.join(FILE_NAME))?;
    File::open(dir)?.sync_all()
}

fn line_of(file: &File, birth_time: Option<Duration>) -> io::Result<String> {
    Ok(format!("{} {}\n", file.metadata()?.ino(), birth_time.unwrap_or_default().as_nanos()))
}

/// Asks the kernel when a file was created, because with musl the standard library cannot report
/// that.
fn birth_time(file: &File) -> Option<Duration> {
    let facts = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME).ok()?;
    if facts.stx_mask & StatxFlags::BTIME.bits() == 0 {
        return None;
    }
    Some(Duration::new(facts.stx_btime.tv_sec.try_into().ok()?, facts.stx_btime.tv_nsec))
}
