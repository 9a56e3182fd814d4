//! Reads the keys of a Ringcask server one by one. Each key is read completely and atomically.
//!
//! ```text
//!   SELECT ──▶ SCAN ──▶ keys ──▶ MULTI  DUMP  PEXPIRETIME  EXEC ──▶ pieces
//! ```
//!
//! Reading a collection in several requests could miss elements that nobody has touched: a pop
//! shifts all later elements of a list. So a key that is too large for `DUMP` is omitted and
//! reported.

use std::collections::VecDeque;
use std::io;

use resp::Reply;

use super::redis_dumps::unpack;
use super::redis_flights::REQUESTS_LEN_MAX;
use super::source::Source;
use crate::connections::redis_connection::{RedisConnection, error_of, prefix_pattern, refused};
use crate::connections::server_info::CEILINGS;
use crate::keys::entry::{End, Found, Place};
use crate::keys::held_key::HeldKey;
use crate::keys::piece::shown_key;
use crate::keys::skew::Skew;

/// A source for the keys of some databases.
pub struct WholeKeys {
    connection: RedisConnection,
    pattern: Vec<u8>,
    /// Whether the strings of database 0 are skipped, except the empty key.
    skips_entries: bool,
    /// The databases that are still to be scanned.
    databases: VecDeque<u8>,
    database: u8,
    /// The cursor for the next `SCAN` of the database, or `None` after the last.
    cursor: Option<Vec<u8>>,
    unasked: VecDeque<Vec<u8>>,
    asked: VecDeque<Vec<u8>>,
    /// The key whose pieces come next.
    held: Option<HeldKey>,
    position: u64,
    left_out: Vec<String>,
}

/// A key as the server has sent it.
struct Dump {
    payload: Vec<u8>,
    end: Option<End>,
}

impl WholeKeys {
    /// Returns a source for the keys of these databases that begin with `prefix`.
    pub fn new(connection: RedisConnection, databases: &[u8], prefix: &[u8]) -> Self {
        Self {
            connection,
            pattern: prefix_pattern(prefix),
            skips_entries: false,
            databases: databases.iter().copied().collect(),
            database: 0,
            cursor: None,
            unasked: VecDeque::new(),
            asked: VecDeque::new(),
            held: None,
            position: 0,
            left_out: Vec::new(),
        }
    }

    /// Skips the keys that a scan in the line protocol would find.
    pub fn without_entries(self) -> Self {
        Self { skips_entries: true, ..self }
    }

    fn scan(&mut self, cursor: &[u8]) -> io::Result<()> {
        let (next, keys) = self.connection.scan(cursor, &self.pattern)?;
        self.cursor = next;
        if !self.skips_entries || self.database != 0 {
            self.unasked = keys.into();
            return Ok(());
        }
        let is_string = |reply: &Reply<'_>| Some(*reply == Reply::Simple(b"string"));
        let are_strings = self.connection.ask_each(0, b"TYPE", &keys, is_string)?;
        let keys = keys.into_iter().zip(are_strings);
        let others = keys.filter(|(key, is_string)| !is_string || key.is_empty());
        self.unasked = others.map(|(key, _)| key).collect();
        Ok(())
    }

    /// Sends the requests for as many keys as fit into the socket buffers.
    fn ask(&mut self) -> io::Result<()> {
        while let Some(key) = self.unasked.pop_front() {
            self.connection.add(&[b"MULTI"]);
            self.connection.add(&[b"DUMP", &key]);
            self.connection.add(&[b"PEXPIRETIME", &key]);
            self.asked.push_back(key);
            if self.connection.add(&[b"EXEC"]) >= REQUESTS_LEN_MAX {
                break;
            }
        }
        self.connection.send()
    }

    /// Reads the replies for a key, and buffers the key unless it is gone or cannot be read.
    fn receive(&mut self, key: Vec<u8>) -> io::Result<()> {
        self.position += 1;
        let mut refusal = None;
        // The replies to `MULTI` and to the two commands only say that they are queued.
        for _ in 0..3 {
            refusal = refusal.or(self.connection.reply(error_of)?);
        }
        let held = match self.connection.reply(dump_in)? {
            Ok(None) => return Ok(()),
            Ok(Some(Dump { payload, end })) => {
                let empty = HeldKey::new(self.database, key.clone(), end, CEILINGS);
                let held = unpack(&payload, empty, Skew::default())?;
                held.ok_or_else(|| "its encoding is unknown".to_owned()).and_then(HeldKey::checked)
            }
            Err(why) => Err(refused(refusal.or(why)).to_string()),
        };
        match held {
            Ok(held) => self.held = Some(held),
            Err(why) => {
                let key = shown_key(self.database, &key);
                self.left_out.push(format!("key {key} cannot be read whole: {why}"));
            }
        }
        Ok(())
    }
}

/// Returns the key in a reply to `EXEC`, `None` if it is gone, or the server's error.
fn dump_in(reply: &Reply<'_>) -> Result<Option<Dump>, Option<String>> {
    let Reply::Array(replies) = reply else { return Err(error_of(reply)) };
    match replies.as_slice() {
        [Reply::Null, _] => Ok(None),
        [Reply::Bulk(payload), Reply::Integer(end_ms)] => {
            let end = u64::try_from(*end_ms).ok().map(End);
            Ok(Some(Dump { payload: payload.to_vec(), end }))
        }
        _ => Err(replies.iter().find_map(error_of)),
    }
}

impl Source for WholeKeys {
    /// Returns [`Found::Nothing`] after each request, so that the caller can stop.
    fn next(&mut self) -> io::Result<Found> {
        if let Some(held) = &mut self.held
            && let Some(piece) = held.pop()?
        {
            return Ok(piece.into());
        }
        if let Some(key) = self.asked.pop_front() {
            self.receive(key)?;
        } else if !self.unasked.is_empty() {
            self.ask()?;
        } else if let Some(cursor) = self.cursor.take() {
            self.scan(&cursor)?;
        } else if let Some(database) = self.databases.pop_front() {
            self.connection.select(database.into())?;
            self.database = database;
            self.cursor = Some(b"0".to_vec());
        } else {
            return Ok(Found::End);
        }
        Ok(Found::Nothing)
    }

    fn place(&self) -> Place {
        Place::Part(self.position)
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn left_out(&self) -> Vec<String> {
        self.left_out.clone()
    }
}
