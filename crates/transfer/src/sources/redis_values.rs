//! Reads the types and expiry times of keys, and the values of strings, from Redis or from a Ringcask server.
//!
//! ```text
//!   SCAN ──▶ keys ──▶ MULTI  TYPE  GETRANGE  PTTL  EXEC ──▶ value and time to live of one moment
//! ```
//!
//! The requests for many keys are sent together. Their length is limited, so that neither side waits for the other to read. `GETRANGE`
//! returns no more than is asked for, so a value beyond the limit does not fill the memory.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use resp::Reply;

use crate::connections::redis_connection::{RedisConnection, error_of, integer, refused};
use crate::keys::entry::End;

/// The bytes of requests that are sent before replies are read: as many as sockets hold.
pub(crate) const REQUESTS_LEN_MAX: usize = 32 * 1024;

/// About how many bytes of values may wait at the other side.
pub(super) const REPLIES_LEN_MAX: usize = 16 * 1024 * 1024;

/// What a key has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    Nothing,
    Text(Vec<u8>, Option<End>),
    /// A value of another type, with the type's name.
    Other(String, Option<End>),
}

/// Reads the values of keys.
#[derive(Debug)]
pub struct ValueReader {
    /// Others may use it while no key has been asked for.
    pub(crate) connection: RedisConnection,
    /// Whether expiry times are those of the server's clock. Otherwise they count from this machine's.
    pub(super) has_own_clock: bool,
    has_transactions: bool,
    /// The index of the last byte that is wanted of a value.
    last: String,
    asked: VecDeque<Vec<u8>>,
    asked_at: Instant,
    /// The longest value of the last keys that were asked for.
    longest_len: usize,
}

impl ValueReader {
    pub fn new(connection: RedisConnection, has_own_clock: bool, last: String) -> Self {
        // The first time, any value may be long.
        let longest_len = REPLIES_LEN_MAX;
        let (asked, asked_at) = (VecDeque::new(), Instant::now());
        Self {
            connection,
            has_own_clock,
            has_transactions: true,
            last,
            asked,
            asked_at,
            longest_len,
        }
    }

    /// Returns it for a Redis, which refuses `MULTI` to a read-only user and above its `maxmemory`.
    /// A key may then change between its three requests.
    pub(crate) fn without_transactions(self) -> Self {
        Self { has_transactions: false, ..self }
    }

    /// Asks for the first of `keys`, as many as can be sent together, and removes them.
    pub fn ask(&mut self, keys: &mut VecDeque<Vec<u8>>) -> io::Result<()> {
        let longest_len = std::mem::take(&mut self.longest_len).max(1);
        let count_max = REPLIES_LEN_MAX.div_ceil(longest_len);
        self.asked_at = Instant::now();
        let end_command: &[u8] = if self.has_own_clock { b"PEXPIRETIME" } else { b"PTTL" };
        while let Some(key) = keys.pop_front() {
            if self.has_transactions {
                self.connection.add(&[b"MULTI"]);
            }
            self.connection.add(&[b"TYPE", &key]);
            self.connection.add(&[b"GETRANGE", &key, b"0", self.last.as_bytes()]);
            let mut len = self.connection.add(&[end_command, &key]);
            if self.has_transactions {
                len = self.connection.add(&[b"EXEC"]);
            }
            self.asked.push_back(key);
            if len >= REQUESTS_LEN_MAX || self.asked.len() >= count_max {
                break;
            }
        }
        self.connection.send()
    }

    /// Returns the next key that was asked for, and what it has.
    pub fn pop(&mut self) -> Option<io::Result<(Vec<u8>, Held)>> {
        let key = self.asked.pop_front()?;
        let held = self.read();
        if let Ok(Held::Text(value, _)) = &held {
            self.longest_len = self.longest_len.max(value.len());
        }
        Some(held.map(|held| (key, held)))
    }

    fn read(&mut self) -> io::Result<Held> {
        let connection = &mut self.connection;
        let (name, value, ms) = if self.has_transactions {
            read_transaction(connection)?
        } else {
            (connection.reply(word)?, connection.reply(word)?, connection.reply(number)?)
        };
        let name = name?;
        let ms = ms?;
        let end = u64::try_from(ms).ok().map(|ms| {
            // A time to live was told some time ago.
            let left = Duration::from_millis(ms).saturating_sub(self.asked_at.elapsed());
            if self.has_own_clock { End(ms) } else { End::after(left) }
        });
        Ok(match name.as_slice() {
            // It has expired since `TYPE`, and must not be stored without its time to live.
            _ if ms == -2 => Held::Nothing,
            b"none" => Held::Nothing,
            b"string" => Held::Text(value?, end),
            other => Held::Other(String::from_utf8_lossy(other).into_owned(), end),
        })
    }
}

/// The replies with a key's type, value and expiry.
type Replies = (io::Result<Vec<u8>>, io::Result<Vec<u8>>, io::Result<i64>);

fn read_transaction(connection: &mut RedisConnection) -> io::Result<Replies> {
    let mut refusal = None;
    // The replies to MULTI and to the three commands, which only say that they are queued.
    for _ in 0..4 {
        refusal = refusal.or(connection.reply(error_of)?);
    }
    connection.reply(|reply| {
        if let Reply::Array(items) = reply
            && let [name, value, ms] = items.as_slice()
        {
            return Ok((word(name), word(value), number(ms)));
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

fn number(reply: &Reply<'_>) -> io::Result<i64> {
    integer(reply).ok_or_else(|| refused(error_of(reply)))
}
