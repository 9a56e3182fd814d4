//! Stores pieces with Redis's commands, which a server's usual port also takes.
//!
//! Each piece is one transaction. The caller collects a batch of them with [`PieceWriter::add`], and
//! [`PieceWriter::flush`] sends it and reads the replies. A batch has few enough commands that their
//! replies fit into the sockets, so neither side waits for the other to read.

use std::collections::HashSet;
use std::io;

use client::Config;
use redis::pieces::write_commands;
use resp::Reply;

use super::entry::Place;
use super::piece::{LEN_GOAL, Piece, ROW_COUNT_MAX};
use super::redis_connection::{RedisConnection, error_of};

/// What the error of a write with an unknown outcome contains.
const UNKNOWN: &str = "may or may not";

/// What became of a key, or of a piece that was not stored.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Written {
    Stored { has_replaced: bool },
    Refused(String),
    Unknown(String),
}

/// A piece that has been added to the batch.
#[derive(Debug)]
struct Waiting {
    place: Place,
    is_first: bool,
    is_last: bool,
    command_count: usize,
}

/// Writes pieces to one server.
#[derive(Debug)]
pub(crate) struct PieceWriter {
    server: String,
    config: Config,
    /// It is opened for the first piece, and has `database` selected.
    connection: Option<RedisConnection>,
    database: u8,
    waiting: Vec<Waiting>,
    /// The keys of the batch, its commands or elements, and their bytes.
    keys: HashSet<Vec<u8>>,
    work_count: usize,
    len: usize,
    /// Of the key whose replies are being read: whether it replaced one, or `None` if a piece failed.
    has_replaced: Option<bool>,
}

impl PieceWriter {
    pub(crate) fn new(server: String, config: Config) -> Self {
        let (waiting, keys) = Default::default();
        Self {
            server,
            config,
            connection: None,
            database: 0,
            waiting,
            keys,
            work_count: 0,
            len: 0,
            has_replaced: None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns whether the batch has a piece of this key of database 0.
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        self.database == 0 && self.keys.contains(key)
    }

    /// Returns whether the batch can take a piece of that database.
    pub(crate) fn has_room(&self, database: u8) -> bool {
        let is_full = self.work_count >= ROW_COUNT_MAX || self.len >= LEN_GOAL;
        self.is_empty() || !is_full && database == self.database
    }

    /// Adds a piece for which there is room. After an error nothing of it is done.
    pub(crate) fn add(&mut self, place: Place, piece: &Piece) -> io::Result<()> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                self.database = 0;
                RedisConnection::to(&self.server, &self.config)?
            }
        };
        // It waits for the reply: after a refusal the commands would change another database.
        if piece.database != self.database {
            connection.select(piece.database.into())?;
            self.database = piece.database;
        }
        let mut command_count = 0;
        // If the time has run out since the first piece, the key is gone after a millisecond.
        let ttl =
            piece.end.filter(|_| piece.is_last).map(|end| end.time_left().unwrap_or_default());
        let (is_first, is_last) = (piece.number == 1, piece.is_last);
        write_commands((&piece.key, piece.part, &piece.rows), (is_first, ttl), &mut |words| {
            command_count += 1;
            self.len = connection.add(words);
        });
        self.connection = Some(connection);
        // A server may execute the whole batch before its first reply, which has a time limit.
        self.work_count += command_count.max(piece.rows.len());
        self.keys.insert(piece.key.clone());
        self.waiting.push(Waiting { place, is_first, is_last, command_count });
        Ok(())
    }

    /// Sends the batch. Returns the keys that are complete now, and the first failure of each other one.
    pub(crate) fn flush(&mut self) -> Vec<(Place, Written)> {
        (self.work_count, self.len) = (0, 0);
        self.keys.clear();
        let Some(mut connection) = self.connection.take() else { return Vec::new() };
        let (mut all, mut lost) = (Vec::new(), connection.send().err());
        for Waiting { place, is_first, is_last, command_count } in self.waiting.drain(..) {
            let read = lost.take().map_or_else(|| read(&mut connection, command_count), Err);
            let written = read.unwrap_or_else(|error| {
                let why = format!("no answer from {}: {error}", self.server);
                lost = Some(error);
                Written::Unknown(why)
            });
            match (written, self.has_replaced.take().filter(|_| !is_first)) {
                (_, None) if !is_first => {}
                (Written::Stored { has_replaced }, before) => {
                    let has_replaced = before.unwrap_or(has_replaced);
                    self.has_replaced = Some(has_replaced);
                    all.extend(is_last.then_some((place, Written::Stored { has_replaced })));
                }
                (failed, _) => all.push((place, failed)),
            }
        }
        self.connection = lost.is_none().then_some(connection);
        all
    }
}

/// Reads the replies to a piece's commands.
fn read(connection: &mut RedisConnection, command_count: usize) -> io::Result<Written> {
    let (mut errors, mut has_replaced) = (Vec::new(), false);
    for _ in 0..command_count {
        connection.reply(|reply| match reply {
            Reply::Array(replies) => {
                has_replaced = replies.first() == Some(&Reply::Integer(1));
                errors.extend(replies.iter().find_map(error_of));
            }
            other => errors.extend(error_of(other)),
        })?;
    }
    Ok(match errors.into_iter().find(|why| why != redis::RESULT_GONE) {
        None => Written::Stored { has_replaced },
        Some(why) if why.contains(UNKNOWN) => Written::Unknown(why),
        Some(why) => Written::Refused(why),
    })
}
