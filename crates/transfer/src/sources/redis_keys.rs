//! Reads the keys of all types and databases, from Redis or from a Ringcask server.
//!
//! ```text
//!   SELECT ──▶ SCAN ──▶ keys ──▶ redis_values ──┬▶ a string
//!                                               └▶ a collection ──▶ walk ──▶ pieces
//! ```
//!
//! A *walk* reads one collection in pieces. Several collections are requested at once, so that
//! small ones do not cost a round trip each.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use super::redis_flights::REQUESTS_LEN_MAX;
use super::redis_times::Times;
use super::redis_values::{Held, ValueReader};
use super::source::Source;
use crate::connections::clock::Clock;
use crate::connections::redis_connection::RedisConnection;
use crate::inventory::server::ServerInventory;
use crate::keys::entry::{Entry, Found, Place};
use crate::keys::piece::{Part, Piece, Tally, shown_key};
use crate::keys::walk::Walk;

/// The maximum number of collections that are read concurrently. Each buffers the elements of two
/// replies.
const WALK_COUNT_MAX: usize = 16;

const NO_SUCH_TYPE: &str = "Ringcask has no such type";

/// The keys of a server that speaks Redis's protocol.
#[derive(Debug)]
pub struct RedisKeys {
    values: ValueReader,
    value_len_max: usize,
    /// The databases that are still to be read, each with its number in the target.
    databases: VecDeque<(u32, u8)>,
    database: u8,
    /// The cursor for the next `SCAN` of the database, or `None` after the last.
    cursor: Option<Vec<u8>>,
    keys: VecDeque<Vec<u8>>,
    /// The collections that are being read, each with its size.
    walks: VecDeque<(Walk, usize)>,
    place: Place,
    position: u64,
    /// The keys that are skipped because Ringcask lacks their type.
    others: Tally,
    left_out: Vec<String>,
    /// The keys passed to `demand` that could not be read, each with the reason. `None` for a scan,
    /// which reports only a few such keys by name.
    unread: Option<Vec<(Vec<u8>, String)>>,
    /// The server's inventory, against which each scan is checked.
    server: Option<ServerInventory>,
    /// The number of keys that the scan of the database has found so far.
    scanned_count: u64,
}

impl RedisKeys {
    fn new(values: ValueReader, value_len_max: usize) -> Self {
        let (databases, keys, walks, others, left_out) = Default::default();
        Self {
            values,
            value_len_max,
            databases,
            database: 0,
            cursor: None,
            keys,
            walks,
            place: Place::Key(0, Vec::new()),
            position: 0,
            others,
            left_out,
            unread: None,
            server: None,
            scanned_count: 0,
        }
    }

    /// Connects to a server of an inventory. Expiry times are converted to the clock `target`.
    pub(super) fn open(
        server: &ServerInventory,
        value_len_max: usize,
        target: Clock,
    ) -> io::Result<Self> {
        let values = ValueReader::of_source(server.redis.connect()?, target)?.up_to(value_len_max);
        let mut databases = server.redis.databases.pairs();
        databases.retain(|(number, _)| server.may_have_keys(*number));
        Ok(Self {
            databases: databases.into(),
            server: Some(server.clone()),
            ..Self::new(values, value_len_max)
        })
    }

    /// Returns a reader that does not scan, but reads the keys passed to [`demand`](Self::demand).
    /// Their expiry times are converted to the clock `target`.
    pub(crate) fn of_source(connection: RedisConnection, target: Clock) -> io::Result<Self> {
        Ok(Self::on_demand(ValueReader::of_source(connection, target)?))
    }

    /// Returns a reader that reads the demanded keys from the target itself.
    pub(crate) fn of_target(connection: RedisConnection) -> Self {
        Self::on_demand(ValueReader::of_own(connection).without_transactions())
    }

    fn on_demand(values: ValueReader) -> Self {
        Self { unread: Some(Vec::new()), ..Self::new(values, usize::MAX) }
    }

    /// Queues `keys` to be read next. All earlier keys must have been read completely.
    pub(crate) fn demand(
        &mut self,
        database: u32,
        keys: impl Iterator<Item = Vec<u8>>,
    ) -> io::Result<()> {
        self.keys.extend(keys);
        self.database = database.try_into().unwrap_or(u8::MAX);
        self.connection().select(database)
    }

    /// Removes and returns the demanded keys that could not be read completely, each with a line
    /// that says why.
    pub(crate) fn take_unread(&mut self) -> Vec<(Vec<u8>, String)> {
        self.unread.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Takes over from an earlier connection to the same server.
    pub(crate) fn succeed(&mut self, earlier: &Self) {
        self.values.flights.succeed(&earlier.values.flights);
    }

    pub(crate) fn times(&self) -> Times {
        self.values.times
    }

    /// Returns the underlying value reader, which the caller may use between demands.
    pub(crate) fn values(&mut self) -> &mut ValueReader {
        &mut self.values
    }

    /// Returns the underlying connection, which the caller may use between demands.
    pub fn connection(&mut self) -> &mut RedisConnection {
        &mut self.values.connection
    }

    /// Returns a source for the keys in these databases of a Ringcask server.
    pub fn of_own_databases(mut connection: RedisConnection, databases: &[u8]) -> io::Result<Self> {
        // The server's clock is needed because a stream reports only how long ago its pending
        // entries were delivered.
        let clock = Clock::of(&mut connection)?.unwrap_or(Clock::LOCAL);
        let mut values = ValueReader::of_own(connection);
        values.times = Times::of_own(clock);
        let databases = databases.iter().map(|number| (u32::from(*number), *number)).collect();
        Ok(Self { databases, ..Self::new(values, usize::MAX) })
    }

    /// Takes one step toward the next values: requests them, scans, or selects the next database.
    /// Returns `false` after the last database.
    fn advance(&mut self) -> io::Result<bool> {
        if !self.keys.is_empty() || self.values.flights.has_keys() {
            self.values.ask(&mut self.keys)?;
        } else if let Some(cursor) = self.cursor.take() {
            let (next, keys) = self.values.connection.scan(&cursor, b"*")?;
            self.cursor = next;
            self.scanned_count += keys.len() as u64;
            self.keys = keys.into();
            if self.cursor.is_none() {
                self.check_scan()?;
            }
        } else {
            let Some((number, own)) = self.databases.pop_front() else { return Ok(false) };
            self.values.connection.select(number)?;
            (self.database, self.cursor) = (own, Some(b"0".to_vec()));
        }
        Ok(true)
    }

    /// Reports the keys that the inventory counts, but that the scan of the database has not found.
    fn check_scan(&mut self) -> io::Result<()> {
        let scanned_count = std::mem::take(&mut self.scanned_count);
        let Some(server) = &self.server else { return Ok(()) };
        let database = server.redis.databases.source_of(self.database);
        let connection = &mut self.values.connection;
        self.left_out.extend(server.check_scan(connection, database, scanned_count)?);
        Ok(())
    }

    /// Executes the next request of each of the first collections, as far as the replies fit into
    /// one *flight* (a pipeline of limited size).
    fn ask_walks(&mut self) -> io::Result<()> {
        let ValueReader { connection, flights, times, .. } = &mut self.values;
        flights.pace(connection)?;
        let mut asked = Vec::new();
        let mut replies_len = 0_usize;
        for (walk, len) in self.walks.iter_mut().take(WALK_COUNT_MAX) {
            let Some(words) = walk.request() else { continue };
            replies_len = replies_len.saturating_add(*len);
            if replies_len > flights.len_max() && !asked.is_empty() {
                break;
            }
            asked.push(walk);
            if connection.add(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())
                >= REQUESTS_LEN_MAX
            {
                break;
            }
        }
        connection.send()?;
        let take =
            |walk: &mut Walk| connection.reply(|it| walk.take(it, times.after(Duration::ZERO)));
        asked.into_iter().try_for_each(take)
    }

    /// Handles a key that was read. Returns a string directly, and queues a collection for later.
    fn found(&mut self, key: Vec<u8>, held: Held) -> Option<Found> {
        let (database, len_max) = (self.database, self.value_len_max);
        self.position = self.position.saturating_add(1);
        self.place = Place::Key(database, key.clone());
        Some(match held {
            // The key expired, or was deleted, after the scan.
            Held::Nothing => return None,
            Held::Text(value, _) if value.len() > len_max => {
                Found::Bad(format!("the value has more than {len_max} bytes, which are allowed"))
            }
            Held::Text(value, end) if database == 0 => {
                Found::Entry(Entry { key, value, end, version: None })
            }
            Held::Text(value, end) => Found::Piece(Piece {
                rows: vec![vec![value]],
                ..Piece::new(database, key, end, Part::String)
            }),
            Held::Other { type_name, end, len } => {
                match Walk::new(database, &key, &type_name, end) {
                    Some(walk) => self.add_walk(walk, len),
                    None => self.note_other_type(key, &type_name),
                }
                return None;
            }
        })
    }

    fn add_walk(&mut self, mut walk: Walk, len: usize) {
        if len > self.values.flights.len_max() {
            walk.begin_slowly();
        }
        self.walks.push_back((walk, len));
    }

    fn note_other_type(&mut self, key: Vec<u8>, type_name: &str) {
        match &mut self.unread {
            Some(unread) => {
                let shown = shown_key(self.database, &key);
                unread.push((key, format!("key {shown} of type {type_name}; {NO_SUCH_TYPE}")));
            }
            None => self.others.add(type_name, self.database, &key),
        }
    }

    /// Returns a piece with its fields' expiry times converted to the target's clock.
    fn found_piece(&mut self, mut piece: Piece) -> Found {
        if piece.part == Part::Hash {
            let skew = self.values.times.server_skew;
            piece.rows.iter_mut().for_each(|row| skew.apply_to_row(Part::Hash, row));
        }
        self.place = Place::Key(piece.database, piece.key.clone());
        Found::Piece(piece)
    }
}

impl Source for RedisKeys {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            if let Some(read) = self.values.pop() {
                let (key, held) = read?;
                if let Some(found) = self.found(key, held) {
                    return Ok(found);
                }
                continue;
            }
            match self.walks.front_mut() {
                Some((walk, _)) if walk.request().is_some() => self.ask_walks()?,
                Some((walk, _)) => match walk.pop() {
                    Some(Ok(piece)) => return Ok(self.found_piece(piece)),
                    Some(Err(why)) => match &mut self.unread {
                        Some(unread) => unread.push((walk.key().to_vec(), why)),
                        None => self.left_out.push(why),
                    },
                    None => drop(self.walks.pop_front()),
                },
                None => {
                    if !self.advance()? {
                        return Ok(Found::End);
                    }
                }
            }
        }
    }

    fn place(&self) -> Place {
        self.place.clone()
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn left_out(&self) -> Vec<String> {
        let unread = self.unread.iter().flatten().map(|(_, why)| why.clone()).collect();
        [self.others.lines(NO_SUCH_TYPE), self.left_out.clone(), unread].concat()
    }
}
