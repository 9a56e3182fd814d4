//! Writes entries and pieces as a Redis dump (RDB).
//!
//! Redis refuses a dump with a duplicate key or member, so the keys must come from a consistent
//! snapshot. A key whose last piece never arrives is omitted entirely.

use std::io::{self, Seek, Write};
use std::str::FromStr;

use rdb::{Counters, Element, FileWriter, Group, Id, Key, Kind, LengthForm, Pending};

use super::sink::Sink;
use crate::keys::entry::End;
use crate::keys::piece::{Part, Piece, Row, parse_id, shown_key};

/// The server that will load a dump.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Loader {
    /// Redis 5 or 6. Streams lose the counters that came with Redis 7.
    #[value(name = "redis6")]
    Redis6,
    /// Redis 7.0 to 8.6.
    #[value(name = "redis8.6")]
    OlderRedis,
    /// Redis 8.8 or later.
    #[value(name = "redis8.8")]
    NewerRedis,
    /// Valkey 9.0 or older.
    #[value(name = "valkey9.0")]
    OlderValkey,
    /// Valkey 9.1 or later.
    #[value(name = "valkey9.1")]
    NewerValkey,
}

impl Loader {
    /// Removes the stream counters that this server version does not know.
    fn adapt(self, element: &mut Element) {
        match (self, element) {
            (Self::Redis6, Element::Group(group)) => group.read_count = None,
            (Self::Redis6, Element::Counters(counters)) => {
                *counters = Counters { last_id: counters.last_id, ..Counters::default() };
            }
            _ => {}
        }
    }

    fn can_load(self, element: &Element) -> bool {
        let is_expiring = matches!(element, Element::Field { expires_at_ms: Some(_), .. });
        !is_expiring || matches!(self, Self::OlderRedis | Self::NewerRedis)
    }
}

/// A dump that is being written.
pub struct RdbSink<W: Write> {
    file: FileWriter<W>,
    loader: Option<Loader>,
    /// The last-seen time that every stream consumer gets, because the pieces of a stream do not
    /// record that time.
    now_ms: u64,
    /// Whether the dump holds a JSON document. If so, only a server with the JSON module can load
    /// it.
    has_document: bool,
}

impl<W: Write + Seek> RdbSink<W> {
    /// Begins a dump in `file`, in a form that `loader` can read. `now` is the time of the
    /// snapshot.
    pub fn new(file: W, loader: Option<Loader>, now: End) -> io::Result<Self> {
        let form = match loader {
            None | Some(Loader::Redis6 | Loader::OlderRedis | Loader::OlderValkey) => {
                LengthForm::Padded
            }
            Some(Loader::NewerRedis | Loader::NewerValkey) => LengthForm::Shortest,
        };
        Ok(Self { file: FileWriter::new(file, form)?, loader, now_ms: now.0, has_document: false })
    }

    /// Writes a function library. Returns `false` if the server that will load the dump does not
    /// support functions.
    pub fn write_library(&mut self, source: &[u8]) -> io::Result<bool> {
        if self.loader == Some(Loader::Redis6) {
            return Ok(false);
        }
        self.file.add_library(source)?;
        Ok(true)
    }

    /// Completes the dump, and returns a description of the servers that can load it.
    pub fn finish(self) -> io::Result<String> {
        let servers = self.file.loaded_by();
        self.file.finish()?;
        let module = if self.has_document { ", with the module for JSON" } else { "" };
        Ok(format!("{servers}{module}"))
    }
}

impl<W: Write + Seek> Sink for RdbSink<W> {
    fn write(&mut self, piece: Piece) -> io::Result<()> {
        let Piece { database, key, part, .. } = piece;
        if part == Part::Stream
            && self.loader.is_none()
            && let Some(word) = piece.rows.iter().flatten().find(|it| LengthForm::matters_for(it))
        {
            return Err(io::Error::other(format!(
                "the stream {} has a value of {} bytes, a length that versions of Redis encode differently; name the server with --load-into: redis6 (5 and 6), redis8.6 or valkey9.0 (from 7 up to these), or redis8.8 or valkey9.1 (these and later ones)",
                shown_key(database, &key),
                word.len()
            )));
        }
        self.has_document |= part == Part::Document;
        if piece.number == 1 {
            self.file.begin(kind_of(part));
        }
        for row in piece.rows {
            let mut element = element_of(part, row, self.now_ms).ok_or_else(|| {
                io::Error::other(format!("key {} has an invalid row", shown_key(database, &key)))
            })?;
            if let Some(loader) = self.loader {
                if !loader.can_load(&element) {
                    return Err(io::Error::other(format!(
                        "the hash {} has a field that expires, so only Redis 7.4 or later can load the dump; HPERSIST removes the expiry",
                        shown_key(database, &key)
                    )));
                }
                loader.adapt(&mut element);
            }
            self.file.add(&element)?;
        }
        if piece.is_last {
            let expires_at_ms = piece.end.map(|end| end.0);
            self.file.end(&Key { database: database.into(), name: key, expires_at_ms })?;
        }
        Ok(())
    }
}

fn kind_of(part: Part) -> Kind {
    match part {
        Part::String => Kind::String,
        Part::Document => Kind::Document,
        Part::Hash => Kind::Hash,
        Part::List => Kind::List,
        Part::Set => Kind::Set,
        Part::SortedSet => Kind::SortedSet,
        Part::Groups | Part::Consumers | Part::Pending | Part::Stream | Part::LastId => {
            Kind::Stream
        }
    }
}

fn element_of(part: Part, row: Row, now_ms: u64) -> Option<Element> {
    let mut words = row.into_iter();
    let first = words.next()?;
    Some(match part {
        Part::String | Part::Document | Part::List | Part::Set => Element::Bytes(first),
        Part::SortedSet => Element::Scored { member: first, score: number(words.next())? },
        Part::Hash => Element::Field {
            name: first,
            value: words.next()?,
            expires_at_ms: number(words.next()),
        },
        Part::Groups => Element::Group(Group {
            name: first,
            last_id: id(&words.next()?)?,
            read_count: number(words.next()),
        }),
        Part::Consumers => {
            Element::Consumer { group: first, name: words.next()?, seen_at_ms: now_ms }
        }
        Part::Pending => Element::Pending(Pending {
            group: first,
            id: id(&words.next()?)?,
            consumer: words.next()?,
            delivered_at_ms: number(words.next())?,
            delivery_count: number(words.next())?,
        }),
        Part::Stream => Element::Entry { id: id(&first)?, words: words.collect() },
        Part::LastId => Element::Counters(Counters {
            last_id: id(&first)?,
            added_count: number(words.next()),
            deleted_id: id(&words.next()?)?,
        }),
    })
}

fn number<T: FromStr>(word: Option<Vec<u8>>) -> Option<T> {
    String::from_utf8(word?).ok()?.parse().ok()
}

fn id(word: &[u8]) -> Option<Id> {
    parse_id(word).map(|(ms, sequence)| Id { ms, sequence })
}
