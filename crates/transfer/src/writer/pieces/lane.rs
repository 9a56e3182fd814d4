//! Sends writes over one connection, called a *lane*.
//!
//! If existing keys are kept, a key must appear whole or not at all (R75). A small key takes one
//! request. A large key is built under a *staging key*, which `RENAMENX` then renames.

use std::collections::HashMap;
use std::io;
use std::iter::repeat;

use client::{Interrupt, Limits};
use resp::Reply;

use super::batch::{Write, bulk_count, flight_count, keeping_bulk_count};
use super::requests::{Bulk, read, store_in_bulk};
use crate::connections::redis_connection::RedisConnection;
use crate::connections::routes::{Route, Routes};
use crate::writer::link::{Link, final_refusal};
use crate::writer::pieces::{Existing, Written};
use crate::writer::staging::staging_key;

/// The timeout of a bulk transaction, as a multiple of the usual timeout.
const BULK_TIMEOUT_FACTOR: u32 = 8;

/// The outcomes of writes.
type Outcomes<'w> = Vec<(&'w Write, Written)>;

/// A connection that stores writes.
#[derive(Debug)]
pub(super) struct Lane {
    link: Link,
    routes: Routes,
    existing: Existing,
    limits: Limits,
    interrupt: Interrupt,
    /// Whether a write has had an unknown outcome. Nothing is sent after that.
    is_in_doubt: bool,
    /// The partly stored keys, by database and key. A key's later writes are sent only if the key
    /// is listed here, so nothing follows a write that has failed.
    open: HashMap<(u8, Vec<u8>), OpenKey>,
}

/// A key whose writes have succeeded so far.
#[derive(Debug)]
struct OpenKey {
    has_replaced: bool,
}

impl Lane {
    pub(super) fn open(link: &Link, routes: Routes, existing: Existing) -> io::Result<Self> {
        Ok(Self {
            link: link.unconnected_copy().connected()?,
            routes,
            existing,
            limits: link.config.limits,
            interrupt: link.config.interrupt.clone().unwrap_or_default(),
            is_in_doubt: false,
            open: HashMap::new(),
        })
    }

    /// Stores writes. Returns the outcome of the last write of each completed key, and the first
    /// failure of each other key.
    pub(super) fn store<'w>(&mut self, mut writes: &'w [Write]) -> Outcomes<'w> {
        let mut outcomes = Vec::new();
        let bulk_count = match self.existing {
            Existing::Replace => bulk_count,
            Existing::Keep => keeping_bulk_count,
        };
        let mut may_use_bulk = true;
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
                // Fall back to single writes, which show which key is refused.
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
                let limits = self.limits;
                let written = match self.exchange(write.database, |it| Ok(stage(it, write, limits)))
                {
                    Ok(Ok(written)) | Err(written) => written,
                    Ok(Err(error)) => self.outcome_after(&error),
                };
                self.note(write, written, &mut outcomes);
            }
        }
        outcomes
    }

    /// Selects the target database for `database`, and calls `work`, with retries. If `work` never
    /// succeeds, the `Err` holds the outcome to report for the writes.
    fn exchange<T>(
        &mut self,
        database: u8,
        mut work: impl FnMut(&mut RedisConnection) -> io::Result<T>,
    ) -> Result<T, Written> {
        if self.interrupt.is_raised() || self.is_in_doubt {
            return Err(Written::Unsent);
        }
        let Some(Route { scope, database }) = self.routes.get(database).cloned() else {
            unreachable!("only pieces with a route are added")
        };
        self.link.enter(&scope);
        let mut has_begun = false;
        let outcome = self.link.retry(|connection| {
            // Wait for the reply: if `SELECT` were refused, the writes would change another
            // database.
            if let Err(refusal) = final_refusal(connection.select(database.into()))? {
                return Ok(Err(refusal));
            }
            has_begun = true;
            work(connection).map(Ok)
        });
        // Once an attempt has begun, the outcome is unknown: the refusal of a later attempt says
        // nothing about an earlier one.
        let after =
            |error| if has_begun { self.unknown(&error) } else { self.outcome_after(&error) };
        outcome.flatten().map_err(after)
    }

    /// Returns the outcome of a write that failed with `error`, which is a server's refusal or a
    /// lost connection.
    fn outcome_after(&self, error: &io::Error) -> Written {
        if error.kind() == io::ErrorKind::Other {
            return Written::Refused(error.to_string());
        }
        self.unknown(error)
    }

    fn unknown(&self, error: &io::Error) -> Written {
        Written::Unknown(format!("no answer from {}: {error}", self.link.server()))
    }

    /// Sends a bulk transaction. Returns the outcome of each write, or `None` if the whole
    /// transaction is refused.
    fn send_bulk(&mut self, writes: &[Write]) -> Option<Vec<Written>> {
        let timeout = self.link.config.timeout;
        let limits = self.limits;
        let existing = self.existing;
        let mut is_repeated = false;
        let sent = self.exchange(writes.first()?.database, |connection| {
            let was_sent = std::mem::replace(&mut is_repeated, true);
            connection.set_timeout(timeout.saturating_mul(BULK_TIMEOUT_FACTOR))?;
            let bulk = store_in_bulk(connection, writes, existing, limits)?;
            connection.set_timeout(timeout)?;
            match bulk {
                Bulk::Executed(mut all) => {
                    for written in &mut all {
                        // A retry may have replaced the values of its own first attempt, so do not
                        // count them as replaced.
                        if let Written::Stored { has_replaced } = written {
                            *has_replaced &= !was_sent;
                        }
                    }
                    Ok(Some(all))
                }
                // Do not fall back: an earlier attempt may have stored keys that single writes
                // would now report as refused.
                Bulk::Refused(why) if was_sent => Err(io::Error::other(why)),
                Bulk::Refused(_) | Bulk::Overtaken => Ok(None),
            }
        });
        sent.unwrap_or_else(|written| Some(vec![written; writes.len()]))
    }

    /// Sends writes of one database together, and reads their replies. The writes are not retried,
    /// because nothing would keep a late first attempt from undoing later writes.
    fn send<'w>(&mut self, writes: &[&'w Write], outcomes: &mut Outcomes<'w>) {
        let Some(first) = writes.first() else { return };
        let existing = self.existing;
        let limits = self.limits;
        let mut answered = Vec::new();
        let sent = self.exchange(first.database, |connection| {
            Ok(send_each(connection, writes, existing, limits, &mut answered))
        });
        let unanswered = match sent {
            Ok(Ok(())) => Written::Unsent,
            Ok(Err(error)) => self.unknown(&error),
            Err(written) => written,
        };
        for (write, written) in writes.iter().zip(answered.into_iter().chain(repeat(unanswered))) {
            self.note(write, written, outcomes);
        }
    }

    /// Records the outcome of a write, and adds it to `outcomes` if it is final for the key.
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

/// Sends each write as a request of its own, and appends the outcomes as they arrive.
fn send_each(
    connection: &mut RedisConnection,
    writes: &[&Write],
    existing: Existing,
    limits: Limits,
    answered: &mut Vec<Written>,
) -> io::Result<()> {
    let add = |write: &&Write| match existing {
        Existing::Replace => write.add_as(&write.key, limits, connection),
        Existing::Keep => {
            write.add_unless_exists(limits, connection);
            1
        }
    };
    let reply_counts: Vec<usize> = writes.iter().map(add).collect();
    connection.send()?;
    for reply_count in reply_counts {
        answered.push(read(connection, reply_count)?);
    }
    Ok(())
}

/// Stores a write under its staging key, and renames the staging key after the key's last write.
fn stage(connection: &mut RedisConnection, write: &Write, limits: Limits) -> io::Result<Written> {
    let staging = staging_key(write.database, &write.key, limits.key_len_max);
    let is_one = |reply: &Reply<'_>| Some(*reply == Reply::Integer(1));
    let mut written = Written::Kept;
    if !write.is_first || !connection.call(&[b"EXISTS", &write.key], is_one)? {
        let reply_count = write.add_as(&staging, limits, connection);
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
        // The staging key is gone, because it, or the last field of its hash, has expired
        // meanwhile. That counts as stored.
        Written::Refused(why) if why == "ERR no such key" => {}
        _ => {
            connection.add(&[b"DEL", &staging]);
            connection.send()?;
            return read(connection, 1).map(|_| written);
        }
    }
    Ok(Written::Stored { has_replaced: false })
}

fn id_of(write: &Write) -> (u8, Vec<u8>) {
    (write.database, write.key.clone())
}
