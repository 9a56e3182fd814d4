//! Commits a migration's batches at the Ringcask servers. Each batch commits atomically with the
//! *checkpoint*, the key that records the migration's progress (R74).
//!
//! ```text
//!   WATCH checkpoint   GET checkpoint   MULTI   ABORTONERROR   commands …   SET checkpoint   EXEC
//! ```
//!
//! After a lost reply the same steps run at the next server, and the `GET` shows whether the batch
//! has committed.

use std::time::Duration;
use std::{io, mem};

use client::Client;
use resp::Reply;

use crate::connections::clock::Clock;
use crate::connections::redis_connection::{RedisConnection, error_of, is_transient};
use crate::connections::redis_databases::DatabaseMap;
use crate::connections::server_info;
use crate::keys::command_len;

use super::batches::{Batches, Command, Unit};
use super::link::Link;
use super::transaction::Transaction;
use crate::migrations::checkpoint::{self, Checkpoint, KEY, Transition, Verdict};
use crate::migrations::stop::Stop;

/// The maximum number of attempts for a commit that conflicts with another process's writes to the
/// checkpoint.
const CONFLICT_COUNT_MAX: usize = 240;

/// The minimum timeout. A full batch is much more work than the single request that `--timeout` is
/// meant for.
const TIMEOUT_MIN: Duration = Duration::from_secs(60);

/// The outcome of a batch.
enum Outcome {
    Committed,
    Refused(String),
    Superseded(Option<Checkpoint>),
}

/// The Ringcask servers that receive a migration's keys.
pub(crate) struct Target {
    pub(crate) link: Link,
    pub(crate) clock: Clock,
    /// The checkpoint's database.
    home: u8,
    /// The checkpoint that was last read or written.
    pub(crate) checkpoint: Option<Checkpoint>,
    batches: Batches,
}

impl Target {
    /// Connects, and reads the checkpoint.
    pub(crate) fn open(client: &mut Client, databases: &DatabaseMap) -> Result<Self, Stop> {
        server_info::adopt_limits(client)?;
        let mut link = Link::beside(client, databases.scope.clone());
        link.add_other_servers(client);
        link.config.timeout = link.config.timeout.max(TIMEOUT_MIN);
        let mut target = Self {
            link,
            clock: Clock::beside(client),
            home: checkpoint::home(databases),
            checkpoint: None,
            batches: Batches::default(),
        };
        target.checkpoint = target.read_checkpoint()?;
        // Also compare whether `--app` was given: an adopted database can be reached both with and
        // without `--app`, under different numbers.
        let is_other = |stored: &&Checkpoint| {
            stored.databases != *databases
                || stored.application.is_some() != databases.scope.name().is_some()
        };
        if let Some(stored) = target.checkpoint.as_ref().filter(is_other) {
            let option = stored.options();
            return Err(format!(
                "a migration of other databases is under way; name its Redis as redis://HOST:PORT{option}"
            ).into());
        }
        Ok(target)
    }

    /// Runs `work`, which must be safe to repeat, trying one server after another.
    pub(crate) fn retry<T>(
        &mut self,
        work: impl FnMut(&mut RedisConnection) -> io::Result<T>,
    ) -> Result<T, Stop> {
        let advise = |error| format!("Ringcask: {error}; it is safe to run this again").into();
        self.link.retry(work).map_err(advise)
    }

    pub(crate) fn read_checkpoint(&mut self) -> Result<Option<Checkpoint>, Stop> {
        let home = self.home;
        self.retry(|connection| checkpoint::read(connection, home))
    }

    /// Returns the offset up to which changes are applied.
    pub(crate) fn offset(&self) -> u64 {
        self.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.position.offset)
    }

    /// Replaces the checkpoint, or deletes it. After that, no batch that expects the old checkpoint
    /// can commit.
    pub(crate) fn replace(&mut self, checkpoint: Option<Checkpoint>) -> Result<(), Stop> {
        self.commit(&[], checkpoint)?.map_or(Ok(()), |why| Err(why.into()))
    }

    /// Commits the waiting units, and then changes the checkpoint.
    pub(crate) fn update(&mut self, change: impl Fn(&mut Checkpoint)) -> Result<(), Stop> {
        self.flush()?;
        let mut checkpoint = self.checkpoint.clone();
        checkpoint.iter_mut().for_each(change);
        self.replace(checkpoint)
    }

    /// Changes the checkpoint, which stops any other process that still expects the old checkpoint.
    /// Retries if another process has advanced the checkpoint meanwhile, as long as its phase is
    /// unchanged.
    pub(crate) fn take_over(&mut self, change: impl Fn(&mut Checkpoint)) -> Result<(), Stop> {
        let phase = self.checkpoint.as_ref().map(|checkpoint| checkpoint.phase);
        for _ in 0..CONFLICT_COUNT_MAX {
            match self.update(&change) {
                Err(Stop::Superseded(Some(stored))) if Some(stored.phase) == phase => {
                    self.checkpoint = Some(*stored);
                }
                outcome => return outcome,
            }
        }
        Err("another kvclient is busy with this migration; stop it first".into())
    }

    /// Adds a unit, and commits if the batch is full. Returns whether it has committed.
    pub(crate) fn push(&mut self, unit: Unit) -> Result<bool, Stop> {
        self.batches.push(unit);
        let is_full = self.batches.is_full();
        if is_full {
            self.flush()?;
        }
        Ok(is_full)
    }

    /// Commits all waiting units. If one is refused, commits those before it, and fails.
    pub(crate) fn flush(&mut self) -> Result<(), Stop> {
        let mut batches = mem::take(&mut self.batches);
        while let Some(units) = batches.front() {
            let commands: Vec<_> = units.iter().flat_map(|unit| &unit.commands).collect();
            let mut next = self.checkpoint.clone().ok_or(Stop::Superseded(None))?;
            next.position = units.iter().rev().find_map(|unit| unit.end).unwrap_or(next.position);
            next.has_field_deadlines |=
                commands.iter().any(|it| it.is("HPEXPIREAT") || it.is("RESTORE"));
            let Some(why) = self.commit(&commands, Some(next))? else {
                batches.pop();
                continue;
            };
            let key = units.first().and_then(|unit| unit.key.clone());
            if !batches.halve() {
                return Err(Stop::Refused { why, key });
            }
        }
        Ok(())
    }

    /// Commits commands together with the checkpoint `next`. Returns the reason if they are
    /// refused.
    fn commit(
        &mut self,
        commands: &[&Command],
        next: Option<Checkpoint>,
    ) -> Result<Option<String>, Stop> {
        for command in commands {
            if let Err(why) = command_len::check(&command.words, self.link.config.limits) {
                return Ok(Some(refusal(Some(command), &why)));
            }
        }
        let after = next.map(|next| Checkpoint { nonce: fastrand::u64(..), ..next });
        let transition = Transition { before: self.checkpoint.clone(), after };
        let home = self.home;
        match self.retry(|connection| try_commit(connection, home, commands, &transition))? {
            Outcome::Committed => self.checkpoint = transition.after,
            Outcome::Refused(why) => return Ok(Some(why)),
            Outcome::Superseded(stored) => return Err(Stop::Superseded(stored.map(Box::new))),
        }
        Ok(None)
    }

    /// Calls `visit` with the keys of a database, some at a time. The checkpoint's key is skipped.
    pub(crate) fn scan(
        &mut self,
        database: u8,
        mut visit: impl FnMut(&mut Self, Vec<Vec<u8>>) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        let mut next = (self.key_count(database)? > 0).then(|| b"0".to_vec());
        while let Some(cursor) = next {
            let mut keys;
            (next, keys) = self.retry(|connection| {
                connection.select(database.into())?;
                connection.scan(&cursor, b"*")
            })?;
            keys.retain(|key| key != KEY);
            visit(self, keys)?;
        }
        Ok(())
    }

    pub(crate) fn key_count(&mut self, database: u8) -> Result<u64, Stop> {
        self.retry(|connection| {
            connection.select(database.into())?;
            connection.key_count()
        })
    }

    /// Deletes all keys of a database one by one. `FLUSHDB` could not be conditional on the
    /// checkpoint, and would delete the checkpoint too.
    pub(crate) fn clear(&mut self, database: u8) -> Result<(), Stop> {
        self.flush()?;
        self.scan(database, |target, keys| {
            keys.iter()
                .try_for_each(|key| target.push(Unit::of(database, &[b"DEL", key])).map(drop))
        })?;
        self.flush()
    }
}

fn try_commit(
    connection: &mut RedisConnection,
    home: u8,
    commands: &[&Command],
    transition: &Transition,
) -> io::Result<Outcome> {
    connection.select(home.into())?;
    for _ in 0..CONFLICT_COUNT_MAX {
        connection.call(&[b"WATCH", KEY], |_| Some(()))?;
        let stored = checkpoint::read(connection, home)?;
        let outcome = match transition.verdict(stored.as_ref()) {
            Verdict::Committed => Outcome::Committed,
            Verdict::Superseded => Outcome::Superseded(stored),
            Verdict::Send => match execute(connection, home, commands, transition)? {
                Some(outcome) => return Ok(outcome),
                None => continue,
            },
        };
        connection.call(&[b"UNWATCH"], |_| Some(()))?;
        return Ok(outcome);
    }
    Err(io::Error::other("another client keeps writing the checkpoint"))
}

/// Sends the transaction. Returns `None` if the outcome must be read from the stored checkpoint.
fn execute(
    connection: &mut RedisConnection,
    home: u8,
    commands: &[&Command],
    transition: &Transition,
) -> io::Result<Option<Outcome>> {
    let last = match &transition.after {
        Some(after) => Command::new(home, &[b"SET", KEY, &serde_json::to_vec(after)?]),
        None => Command::new(home, &[b"DEL", KEY]),
    };
    let mut transaction = Transaction::begin(connection)?.map_err(io::Error::other)?;
    transaction.add(&[b"ABORTONERROR"]);
    // For each queued request, the command that it belongs to.
    let mut queued = vec![None];
    let mut database = home;
    for command in commands.iter().copied().chain([&last]) {
        if command.database != database {
            database = command.database;
            transaction.add(&[b"SELECT", database.to_string().as_bytes()]);
            queued.push(Some(command));
        }
        transaction.add(&command.words.iter().map(Vec::as_slice).collect::<Vec<_>>());
        queued.push(Some(command));
    }
    let (why, is_aborted, unqueued) = transaction
        .execute(|reply, unqueued| (error_of(reply), *reply == Reply::Null, unqueued))?;

    // Find the command that has failed.
    let first_refusal = unqueued.and_then(|it| Some((*queued.get(it.index)?, it.why)));
    let Some(why) = why else { return Ok((!is_aborted).then_some(Outcome::Committed)) };
    if why == redis::RESULT_GONE {
        return Ok(None);
    }
    let failed = why.strip_prefix("EXECABORT command ").and_then(|rest| {
        let (number, why) = rest.split_once(" failed: ")?;
        Some((*queued.get(number.parse::<usize>().ok()?)?, why.to_owned()))
    });
    let first = commands.first().copied().unwrap_or(&last);
    let (command, why) = first_refusal.or(failed).unwrap_or((Some(first), why));
    let error = io::Error::other(why);
    if is_transient(&error) {
        return Err(error);
    }
    Ok(Some(Outcome::Refused(refusal(command, &error.to_string()))))
}

fn refusal(command: Option<&Command>, why: &str) -> String {
    // An "unknown command" error echoes the arguments, so cut them off.
    let why = why.split(", with args").next().unwrap_or_default();
    match command {
        Some(command) => format!("cannot apply {}: {why}", command.shown()),
        None => format!("the target refuses a transaction: {why}"),
    }
}
