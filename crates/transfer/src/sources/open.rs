//! Opens the source that the command line names, and finds its format.

use std::io;
use std::path::Path;

use super::files::delimited::Delimited;
use super::files::in_order::InOrder;
use super::files::input::Input;
use super::files::json_lines::JsonLines;
use super::files::put_lines::PutLines;
use super::files::{detect, foreign, rdb_file};
use super::redis_keys::RedisKeys;
use super::source::{Amount, Opened, Source};
use crate::connections::redis_address::{Redis, RedisAddress};
use crate::formats::format::Format;
use crate::formats::header;
use crate::formats::reading::Reading;

/// Opens the file `path`, standard input if it is `-`, or the Redis at that address.
pub fn open(path: &Path, reading: Reading) -> io::Result<Opened> {
    if RedisAddress::parse(path).is_none() {
        return open_file(path, reading);
    }
    match Redis::parse(path, &reading.redis, reading.timeout) {
        Ok(redis) => {
            let (source, count) =
                RedisKeys::open(&redis, reading.limits.value_len_max, reading.clock)?;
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
    let databases = match redis.map_db.unwrap_or_default().within(&redis.scope) {
        Ok(databases) => databases,
        Err(why) => return Ok(Err(why)),
    };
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
