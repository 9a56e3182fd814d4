//! The checker's records for applications: who sent each value, and who owned each database at each
//! time.
//!
//! A value is the number of the attempt that writes it, so no two are the same.

use std::collections::{BTreeMap, BTreeSet};

use applications::Settings;

use crate::queue::Nanos;

/// The owner of the shared databases: those among 0 to 15 that no application has adopted.
pub(super) const PLAIN_OWNER: &str = "plain";

/// The origin of a value's content. A copy of a value has the same content as the original.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// The value that a client wrote in this attempt.
    Written(usize),
    /// The value that the backup taken at this time contains.
    Saved(u64),
}

/// A write of a client or an operator.
#[derive(Clone, Debug)]
pub(super) struct Write {
    /// The application of the writer's connection, or [`PLAIN_OWNER`].
    pub owner: String,
    /// The stored database that the write is meant for.
    pub database: u8,
    /// The revision of the settings that the writer's connection uses.
    pub revision: u64,
    pub content: Content,
    /// When the primary accepted the write.
    pub taken_at: Nanos,
    /// Whether an operator had been told by `taken_at` that the application is closed.
    pub was_closed: bool,
    /// Whether the client has been told that the write is synced.
    pub is_acknowledged: bool,
}

/// A period in which a database has one owner.
#[derive(Clone, Debug)]
pub(super) struct Tenure {
    pub owner: String,
    pub since: Nanos,
    /// The owner may read the values that were written from this time on. A swap of applications
    /// leaves this time unchanged.
    pub data_since: Nanos,
}

/// The history of a run's applications.
#[derive(Debug)]
pub(super) struct Ledger {
    /// The writes, by attempt.
    pub writes: BTreeMap<usize, Write>,
    /// The tenures of each stored database, oldest first.
    tenures: Vec<Vec<Tenure>>,
    /// The applications that operators have tried to open, each with the revision of that change.
    pub openings: BTreeSet<(String, u64)>,
    /// The applications whose `app close` has succeeded, and that nobody has opened since.
    pub closed: BTreeSet<String>,
    /// The applications whose current work has already swapped their data.
    pub swapped: BTreeSet<String>,
}

/// Returns the value that an attempt writes.
pub(super) fn value_of(attempt: usize) -> String {
    format!("<op {attempt}>")
}

/// Returns the attempt that wrote the value in `bytes`, if they contain a value.
pub(super) fn attempt_in(bytes: &[u8]) -> Option<usize> {
    String::from_utf8_lossy(bytes).split_once("<op ")?.1.split_once('>')?.0.parse().ok()
}

fn owner_of(database: u8, settings: &Settings) -> &str {
    match settings.application_of(database) {
        Some((name, _)) => name,
        None if database < record_names::DATABASE_COUNT => PLAIN_OWNER,
        None => "nobody",
    }
}

impl Ledger {
    pub fn new() -> Self {
        let first_tenure = |database| {
            let owner = owner_of(database, &Settings::default()).to_owned();
            vec![Tenure { owner, since: 0, data_since: 0 }]
        };
        Self {
            writes: BTreeMap::new(),
            tenures: (0..record_names::STORED_DATABASE_COUNT).map(first_tenure).collect(),
            openings: BTreeSet::new(),
            closed: BTreeSet::new(),
            swapped: BTreeSet::new(),
        }
    }

    /// Returns the write that stored the value in `bytes`, if they contain a value.
    pub fn write_in(&self, bytes: &[u8]) -> Option<&Write> {
        self.writes.get(&attempt_in(bytes)?)
    }

    /// Notes that a primary accepts an attempt, which need not be a write.
    pub fn note_taken(&mut self, attempt: usize, now: Nanos) {
        if let Some(write) = self.writes.get_mut(&attempt) {
            write.taken_at = now;
            write.was_closed = self.closed.contains(&write.owner);
        }
    }

    /// Notes each database's owner now that the `new` settings are committed.
    pub fn note_owners(&mut self, old: &Settings, new: &Settings, now: Nanos) {
        for (database, tenures) in (0..).zip(&mut self.tenures) {
            let last = tenures.last().unwrap();
            let owner = owner_of(database, new);
            if owner != last.owner {
                let is_swap = [old, new].iter().all(|it| it.application_of(database).is_some());
                let data_since = if is_swap { last.data_since } else { now };
                tenures.push(Tenure { owner: owner.to_owned(), since: now, data_since });
            }
        }
    }

    /// Returns the tenures of a database from a time until now, the latest first.
    pub fn tenures_since(&self, database: u8, time: Nanos) -> impl Iterator<Item = &Tenure> {
        let tenures = &self.tenures[usize::from(database)];
        let first = tenures.iter().rposition(|it| it.since < time).unwrap_or(0);
        tenures[first..].iter().rev()
    }

    /// Returns whether an operator has tried to open an application after a revision.
    pub fn is_opened_after(&self, name: &str, revision: u64) -> bool {
        self.openings.iter().any(|(opened, at)| opened == name && *at > revision)
    }
}
