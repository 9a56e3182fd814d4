//! Recognises file formats that cannot be imported, so that the error can name the format and
//! suggest what to do.

use std::fs;
use std::path::Path;

use terminal::show;

/// Advice for a Redis dump that cannot be read.
pub(crate) const OF_REDIS: &str =
    "start a redis-server on it, and run `kvclient import redis://HOST:PORT`";

/// Advice for a Redis log (AOF), which may consist of several files.
pub(crate) const OF_REDIS_LOG: &str = "start a redis-server on the whole log with --appendonly yes, and run `kvclient import redis://HOST:PORT`";

const LOG: &str = "a Redis log (AOF)";
const UNPACK: &str = "unpack it, or compress it with gzip";
const DECODE: &str = "decode it with base64 -d";
const COPY_AGAIN: &str = "copy it again as binary data; `>` in PowerShell converts it";

/// The formats that cannot be imported: their first bytes, a description, and advice. One layer of
/// gzip has already been removed when these are matched.
const BEGINNINGS: &[(&[u8], &str, &str)] = &[
    (b"*2\r\n$6\r\nSELECT", LOG, OF_REDIS_LOG),
    (b"*1\r\n$5\r\nMULTI", LOG, OF_REDIS_LOG),
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet", "unpack it, or save it as CSV"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook", "save it as CSV"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd", UNPACK),
    (b"\xfd7zXZ", "compressed with xz", UNPACK),
    (b"\x04\x22\x4d\x18", "compressed with lz4", UNPACK),
    (b"\xff\x06\0\0sNaPpY", "compressed with Snappy", UNPACK),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive", UNPACK),
    (b"\x1f\x8b\x08", "compressed with gzip twice", "unpack it once"),
    (b"Salted__", "encrypted with OpenSSL", "decrypt it"),
    (b"age-encryption.org/", "encrypted with age", "decrypt it"),
    (b"-----BEGIN PGP MESSAGE", "encrypted with PGP", "decrypt it"),
    (b"UkVESVMwM", "a Redis dump in Base64", DECODE),
    (b"VkFMS0VZMD", "a Valkey dump in Base64", DECODE),
    (b"\xff\xfeR\0E\0D\0I\0S\x000\x000\0", "a Redis dump that was converted to UTF-16", COPY_AGAIN),
    (b"\xff\xfeV\0A\0L\0K\0E\0Y\x000\0", "a Valkey dump that was converted to UTF-16", COPY_AGAIN),
    (b"SQLite format 3\0", "an SQLite database", "export a table with sqlite3 -csv -header"),
    (b"RCDATA", "a data file of Ringcask", "use `kvclient restore` with its folder"),
    (b"RINGCASK BACKUP\n", "a backup of Ringcask", "use `kvclient restore`"),
];

/// The offset of the magic string in a tar archive's header.
const TAR_MARK_OFFSET: usize = 257;

/// How many bytes of a file are searched for the beginning of a dump.
const SEARCH_LEN: usize = 64 * 1024;

/// Returns an error message if the file that starts with `begin` has a known format that cannot be
/// imported.
pub(crate) fn file(begin: &[u8]) -> Option<String> {
    // Rule out a dump first, because its values may contain any other format's magic bytes.
    if rdb::is_file(begin) {
        return None;
    }
    if let Some((what, advice)) = kind_of(begin) {
        return Some(refusal(what, advice));
    }
    let offset = dump_offset(begin)?;
    Some(format!(
        "a Redis dump begins after {}, such as a header or a program's messages; `tail -c +{}` removes them",
        show::count(offset, "other byte"),
        offset + 1
    ))
}

/// Returns an error message if a folder is of a known kind that cannot be imported.
pub(crate) fn folder(path: &Path) -> Option<String> {
    let mut files = fs::read_dir(path).ok()?.flatten();
    let is_log = files.any(|file| file.path().extension().is_some_and(|it| it == "manifest"));
    is_log.then(|| refusal(LOG, OF_REDIS_LOG))
}

fn refusal(what: &str, advice: &str) -> String {
    format!("this is {what}, which cannot be imported; {advice}")
}

fn kind_of(begin: &[u8]) -> Option<(&'static str, &'static str)> {
    if let Some((_, what, advice)) = BEGINNINGS.iter().find(|(mark, ..)| begin.starts_with(mark)) {
        return Some((what, advice));
    }
    let has_at = |offset, mark: &[u8]| begin.get(offset..).is_some_and(|it| it.starts_with(mark));
    let is_tar = has_at(TAR_MARK_OFFSET, b"ustar\0") || has_at(TAR_MARK_OFFSET, b"ustar  \0");
    if is_tar {
        return Some(("a tar archive", "unpack it with tar -xf"));
    }
    if has_at(0, b"BZh") && has_at(4, b"1AY&SY") {
        return Some(("compressed with bzip2", UNPACK));
    }
    let words: Vec<_> = begin.splitn(7, u8::is_ascii_whitespace).collect();
    match words.as_slice() {
        [b"file", _, b"seq", _, b"type", ..] => {
            Some(("the manifest of a Redis log (AOF)", OF_REDIS_LOG))
        }
        [stamp, b"", b"*2", ..] if stamp.starts_with(b"#TS:") => Some((LOG, OF_REDIS_LOG)),
        _ => None,
    }
}

/// Finds the offset of a dump's header that is followed by the version property, which servers
/// write first. Text never contains that property's bytes, so a match is reliable.
fn dump_offset(begin: &[u8]) -> Option<usize> {
    (0..begin.len().min(SEARCH_LEN)).find(|&offset| {
        let (header, rest) =
            begin.split_at(offset).1.split_at_checked(rdb::HEADER_LEN).unwrap_or_default();
        (rest.starts_with(b"\xfa\x09redis-ver") || rest.starts_with(b"\xfa\x0avalkey-ver"))
            && rdb::is_file(header)
    })
}
