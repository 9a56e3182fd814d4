//! The checkpoint, in which a migration records its progress. It is a JSON string under [`KEY`], in
//! the lowest of the migration's target databases.
//!
//! ```text
//!   none ──▶ copying ──▶ following ──▶ finishing ──▶ none
//! ```
//!
//! Every batch of writes replaces the checkpoint with a compare-and-set (R74). No two checkpoints
//! are equal, so if a batch's reply is lost, the stored checkpoint shows whether the batch has
//! committed.

use std::collections::BTreeSet;
use std::io;

use resp::Reply;
use serde::{Deserialize, Serialize};

use super::event_migration::EventMigration;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::redis_databases::DatabaseMap;
use crate::keys::skew::Skew;

/// The checkpoint's key.
pub(crate) const KEY: &[u8] = b"ringcask:follow";

/// The phase that a migration has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Phase {
    #[default]
    Copying,
    Following,
    Finishing,
}

/// A position in the replication stream, outside any transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) offset: u64,
    /// The database that is selected at this position. Redis does not repeat the `SELECT` when a
    /// replica resumes.
    pub(crate) database: u32,
}

/// The persistent state of a migration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) phase: Phase,
    pub(crate) replication_id: String,
    pub(crate) position: Position,
    pub(crate) databases: DatabaseMap,
    /// The application whose database numbers the migration uses, or `None` for the shared
    /// databases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) application: Option<String>,
    /// Whether hash fields may have shifted expiry times, so that `import --finish` must read all
    /// hashes.
    pub(crate) has_field_deadlines: bool,
    /// The offset from the Redis's clock to Ringcask's. A migration by replication needs it to
    /// shift expiry times back.
    #[serde(default, skip_serializing_if = "Skew::is_zero")]
    pub(crate) skew: Skew,
    /// The names of the function libraries that the migration has stored.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) libraries: BTreeSet<String>,
    /// The state of a migration by keyspace events. `None` for a migration by replication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) events: Option<Box<EventMigration>>,
    /// A random number, which is new for each commit.
    pub(crate) nonce: u64,
}

impl Checkpoint {
    /// Returns whether the migration stores expiry times shifted far into the future. A migration
    /// by events stores the real ones.
    pub(crate) fn has_shifted_deadlines(&self) -> bool {
        self.events.is_none()
    }

    /// Returns the command that ends this migration without deleting anything, for use in messages.
    pub(crate) fn ending_command(&self) -> String {
        format!("`kvclient import redis://HOST{} --finish --without-source`", self.options())
    }

    /// Returns the command-line options that identify this migration, each with a leading space.
    pub(crate) fn options(&self) -> String {
        let application =
            self.application.as_ref().map(|it| format!(" --app {}", it.escape_debug()));
        self.databases.option() + &application.unwrap_or_default()
    }
}

/// What to do with a batch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Send,
    Committed,
    Superseded,
}

/// The change that a batch makes to the checkpoint.
#[derive(Debug)]
pub(crate) struct Transition {
    pub(crate) before: Option<Checkpoint>,
    pub(crate) after: Option<Checkpoint>,
}

impl Transition {
    /// Decides what to do with the batch, given the stored checkpoint. An earlier attempt may still
    /// be in flight, but it has the same condition, so at most one attempt commits.
    pub(crate) fn verdict(&self, stored: Option<&Checkpoint>) -> Verdict {
        if stored == self.after.as_ref() {
            Verdict::Committed
        } else if stored == self.before.as_ref() {
            Verdict::Send
        } else {
            Verdict::Superseded
        }
    }
}

/// Returns the database that holds the checkpoint.
pub(crate) fn home(databases: &DatabaseMap) -> u8 {
    databases.targets().into_iter().min().unwrap_or(0)
}

/// Selects a database, and reads its checkpoint.
pub(crate) fn read(connection: &mut RedisConnection, home: u8) -> io::Result<Option<Checkpoint>> {
    connection.select(home.into())?;
    let parsed = connection.call(&[b"GET", KEY], |reply| match reply {
        Reply::Bulk(text) => Some(serde_json::from_slice(text).map(Some)),
        Reply::Null => Some(Ok(None)),
        _ => None,
    })?;
    let mut stored: Option<Checkpoint> = parsed.map_err(|error| {
        io::Error::other(format!("the key {} is no checkpoint: {error}", KEY.escape_ascii()))
    })?;
    if let Some(Checkpoint { libraries, events: Some(events), .. }) = &mut stored {
        libraries.append(&mut events.old_libraries);
    }
    Ok(stored)
}
