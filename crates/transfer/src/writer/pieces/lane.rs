//! Sends writes over one connection.
//!
//! Where existing keys are kept, a key appears whole or not at all (R75). A small one takes one
//! request. A large one is built under a *staging key*, which `RENAMENX` then gives its name.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use client::{Config, Interrupt, Limits};
use resp::Reply;

use super::batch::{Write, bulk_count, flight_count};
use super::requests::{read, store_in_bulk};
use crate::connections::redis_connection::RedisConnection;
use crate::writer::pieces::{Existing, Written};
use crate::writer::staging::staging_key;

/// A bulk transaction may take this many times as long as another request.
const BULK_TIMEOUT_FACTOR: u32 = 8;

/// The outcomes of writes.
type Outcomes<'w> = Vec<(&'w Write, Written)>;

/// A connection that stores writes.
#[derive(Debug)]
pub(super) struct Lane {
    connection: RedisConnection,
    server: String,
    existing: Existing,
    limits: Limits,
    timeout: Duration,
    interrupt: Interrupt,
    /// Why the connection cannot be used any more.
    loss: Option<String>,
    /// Whether a write has had an unknown outcome. Nothing is sent after that.
    is_in_doubt: bool,
    /// The keys that are stored in part, by database and key. Of other keys only a first write is sent.
    open: HashMap<(u8, Vec<u8>), OpenKey>,
}

/// A key whose writes have succeeded so far.
#[derive(Debug)]
struct OpenKey {
    has_replaced: bool,
}

impl Lane {
    pub(super) fn open(server: &str, config: &Config, existing: Existing) -> io::Result<Self> {
        Ok(Self {
            connection: RedisConnection::to(server, config)?,
            server: server.to_owned(),
            existing,
            limits: config.limits,
            interrupt: config.interrupt.clone().unwrap_or_default(),
            timeout: config.timeout,
            loss: None,
            is_in_doubt: false,
            open: HashMap::new(),
        })
    }

    /// Stores writes. Returns the last write of each complete key, and the first failure of each other.
    pub(super) fn store<'w>(&mut self, mut writes: &'w [Write]) -> Outcomes<'w> {
        let mut outcomes = Vec::new();
        // A restore that keeps keys runs beside clients, so it locks few keys at a time.
        let mut may_use_bulk = self.existing == Existing::Replace;
        while !writes.is_empty() {
            if may_use_bulk && let Some(count) = bulk_count(writes) {
                let (bulk, rest) = writes.split_at(count);
                if let Some(all) = self.send_bulk(bulk) {
                    for (write, written) in bulk.iter().zip(all) {
                        self.note(write, written, &mut outcomes);
                    }
                    writes = rest;
                    continue;
                }
                // Single writes tell which key is refused, and work at any format level.
                may_use_bulk = false;
            }
            let (flight, rest) = writes.split_at(flight_count(writes));
            writes = rest;
            let is_due = |it: &&Write| it.is_first || self.open.contains_key(&id_of(it));
            let is_direct =
                |it: &&Write| self.existing == Existing::Replace || it.is_small_key(self.limits);
            let (direct, staged): (Vec<_>, Vec<_>) =
                flight.iter().filter(is_due).partition(is_direct);
            self.send(&direct, &mut outcomes);
            for write in staged {
                let written = match self.select(write.database) {
                    Ok(()) => self.stage(write).unwrap_or_else(|error| self.fail(&error)),
                    Err(written) => written,
                };
                self.note(write, written, &mut outcomes);
            }
        }
        outcomes
    }

    /// Selects a database, or returns the outcome of writes that cannot be sent. It waits for the
    /// reply: after a refusal the writes would change another database.
    fn select(&mut self, database: u8) -> Result<(), Written> {
        if self.interrupt.is_raised() || self.is_in_doubt {
            return Err(Written::Unsent);
        }
        self.connection.select(database.into()).map_err(|error| self.fail(&error))
    }

    /// Returns the outcome of a write that met `error`: a server's refusal, or a lost connection.
    fn fail(&mut self, error: &io::Error) -> Written {
        if error.kind() == io::ErrorKind::Other {
            return Written::Refused(error.to_string());
        }
        self.lose(error)
    }

    fn lose(&mut self, error: &io::Error) -> Written {
        let why = format!("no answer from {}: {error}", self.server);
        self.loss = Some(why.clone());
        Written::Unknown(why)
    }

    /// Sends a bulk transaction. Returns the outcome of each write, unless it is refused whole.
    fn send_bulk(&mut self, writes: &[Write]) -> Option<Vec<Written>> {
        if let Err(written) = self.select(writes.first()?.database) {
            return Some(vec![written; writes.len()]);
        }
        let mut send = || {
            self.connection.set_timeout(self.timeout.saturating_mul(BULK_TIMEOUT_FACTOR))?;
            let all = store_in_bulk(&mut self.connection, writes, self.limits)?;
            self.connection.set_timeout(self.timeout).map(|()| all)
        };
        send().unwrap_or_else(|error| Some(vec![self.lose(&error); writes.len()]))
    }

    /// Sends writes of one database together, and reads their replies.
    fn send<'w>(&mut self, writes: &[&'w Write], outcomes: &mut Outcomes<'w>) {
        let Some(first) = writes.first() else { return };
        if let Err(written) = self.select(first.database) {
            for write in writes {
                self.note(write, written.clone(), outcomes);
            }
            return;
        }
        let add = |write: &&Write| match self.existing {
            Existing::Replace => write.add_as(&write.key, self.limits, &mut self.connection),
            Existing::Keep => {
                write.add_unless_exists(self.limits, &mut self.connection);
                1
            }
        };
        let reply_counts: Vec<usize> = writes.iter().map(add).collect();
        if let Err(error) = self.connection.send() {
            self.lose(&error);
        }
        for (write, reply_count) in writes.iter().zip(reply_counts) {
            let written = match &self.loss {
                Some(why) => Written::Unknown(why.clone()),
                None => read(&mut self.connection, reply_count).unwrap_or_else(|it| self.lose(&it)),
            };
            self.note(write, written, outcomes);
        }
    }

    /// Stores a write under its staging key, and renames that after the last.
    fn stage(&mut self, write: &Write) -> io::Result<Written> {
        let staging = staging_key(write.database, &write.key, self.limits.key_len_max);
        let connection = &mut self.connection;
        let is_one = |reply: &Reply<'_>| Some(*reply == Reply::Integer(1));
        let mut written = Written::Kept;
        if !write.is_first || !connection.call(&[b"EXISTS", &write.key], is_one)? {
            let reply_count = write.add_as(&staging, self.limits, connection);
            connection.send()?;
            written = read(connection, reply_count)?;
        }
        if write.is_last && matches!(written, Written::Stored { .. }) {
            connection.add(&[b"RENAMENX", &staging, &write.key]);
            connection.send()?;
            written = read(connection, 1)?;
        }
        match &written {
            Written::Stored { .. } => {}
            // The key, or the last field of a hash, has expired meanwhile.
            Written::Refused(why) if why == "ERR no such key" => {}
            _ => {
                connection.add(&[b"DEL", &staging]);
                connection.send()?;
                return read(connection, 1).map(|_| written);
            }
        }
        Ok(Written::Stored { has_replaced: false })
    }

    /// Takes the outcome of a write, and reports it if it is that of its key.
    fn note<'w>(&mut self, write: &'w Write, written: Written, outcomes: &mut Outcomes<'w>) {
        self.is_in_doubt |= matches!(written, Written::Unknown(_));
        let earlier = if self.open.is_empty() { None } else { self.open.remove(&id_of(write)) };
        let Written::Stored { mut has_replaced } = written else {
            return outcomes.push((write, written));
        };
        if !write.is_first {
            has_replaced = earlier.is_some_and(|key| key.has_replaced);
        }
        if write.is_last {
            outcomes.push((write, Written::Stored { has_replaced }));
        } else {
            self.open.insert(id_of(write), OpenKey { has_replaced });
        }
    }
}

fn id_of(write: &Write) -> (u8, Vec<u8>) {
    (write.database, write.key.clone())
}
