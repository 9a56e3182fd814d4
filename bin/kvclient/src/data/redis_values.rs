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

use super::entry::End;
use super::redis_connection::{RedisConnection, error_of, refused};

/// The bytes of requests that are sent before replies are read: as many as sockets hold.
pub(crate) const REQUESTS_LEN_MAX: usize = 32 * 1024;

/// About how many bytes of values may wait at the other side.
const REPLIES_LEN_MAX: usize = 16 * 1024 * 1024;

/// What a key has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Held {
    Nothing,
    Text(Vec<u8>, Option<End>),
    /// A value of another type, with the type's name.
    Other(String, Option<End>),
}

/// Reads the values of keys.
#[derive(Debug)]
pub(crate) struct ValueReader {
    /// Others may use it while no key has been asked for.
    pub(crate) connection: RedisConnection,
    /// Whether expiry times are those of the server's clock. Otherwise they count from this machine's.
    has_own_clock: bool,
    /// The index of the last byte that is wanted of a value.
    last: String,
    asked: VecDeque<Vec<u8>>,
    asked_at: Instant,
    /// The longest value of the last keys that were asked for.
    longest_len: usize,
}

impl ValueReader {
    pub(crate) fn new(connection: RedisConnection, has_own_clock: bool, last: String) -> Self {
        // The first time, any value may be long.
        let longest_len = REPLIES_LEN_MAX;
        let (asked, asked_at) = (VecDeque::new(), Instant::now());
        Self { connection, has_own_clock, last, asked, asked_at, longest_len }
    }

    /// Asks for the first of `keys`, as many as can be sent together, and removes them.
    pub(crate) fn ask(&mut self, keys: &mut VecDeque<Vec<u8>>) -> io::Result<()> {
        let longest_len = std::mem::take(&mut self.longest_len).max(1);
        let count_max = REPLIES_LEN_MAX.div_ceil(longest_len);
        self.asked_at = Instant::now();
        let end_command: &[u8] = if self.has_own_clock { b"PEXPIRETIME" } else { b"PTTL" };
        while let Some(key) = keys.pop_front() {
            self.connection.add(&[b"MULTI"]);
            self.connection.add(&[b"TYPE", &key]);
            self.connection.add(&[b"GETRANGE", &key, b"0", self.last.as_bytes()]);
            self.connection.add(&[end_command, &key]);
            let len = self.connection.add(&[b"EXEC"]);
            self.asked.push_back(key);
            if len >= REQUESTS_LEN_MAX || self.asked.len() >= count_max {
                break;
            }
        }
        self.connection.send()
    }

    /// Returns the next key that was asked for, and what it has.
    pub(crate) fn next(&mut self) -> Option<io::Result<(Vec<u8>, Held)>> {
        let key = self.asked.pop_front()?;
        let held = self.read();
        if let Ok(Held::Text(value, _)) = &held {
            self.longest_len = self.longest_len.max(value.len());
        }
        Some(held.map(|held| (key, held)))
    }

    fn read(&mut self) -> io::Result<Held> {
        let mut refusal = None;
        // The replies to MULTI and to the three commands, which only say that they are queued.
        for _ in 0..4 {
            let refused = self.connection.reply(error_of)?;
            refusal = refusal.or(refused);
        }
        let (has_own_clock, asked_at) = (self.has_own_clock, self.asked_at);
        let end = |ms: &i64| {
            let ms = u64::try_from(*ms).ok()?;
            // A time to live was told some time ago.
            let left = Duration::from_millis(ms).saturating_sub(asked_at.elapsed());
            Some(if has_own_clock { End(ms) } else { End::after(left) })
        };
        let held = self.connection.reply(|reply| match reply {
            Reply::Array(items) => match items.as_slice() {
                [Reply::Simple(b"none"), ..] => Ok(Held::Nothing),
                [Reply::Simple(b"string"), Reply::Bulk(value), Reply::Integer(ms)] => {
                    Ok(Held::Text(value.to_vec(), end(ms)))
                }
                [Reply::Simple(other), _, Reply::Integer(ms)] if *other != b"string" => {
                    Ok(Held::Other(String::from_utf8_lossy(other).into_owned(), end(ms)))
                }
                items => Err(items.iter().find_map(error_of)),
            },
            other => Err(error_of(other)),
        })?;
        held.map_err(|why| refused(refusal.or(why)))
    }
}
