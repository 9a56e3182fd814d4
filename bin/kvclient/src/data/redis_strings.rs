//! Reads strings with their times to live, from Redis or from a Ringcask server.
//!
//! ```text
//!   SCAN ──▶ keys ──▶ MULTI  TYPE  GETRANGE  PTTL  EXEC ──▶ value and time to live of one moment
//! ```
//!
//! The requests for many keys are sent together. Their length is limited, so that neither side waits for the other to read. `GETRANGE`
//! returns no more than is asked for, so a value beyond the limit does not fill the memory.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::{Duration, Instant};

use protocol::Limits;
use resp::Reply;

use crate::show;

use super::entry::{End, Entry, Found, Place};
use super::reading::Reading;
use super::redis_address::RedisAddress;
use super::redis_connection::{RedisConnection, error_of, refused};
use super::source::Source;

/// The bytes of requests that are sent before replies are read: as many as sockets hold.
const REQUESTS_LEN_MAX: usize = 32 * 1024;

/// About how many bytes of values may wait at the other side.
const REPLIES_LEN_MAX: usize = 16 * 1024 * 1024;

/// What a key has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Held {
    Nothing,
    /// A value, and its end in milliseconds as the command for it returned that. Negative means none.
    Text(Vec<u8>, i64),
    /// A value of another type.
    Other(String),
}

/// Reads the values of keys.
#[derive(Debug)]
pub(crate) struct ValueReader {
    connection: RedisConnection,
    /// `PTTL`, or `PEXPIRETIME`.
    end_command: &'static [u8],
    /// The index of the last byte that is wanted of a value.
    last: String,
    asked: VecDeque<Vec<u8>>,
    asked_at: Instant,
    /// The longest value of the last keys that were asked for.
    longest_len: usize,
}

impl ValueReader {
    /// Returns a reader. `PEXPIRETIME` and `PTTL` are the commands that return a value's expiry.
    pub(crate) fn new(
        connection: RedisConnection,
        end_command: &'static [u8],
        last: String,
    ) -> Self {
        // The first time, any value may be long.
        let longest_len = REPLIES_LEN_MAX;
        let (asked, asked_at) = (VecDeque::new(), Instant::now());
        Self { connection, end_command, last, asked, asked_at, longest_len }
    }

    /// Asks for the first of `keys`, as many as can be sent together, and removes them.
    pub(crate) fn ask(&mut self, keys: &mut VecDeque<Vec<u8>>) -> io::Result<()> {
        let longest_len = std::mem::take(&mut self.longest_len).max(1);
        let count_max = REPLIES_LEN_MAX.div_ceil(longest_len);
        self.asked_at = Instant::now();
        while let Some(key) = keys.pop_front() {
            self.connection.add(&[b"MULTI"]);
            self.connection.add(&[b"TYPE", &key]);
            self.connection.add(&[b"GETRANGE", &key, b"0", self.last.as_bytes()]);
            self.connection.add(&[self.end_command, &key]);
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
        let held = self.connection.reply(|reply| match reply {
            Reply::Array(items) => match items.as_slice() {
                [Reply::Simple(b"none"), ..] => Ok(Held::Nothing),
                [Reply::Simple(b"string"), Reply::Bulk(value), Reply::Integer(end)] => {
                    Ok(Held::Text(value.to_vec(), *end))
                }
                [Reply::Simple(other), ..] if *other != b"string" => {
                    Ok(Held::Other(String::from_utf8_lossy(other).into_owned()))
                }
                items => Err(items.iter().find_map(error_of)),
            },
            other => Err(error_of(other)),
        })?;
        held.map_err(|why| refused(refusal.or(why)))
    }
}

/// All strings of a Redis.
#[derive(Debug)]
pub(crate) struct RedisStrings {
    scanner: RedisConnection,
    /// Where the next `SCAN` begins, or `None` after the last.
    cursor: Option<Vec<u8>>,
    keys: VecDeque<Vec<u8>>,
    values: ValueReader,
    limits: Limits,
    place: Vec<u8>,
    position: u64,
    /// How many keys have values of another type, and the first of them.
    others: BTreeMap<String, (u64, Vec<u8>)>,
    /// What the Redis has besides the database that is read, and whether the user has chosen that one.
    elsewhere: Vec<String>,
    is_chosen: bool,
    notes: Vec<String>,
}

impl RedisStrings {
    /// Connects to a Redis. Also returns how many keys its database has.
    pub(crate) fn open(address: &RedisAddress, reading: &Reading) -> io::Result<(Self, u64)> {
        let connect = || address.connect(&reading.redis_tls, reading.timeout);
        // One byte more than is allowed shows that a value is too long.
        let last = reading.limits.value_len_max.to_string();
        let mut strings = Self {
            scanner: connect()?,
            cursor: Some(b"0".to_vec()),
            keys: VecDeque::new(),
            values: ValueReader::new(connect()?, b"PTTL", last),
            limits: reading.limits,
            place: Vec::new(),
            position: 0,
            others: BTreeMap::new(),
            elsewhere: Vec::new(),
            is_chosen: address.database.is_some(),
            notes: Vec::new(),
        };
        let count = strings.scanner.call(&[b"DBSIZE"], |reply| match reply {
            Reply::Integer(count) => u64::try_from(*count).ok(),
            _ => None,
        })?;
        strings.look_around(address.database.unwrap_or(0));
        Ok((strings, count))
    }

    /// Finds out what the Redis has that a scan of `database` does not reach.
    fn look_around(&mut self, database: u32) {
        let info = self.scanner.call(&[b"INFO"], |reply| match reply {
            Reply::Bulk(text) => Some(String::from_utf8_lossy(text).into_owned()),
            _ => None,
        });
        let info = info.unwrap_or_else(|error| {
            self.notes.push(format!("only database {database} was read, and the Redis does not tell whether it has others: {error}"));
            String::new()
        });
        let others = info.lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            let number = number.parse::<u32>().ok().filter(|number| *number != database)?;
            let keys = show::count(rest.split(',').next()?.parse::<u64>().ok()?, "key");
            Some(format!(
                "{keys} in database {number}; /{number} at the end of the address reads that one"
            ))
        });
        self.elsewhere = others.collect();
        if info.contains("cluster_enabled:1") && !info.contains("ringcask_version:") {
            self.notes.push(
                "this is one node of a Redis Cluster; import each of its primaries".to_owned(),
            );
        }
    }

    /// Asks for more keys, or for the values of those that are known.
    fn advance(&mut self) -> io::Result<bool> {
        while self.keys.is_empty() {
            let Some(cursor) = self.cursor.take() else { return Ok(false) };
            let (next, keys) = self.scanner.scan(&cursor, b"*")?;
            self.cursor = next;
            self.keys.extend(keys);
        }
        self.values.ask(&mut self.keys)?;
        Ok(true)
    }

    fn entry(&mut self, key: Vec<u8>, value: Vec<u8>, ttl: i64) -> Found {
        let len_max = self.limits.value_len_max;
        if value.len() > len_max {
            return Found::Bad(format!(
                "the value has more than {len_max} bytes, which are allowed"
            ));
        }
        // It was told some time ago.
        let since = self.values.asked_at.elapsed();
        let ttl = u64::try_from(ttl).ok().map(Duration::from_millis);
        let ttl = ttl.map(|ttl| ttl.saturating_sub(since));
        Found::Entry(Entry { key, value, end: ttl.map(End::after), version: None })
    }
}

impl Source for RedisStrings {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            let Some(found) = self.values.next() else {
                match self.advance()? {
                    true => continue,
                    false => return Ok(Found::End),
                }
            };
            let (key, held) = found?;
            self.position = self.position.saturating_add(1);
            self.place.clone_from(&key);
            match held {
                // It ended, or was deleted, after the scan.
                Held::Nothing => {}
                Held::Text(value, ttl) => return Ok(self.entry(key, value, ttl)),
                Held::Other(kind) => {
                    let (count, _) = self.others.entry(kind).or_insert((0, key));
                    *count = count.saturating_add(1);
                }
            }
        }
    }

    fn place(&self) -> Place {
        Place::Key(self.place.clone())
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn left_out(&self) -> Vec<String> {
        let told = self.others.iter().map(|(kind, (count, first))| {
            let keys = show::count(*count, "key");
            format!(
                "{keys} of type {kind} (the first is {}); only strings can be stored",
                show::key(first)
            )
        });
        told.chain(self.elsewhere.iter().filter(|_| !self.is_chosen).cloned()).collect()
    }

    fn notes(&self) -> Vec<String> {
        let elsewhere = self.elsewhere.iter().filter(|_| self.is_chosen);
        elsewhere.map(|other| format!("not imported: {other}")).chain(self.notes.clone()).collect()
    }
}
