//! Reads keys with `DUMP`, which returns each as it is at one moment, however busy it is.
//!
//! The requests for many keys are sent together, as long as their replies are expected to be short.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use protocol::Limits;
use rdb::PayloadReader;
use resp::Reply;

use super::files::rdb_source::row_of;
use super::redis_values::{REPLIES_LEN_MAX, REQUESTS_LEN_MAX};
use crate::connections::redis_connection::{RedisConnection, error_of, integer, refused};
use crate::keys::entry::End;
use crate::keys::held_key::HeldKey;

/// The reply of `PTTL` for a key that does not exist.
const NO_KEY: i64 = -2;

/// What `DUMP` has shown of a key.
pub(crate) enum Dumped {
    Missing,
    Whole(Box<HeldKey>),
    /// The server refuses `DUMP` for this key, or the encoding is unknown. Other commands may work.
    Unreadable,
}

/// Reads some keys of the selected database.
pub(crate) struct DumpReader<'c> {
    connection: &'c mut RedisConnection,
    /// Whether the server tells deadlines. Otherwise times to live count from this machine's clock.
    has_own_clock: bool,
    /// The database that the pieces get, and its limits.
    database: u8,
    limits: Limits,
    unasked: VecDeque<Vec<u8>>,
    asked: VecDeque<Vec<u8>>,
    /// The longest payload of the last keys that were asked for.
    longest_len: usize,
}

impl<'c> DumpReader<'c> {
    pub(crate) fn new(
        connection: &'c mut RedisConnection,
        has_own_clock: bool,
        database: u8,
        limits: Limits,
        keys: Vec<Vec<u8>>,
    ) -> Self {
        Self {
            connection,
            has_own_clock,
            database,
            limits,
            unasked: keys.into(),
            asked: VecDeque::new(),
            // At first, a few keys show how long the payloads are.
            longest_len: REPLIES_LEN_MAX / 16,
        }
    }

    /// Returns the next key. After an error the connection is of no use.
    pub(crate) fn next(&mut self) -> io::Result<Option<(Vec<u8>, Dumped)>> {
        if self.asked.is_empty() && !self.unasked.is_empty() {
            self.ask()?;
        }
        let Some(key) = self.asked.pop_front() else { return Ok(None) };
        let payload = self.connection.reply(|reply| match reply {
            Reply::Bulk(payload) => Ok(Some(payload.to_vec())),
            Reply::Null => Ok(None),
            _ => Err(()),
        })?;
        // An error that concerns the whole server or the key's slot comes here too.
        let time_ms = self
            .connection
            .reply(|reply| integer(reply).ok_or_else(|| refused(error_of(reply))))??;
        let dumped = match payload {
            _ if time_ms == NO_KEY => Dumped::Missing,
            Ok(None) => Dumped::Missing,
            Ok(Some(payload)) => {
                self.longest_len = self.longest_len.max(payload.len());
                self.hold(&key, &payload, self.end_of(time_ms))?
            }
            Err(()) => Dumped::Unreadable,
        };
        Ok(Some((key, dumped)))
    }

    fn ask(&mut self) -> io::Result<()> {
        let count_max = REPLIES_LEN_MAX.div_ceil(std::mem::take(&mut self.longest_len).max(1));
        let end_command: &[u8] = if self.has_own_clock { b"PEXPIRETIME" } else { b"PTTL" };
        while let Some(key) = self.unasked.pop_front() {
            self.connection.add(&[b"DUMP", &key]);
            let len = self.connection.add(&[end_command, &key]);
            self.asked.push_back(key);
            if len >= REQUESTS_LEN_MAX || self.asked.len() >= count_max {
                break;
            }
        }
        self.connection.send()
    }

    fn end_of(&self, time_ms: i64) -> Option<End> {
        let time_ms = u64::try_from(time_ms).ok()?;
        Some(if self.has_own_clock {
            End(time_ms)
        } else {
            End::after(Duration::from_millis(time_ms))
        })
    }

    fn hold(&self, key: &[u8], payload: &[u8], end: Option<End>) -> io::Result<Dumped> {
        let Ok(mut reader) = PayloadReader::open(payload, rdb::STRING_LEN_MAX) else {
            return Ok(Dumped::Unreadable);
        };
        let kind = reader.kind();
        let mut held = HeldKey::new(self.database, key.to_vec(), end, self.limits);
        loop {
            match reader.next_element() {
                Ok(Some(element)) => {
                    if let Some((part, row)) = row_of(kind, element) {
                        held.add_row(part, row)?;
                    }
                }
                Ok(None) => return Ok(Dumped::Whole(Box::new(held))),
                Err(_) => return Ok(Dumped::Unreadable),
            }
        }
    }
}
