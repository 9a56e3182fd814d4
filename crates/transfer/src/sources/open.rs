//! Opens the source that the command line names, and detects its format.

use std::fs::File;
use std::io::{self, Seek as _};
use std::os::fd::AsFd as _;
use std::path::Path;

use super::files::delimited::Delimited;
use super::files::in_order::InOrder;
use super::files::input::Input;
use super::files::json_lines::JsonLines;
use super::files::put_lines::PutLines;
use super::files::{detect, foreign, rdb_file};
use super::pipe_copy;
use super::redis_servers::RedisServers;
use super::source::{Amount, Opened, Source};
use crate::formats::format::Format;
use crate::formats::header;
use crate::formats::reading::Reading;
use crate::inventory::Inventory;

/// The file `path`, standard input if it is `-`, or the Redis at that address.
#[derive(Debug)]
pub struct Origin<'p> {
    path: &'p Path,
    reading: Reading,
    /// The Redis's inventory, if the path is an address.
    inventory: Option<&'p Inventory>,
    /// The open file that all passes read, if there is more than one pass.
    kept: Option<File>,
}

impl<'p> Origin<'p> {
    /// Returns the origin at `path`, without opening it.
    pub fn new(path: &'p Path, reading: Reading, inventory: Option<&'p Inventory>) -> Self {
        Self { path, reading, inventory, kept: None }
    }

    /// Allows the origin to be opened more than once. For that, a pipe is copied to a temporary
    /// file.
    pub fn keep(&mut self) -> io::Result<()> {
        if self.inventory.is_some() || self.path.is_dir() {
            return Ok(());
        }
        let mut file = self.open_path()?;
        // Copy a file too if it is not positioned at its beginning, as standard input may be:
        // rewinding it would read other data.
        if !file.metadata()?.is_file() || file.stream_position()? > 0 {
            let Reading { interrupt, limits, .. } = &self.reading;
            file = pipe_copy::copy(Input::of(file, interrupt.clone(), *limits)?.0)?;
        }
        self.kept = Some(file);
        Ok(())
    }

    /// Opens a source that reads the origin's keys from the beginning.
    pub fn open(&self) -> io::Result<Opened> {
        if let Some(inventory) = self.inventory {
            let Reading { limits, clock, .. } = self.reading;
            let source = RedisServers::open(inventory, limits.value_len_max, clock)?;
            return Ok(Ok((Box::new(source), Amount::Keys(inventory.key_count()))));
        }
        if let Some(why) = foreign::folder(self.path) {
            return Ok(Err(why));
        }
        let file = match self.kept.as_ref() {
            Some(mut kept) => kept.rewind().and_then(|()| kept.try_clone())?,
            None => self.open_path()?,
        };
        open_file(self.path, file, self.reading.clone())
    }

    fn open_path(&self) -> io::Result<File> {
        if self.path == Path::new("-") {
            return Ok(io::stdin().as_fd().try_clone_to_owned()?.into());
        }
        File::open(self.path)
    }
}

fn open_file(path: &Path, file: File, reading: Reading) -> io::Result<Opened> {
    let Reading { form, limits, interrupt, from_line, redis, .. } = reading;
    let (mut input, len) = Input::of(file, interrupt, limits)?;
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
        // Pass no length, so that it is not rewound: standard input may be a file that is not
        // positioned at its beginning.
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
