//! Opens a Redis dump (RDB) for an import. The dump is read twice, so that a truncated or damaged
//! one is refused before anything is stored. Input from a pipe is buffered in a temporary file for
//! that.

use std::io::{self, BufReader, Read, Write as _};

use indicatif::ProgressBar;
use protocol::Limits;
use rdb::{FileReader, Item, Spool};

use terminal::progress;
use terminal::show;

use super::foreign::{OF_REDIS, OF_REDIS_LOG};
use super::input::Input;
use super::rdb_source::RdbSource;
use crate::connections::redis_databases::DatabaseMap;
use crate::inventory::dump::DumpInventory;
use crate::sources::source::{Amount, Opened};

/// How many bytes are read at once.
const READ_LEN: usize = 256 * 1024;

/// The number of hexadecimal digits in the marker that ends a diskless transfer.
/// `redis-cli --rdb -` cannot remove the marker.
const MARK_LEN: usize = 40;

/// The first pass over the input.
struct FirstPass {
    input: Input,
    /// A copy of the bytes read so far, if the input cannot be read again.
    copy: Option<Spool>,
    progress: ProgressBar,
}

/// Checks a dump, and returns a source for its keys. `file_len` is `Some` if the input can be read
/// again.
pub(crate) fn open(
    input: Input,
    file_len: Option<u64>,
    limits: Limits,
    databases: DatabaseMap,
) -> io::Result<Opened> {
    let form = if file_len.is_some() { progress::BYTES } else { progress::BYTES_SO_FAR };
    let progress = progress::bar(form, "checking", file_len);
    let mut pass = FirstPass { input, copy: file_len.is_none().then(Spool::default), progress };
    let (len, inventory) = match check(&mut pass) {
        Ok(checked) => checked,
        Err(why) => return Ok(Err(why)),
    };
    let again: Box<dyn Read> = match pass.copy {
        Some(copy) => Box::new(copy),
        None => Box::new(pass.input.rewound()?),
    };
    let source = RdbSource::open(BufReader::with_capacity(READ_LEN, again), limits, databases)?;
    Ok(Ok((Box::new(source.with_inventory(inventory)), Amount::Bytes(len))))
}

/// Reads a dump to its end. Returns its length and inventory, or why it cannot be imported.
fn check(pass: &mut FirstPass) -> Result<(u64, DumpInventory), String> {
    let reader = BufReader::with_capacity(READ_LEN, pass);
    let mut file = FileReader::open(reader).map_err(|error| explain(&error, ""))?;
    let mut last_key = None;
    let mut inventory = DumpInventory::default();
    loop {
        match file.next_item() {
            Ok(Some(Item::Key(key, _))) => last_key = Some(key.name),
            Ok(Some(Item::Functions(source))) => inventory.libraries.push(source),
            Ok(Some(Item::Indexes(count))) => inventory.index_count = count,
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(error) => {
                let key = last_key.map(|key| format!(", in or after key {}", show::key(&key)));
                let place = format!(" (at byte {}{})", file.offset(), key.unwrap_or_default());
                return Err(explain(&error, &place));
            }
        }
    }
    let mut rest = Vec::new();
    let read = file.get_mut().take(MARK_LEN as u64 + 1).read_to_end(&mut rest);
    read.map_err(|error| error.to_string())?;
    let is_mark = rest.len() == MARK_LEN && rest.iter().all(u8::is_ascii_hexdigit);
    if !rest.is_empty() && !is_mark {
        return Err(format!(
            "bytes follow the dump's end; if this is a Redis log (AOF), {OF_REDIS_LOG}"
        ));
    }
    Ok((file.offset(), inventory))
}

fn explain(error: &rdb::Error, place: &str) -> String {
    match error {
        rdb::Error::Checksum | rdb::Error::Io(_) => error.to_string(),
        rdb::Error::Version { .. } | rdb::Error::Unsupported { .. } => {
            format!("{error}{place}; {OF_REDIS}")
        }
        _ => format!("{error}{place}"),
    }
}

impl Read for FirstPass {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let len = self.input.read(target)?;
        if let Some(copy) = &mut self.copy {
            copy.write_all(target.split_at(len).0)?;
        }
        self.progress.set_position(self.input.taken_len());
        Ok(len)
    }
}
