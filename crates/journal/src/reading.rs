//! Reads a snapshot and a log.

use std::path::Path;
use std::{fs, io};

use crate::error::{Error, failed};
use crate::lines::read_line;

/// The complete lines of a log.
#[derive(Debug, Default)]
pub struct Lines {
    /// The lines' texts, in order.
    pub texts: Vec<String>,
    /// The lines' total length in the file, in bytes.
    pub len: u64,
}

/// Returns the texts of a snapshot.
///
/// # Errors
/// [`Error`], including if the file is missing.
pub fn read_snapshot(path: &Path) -> Result<Vec<String>, Error> {
    let bytes = fs::read(path).map_err(failed(path, "read"))?;
    Ok(read(path, &bytes, |_| false)?.texts)
}

/// Returns the lines of a log, without a torn tail. A missing file has no lines. With
/// `drops_damaged_last_line`, any damage of the last line counts as torn, which suits a caller that
/// can get the line again.
///
/// # Errors
/// [`Error`].
pub fn read_log(path: &Path, drops_damaged_last_line: bool) -> Result<Lines, Error> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read.map_err(failed(path, "read"))?,
    };
    read(path, &bytes, |rest| is_torn(rest) || drops_damaged_last_line && split(rest).count() == 1)
}

fn read(path: &Path, bytes: &[u8], may_drop: impl Fn(&[u8]) -> bool) -> Result<Lines, Error> {
    let (mut lines, mut rest) = (Lines::default(), bytes);
    for (index, line) in split(bytes).enumerate() {
        match text_of(line) {
            Ok(text) => lines.texts.push(text.to_owned()),
            Err(_) if may_drop(rest) => {
                let (path, len) = (path.display(), rest.len());
                log::warn!("{path}: removed {len} bytes of an unfinished write after line {index}");
                break;
            }
            Err(what) => return Err(Error::Damaged { path: path.into(), line: index + 1, what }),
        }
        lines.len += line.len() as u64;
        rest = rest.get(line.len()..).unwrap_or_default();
    }
    Ok(lines)
}

fn split(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}

fn text_of(line: &[u8]) -> Result<&str, &'static str> {
    line.strip_suffix(b"\n").ok_or("it has no end").and_then(read_line)
}

/// Returns whether the rest of the log, which begins with a bad line, looks like the result of a
/// crash.
fn is_torn(rest: &[u8]) -> bool {
    let mut lines = split(rest);
    let has_end = lines.next().is_some_and(|line| line.ends_with(b"\n"));
    (!has_end || rest.contains(&0)) && !lines.any(|line| text_of(line).is_ok())
}
