//! Reads keys with `DUMP`, which returns each key atomically, however often the key changes.
//!
//! A Redis serves no other client during a `DUMP`. So a key that is too large, or whose `DUMP` has
//! been slow before, is returned as unreadable, and the caller reads it with other commands (R112).
//!
//! A `DUMP` counts as slow if it takes longer than `--timeout`. The reader still waits a minute for
//! its reply.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::time::{Duration, Instant};

use protocol::Limits;
use rdb::PayloadReader;
use resp::Reply;

use super::files::rdb_source::row_of;
use super::redis_values::ValueReader;
use crate::connections::redis_connection::{error_of, integer, refused};
use crate::keys::entry::End;
use crate::keys::held_key::HeldKey;
use crate::keys::skew::Skew;

/// The reply of `PTTL` for a key that does not exist.
const NO_KEY: i64 = -2;

/// The minimum timeout for a `DUMP`. Giving up does not stop the command, and only wastes the
/// source's work.
const TIMEOUT_MIN: Duration = Duration::from_secs(60);

/// The result of dumping a key.
pub(crate) enum Dumped {
    Missing,
    Whole(Box<HeldKey>),
    /// The key is too large, the server refuses `DUMP` for it, or the encoding is unknown. Other
    /// commands may work.
    Unreadable,
}

/// The target database of the keys, and its limits.
#[derive(Clone, Copy)]
pub(crate) struct Destination {
    pub(crate) database: u8,
    pub(crate) limits: Limits,
}

/// Reads some keys of the selected database.
pub(crate) struct DumpReader<'c> {
    server: &'c mut ValueReader,
    destination: Destination,
    /// The keys of every *flight* (one pipeline of requests) that has exceeded the connection's
    /// timeout. The replies do not show which key was slow, because Redis executes the whole flight
    /// before it answers.
    slow_keys: &'c mut HashSet<Vec<u8>>,
    unasked: VecDeque<Vec<u8>>,
    asked: VecDeque<Vec<u8>>,
    /// The keys of the current flight that are not dumped, because they are too large or were slow
    /// before.
    spared: Vec<Vec<u8>>,
}

impl<'c> DumpReader<'c> {
    pub(crate) fn new(
        server: &'c mut ValueReader,
        destination: Destination,
        slow_keys: &'c mut HashSet<Vec<u8>>,
        keys: Vec<Vec<u8>>,
    ) -> Self {
        let unasked = keys.into();
        Self { server, destination, slow_keys, unasked, asked: VecDeque::new(), spared: Vec::new() }
    }

    /// Returns the next key. After an error the connection is unusable.
    pub(crate) fn next(&mut self) -> io::Result<Option<(Vec<u8>, Dumped)>> {
        if self.asked.is_empty() && self.spared.is_empty() {
            self.ask()?;
        }
        if let Some(key) = self.spared.pop() {
            return Ok(Some((key, Dumped::Unreadable)));
        }
        if self.asked.is_empty() {
            return Ok(None);
        }
        let payload = self.read_payload()?;
        let key = self.asked.pop_front().unwrap_or_default();
        // Fail if this second reply is an error: the error then concerns the whole server or the
        // key's slot, and not only `DUMP`.
        let time_ms = self
            .server
            .connection
            .reply(|reply| integer(reply).ok_or_else(|| refused(error_of(reply))))??;
        let dumped = match payload {
            _ if time_ms == NO_KEY => Dumped::Missing,
            Ok(None) => Dumped::Missing,
            Ok(Some(payload)) => {
                self.hold(&key, &payload, self.server.times.end_of(time_ms, Duration::ZERO))?
            }
            Err(()) => Dumped::Unreadable,
        };
        Ok(Some((key, dumped)))
    }

    fn ask(&mut self) -> io::Result<()> {
        let ValueReader { connection, flights, times, .. } = &mut *self.server;
        if self.unasked.is_empty() && !flights.has_keys() {
            return Ok(());
        }
        for (key, len) in flights.next(connection, &mut self.unasked)? {
            if len > flights.dump_len_max() || self.slow_keys.contains(&key) {
                self.spared.push(key);
                continue;
            }
            connection.add(&[b"DUMP", &key]);
            connection.add(&[times.command(), &key]);
            self.asked.push_back(key);
        }
        connection.send()
    }

    /// Waits for the reply to the next `DUMP`. The inner result is the payload, `None` for a
    /// missing key, or `Err` for a refusal.
    fn read_payload(&mut self) -> io::Result<Result<Option<Vec<u8>>, ()>> {
        let begun_at = Instant::now();
        loop {
            let read = self.server.connection.reply(|reply| match reply {
                Reply::Bulk(payload) => Ok(Some(payload.to_vec())),
                Reply::Null => Ok(None),
                _ => Err(()),
            });
            if !read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
                return read;
            }
            self.slow_keys.extend(self.asked.iter().cloned());
            if begun_at.elapsed() >= TIMEOUT_MIN {
                return read;
            }
        }
    }

    fn hold(&self, key: &[u8], payload: &[u8], end: Option<End>) -> io::Result<Dumped> {
        let Destination { database, limits } = self.destination;
        let empty = HeldKey::new(database, key.to_vec(), end, limits);
        let held = unpack(payload, empty, self.server.times.server_skew)?;
        Ok(held.map_or(Dumped::Unreadable, |held| Dumped::Whole(Box::new(held))))
    }
}

/// Decodes a `DUMP` payload, and adds its elements to `held`. Returns `None` if the payload cannot
/// be decoded.
pub(super) fn unpack(payload: &[u8], mut held: HeldKey, skew: Skew) -> io::Result<Option<HeldKey>> {
    let Ok(mut reader) = PayloadReader::open(payload, rdb::STRING_LEN_MAX) else { return Ok(None) };
    let kind = reader.kind();
    loop {
        match reader.next_element() {
            Ok(Some(element)) => {
                if let Some((part, mut row)) = row_of(kind, element) {
                    skew.apply_to_row(part, &mut row);
                    held.add_row(part, row)?;
                }
            }
            Ok(None) => return Ok(Some(held)),
            Err(_) => return Ok(None),
        }
    }
}
