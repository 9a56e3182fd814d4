//! Entries in the forms in which people have them: files of text, dumps of Redis, and a running Redis.
//!
//! ```text
//!   file ──▶ input ──▶ detect ──┬▶ put_lines ───────────────┐
//!                               ├▶ rows ────────────────────┼──▶ source ──▶ import ──▶ the client, piece_writer
//!                               ├▶ rdb_file ──▶ rdb_source ─┤
//!                               └▶ json_lines ──▶ in_order ─┤
//!   Redis ──▶ redis_keys ───────────────────────────────────┘
//!                                         export ──▶ entry_writer, rdb_sink ──▶ file
//! ```
//!
//! | format | an entry | bytes that are no text |
//! |---|---|---|
//! | `put` | `put KEY VALUE`, as in the protocol | escapes: `\xff` |
//! | `csv`, `tsv` | a row below a header with the columns `key` and `value` | Base64; the column `written_as` says in which cells |
//! | `jsonl` | `{"key":"…","value":"…"}` | Base64, under `key_base64` and `value_base64` |
//!
//! An entry is a string of database 0. All other keys travel as [`piece`]s, which only `jsonl` and `rdb` can hold.
//!
//! **Owns** the file or connection that is being read or written.
//!
//! **May call** no other folder.

mod cells;
pub(crate) mod command_len;
mod delimited;
mod detect;
pub(crate) mod entry;
pub(crate) mod entry_writer;
mod expiries;
mod foreign;
pub(crate) mod format;
mod header;
mod held_key;
mod in_order;
mod input;
mod json_lines;
mod json_pieces;
pub(crate) mod piece;
pub(crate) mod piece_writer;
mod put_lines;
mod rdb_file;
pub(crate) mod rdb_sink;
pub(crate) mod rdb_source;
pub(crate) mod reading;
pub(crate) mod redis_address;
pub(crate) mod redis_connection;
pub(crate) mod redis_databases;
pub(crate) mod redis_keys;
pub(crate) mod redis_values;
mod rows;
pub(crate) mod source;
mod stream_rules;
pub(crate) mod walk;

use std::io;
use std::path::Path;

use delimited::Delimited;
use format::Format;
use in_order::InOrder;
use input::Input;
use json_lines::JsonLines;
use put_lines::PutLines;
use reading::Reading;
use redis_address::{Redis, RedisAddress};
use redis_keys::RedisKeys;
use source::Source;

/// How much there is to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Amount {
    Bytes(u64),
    Keys(u64),
    Unknown,
}

/// An open source, and how much there is in it; or why it cannot be read.
type Opened = Result<(Box<dyn Source>, Amount), String>;

/// Opens the file `path`, standard input if it is `-`, or the Redis at that address.
pub(crate) fn open(path: &Path, reading: Reading) -> io::Result<Opened> {
    if RedisAddress::parse(path).is_none() {
        return open_file(path, reading);
    }
    match Redis::parse(path, &reading.redis, reading.timeout) {
        Ok(redis) => {
            let (source, count) = RedisKeys::open(&redis, reading.limits.value_len_max)?;
            Ok(Ok((Box::new(source), Amount::Keys(count))))
        }
        Err(why) => Ok(Err(why)),
    }
}

fn open_file(path: &Path, reading: Reading) -> io::Result<Opened> {
    let Reading { form, limits, interrupt, from_line, redis, .. } = reading;
    if let Some(why) = foreign::folder(path) {
        return Ok(Err(why));
    }
    let (mut input, len) = Input::open(path, interrupt, limits)?;
    let amount = len.map_or(Amount::Unknown, Amount::Bytes);
    if let Some(why) = foreign::file(input.text()) {
        return Ok(Err(why));
    }
    let is_gzip = path.extension().is_some_and(|last| last.eq_ignore_ascii_case("gz"));
    let named = if is_gzip { Format::of(&path.with_extension("")) } else { Format::of(path) };
    let format = match form.format {
        Some(Format::Rdb) => Format::Rdb,
        None if detect::is_dump(&mut input, named)? => Format::Rdb,
        given => {
            input.decode(form.encoding)?;
            given.map_or_else(|| detect::format(&mut input, named, &form), Ok)?
        }
    };
    let databases = redis.map_db.unwrap_or_default();
    if databases.is_chosen() && format != Format::Rdb {
        return Ok(Err("--map-db needs the address of a Redis, or its dump".to_owned()));
    }
    let delimiters: &[u8] = match format {
        // Standard input may be a file that was not opened at its beginning.
        Format::Rdb if path == Path::new("-") => {
            return rdb_file::open(input, None, limits, databases);
        }
        Format::Rdb => return rdb_file::open(input, len, limits, databases),
        Format::Put => return Ok(Ok((Box::new(PutLines::new(input, limits)), amount))),
        Format::Jsonl => {
            let lines = InOrder::new(JsonLines::new(input, form), from_line, limits);
            return Ok(Ok((Box::new(lines), amount)));
        }
        Format::Csv => header::DELIMITERS,
        Format::Tsv if form.format.is_some() => b"\t",
        Format::Tsv => b"\t,;|",
    };
    let table = Delimited::open(input, delimiters, form)?;
    Ok(table.map(|table| (Box::new(table) as Box<dyn Source>, amount)))
}
