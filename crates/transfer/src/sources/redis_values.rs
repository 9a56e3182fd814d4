//! Reads the types and expiry times of keys, and the values of strings, from Redis or from a Ringcask server.
//!
//! ```text
//!   SCAN ──▶ keys ──▶ MULTI  TYPE  GETRANGE  PTTL  EXEC ──▶ value and time to live, atomically
//! ```
//!
//! The requests for a *flight* (a limited batch of keys) are sent together. `GETRANGE` returns no
//! more than the requested range, so an oversized value cannot fill the memory.

use std::collections::VecDeque;
use std::io;
use std::time::Instant;

use resp::Reply;

use super::redis_flights::{Flights, Measured};
use super::redis_times::Times;
use crate::connections::clock::Clock;
use crate::connections::redis_connection::{RedisConnection, error_of, integer, refused};
use crate::keys::entry::End;

/// The contents of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    /// The key does not exist, or has expired.
    Nothing,
    /// A string, and its expiry time.
    Text(Vec<u8>, Option<End>),
    /// A value of any other type.
    Other {
        /// The type, as `TYPE` names it.
        type_name: String,
        /// When the key expires, if it does.
        end: Option<End>,
        /// The approximate size of the value, if it was measured.
        len: usize,
    },
}

/// Reads the values of keys.
#[derive(Debug)]
pub struct ValueReader {
    /// Other code may use the connection while no request for a key is outstanding.
    pub(crate) connection: RedisConnection,
    pub(super) flights: Flights,
    pub(super) times: Times,
    has_transactions: bool,
    /// The index of the last byte to read of a value.
    last: String,
    asked: VecDeque<Measured>,
    asked_at: Instant,
}

impl ValueReader {
    /// Returns a reader for a Ringcask server, whose expiry times are not converted.
    pub fn of_own(connection: RedisConnection) -> Self {
        Self {
            connection,
            flights: Flights::default(),
            times: Times::default(),
            has_transactions: true,
            last: "-1".to_owned(),
            asked: VecDeque::new(),
            asked_at: Instant::now(),
        }
    }

    /// Returns a reader for any server, whose expiry times are converted to the clock `target`.
    pub(super) fn of_source(mut connection: RedisConnection, target: Clock) -> io::Result<Self> {
        let flights = Flights::of(&mut connection)?;
        let times = Times::of(&mut connection, target)?;
        Ok(Self { flights, times, ..Self::of_own(connection).without_transactions() })
    }

    /// Makes the reader work without `MULTI`, which a Redis refuses for a read-only user and above
    /// its `maxmemory`. A key may then change between its three requests.
    pub(super) fn without_transactions(self) -> Self {
        Self { has_transactions: false, ..self }
    }

    /// Makes the reader fetch at most `value_len_max` + 1 bytes of a value, which is enough to show
    /// that the value is too long.
    pub(super) fn up_to(self, value_len_max: usize) -> Self {
        Self { last: value_len_max.to_string(), ..self }
    }

    /// Sends the requests for the next flight. Removes keys from `keys`, including some for later
    /// flights.
    pub fn ask(&mut self, keys: &mut VecDeque<Vec<u8>>) -> io::Result<()> {
        for (key, len) in self.flights.next(&mut self.connection, keys)? {
            if self.has_transactions {
                self.connection.add(&[b"MULTI"]);
            }
            self.connection.add(&[b"TYPE", &key]);
            self.connection.add(&[b"GETRANGE", &key, b"0", self.last.as_bytes()]);
            self.connection.add(&[self.times.command(), &key]);
            if self.has_transactions {
                self.connection.add(&[b"EXEC"]);
            }
            self.asked.push_back((key, len));
        }
        self.asked_at = Instant::now();
        self.connection.send()
    }

    /// Returns the next requested key, and its contents.
    pub fn pop(&mut self) -> Option<io::Result<(Vec<u8>, Held)>> {
        let (key, len) = self.asked.pop_front()?;
        Some(self.read(len).map(|held| (key, held)))
    }

    fn read(&mut self, len: usize) -> io::Result<Held> {
        let connection = &mut self.connection;
        let (name, value, ms) = if self.has_transactions {
            read_transaction(connection)?
        } else {
            (connection.reply(word)?, connection.reply(range)?, connection.reply(number)?)
        };
        let name = name?;
        let ms = ms?;
        let end = self.times.end_of(ms, self.asked_at.elapsed());
        Ok(match name.as_slice() {
            // The key has expired since `TYPE`, and must not be stored without its time to live.
            _ if ms == -2 => Held::Nothing,
            b"none" => Held::Nothing,
            b"string" => Held::Text(value?, end),
            other => {
                Held::Other { type_name: String::from_utf8_lossy(other).into_owned(), end, len }
            }
        })
    }
}

/// The replies with a key's type, value and expiry.
type Replies = (io::Result<Vec<u8>>, io::Result<Vec<u8>>, io::Result<i64>);

fn read_transaction(connection: &mut RedisConnection) -> io::Result<Replies> {
    let mut refusal = None;
    // Skip the replies to `MULTI` and to the three commands, which only say that they are queued.
    for _ in 0..4 {
        refusal = refusal.or(connection.reply(error_of)?);
    }
    connection.reply(|reply| {
        if let Reply::Array(items) = reply
            && let [name, value, ms] = items.as_slice()
        {
            return Ok((word(name), range(value), number(ms)));
        }
        Err(refused(refusal.or(error_of(reply))))
    })?
}

fn word(reply: &Reply<'_>) -> io::Result<Vec<u8>> {
    match reply {
        Reply::Simple(bytes) | Reply::Bulk(bytes) => Ok(bytes.to_vec()),
        other => Err(refused(error_of(other))),
    }
}

/// Parses the reply to `GETRANGE`. Kvrocks answers with a null for some ranges of an empty string.
fn range(reply: &Reply<'_>) -> io::Result<Vec<u8>> {
    if *reply == Reply::Null { Ok(Vec::new()) } else { word(reply) }
}

fn number(reply: &Reply<'_>) -> io::Result<i64> {
    integer(reply).ok_or_else(|| refused(error_of(reply)))
}
