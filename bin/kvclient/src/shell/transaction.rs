//! Transactions at the prompt and in pipes: `begin` … `commit`.
//!
//! Changes are queued here, and `commit` sends them as one transaction. A `get` adds the condition
//! that its key stays unchanged. After any error the transaction has *failed*: it accepts no more
//! lines, and `commit` sends nothing. So a script with one bad line changes nothing.
//!
//! Redis's protocol has no versions. So inside an application, the condition of a `get` compares
//! the value instead.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{Client, Error, Outcome};
use protocol::{CLAUSE_COUNT_MAX, Expected};
use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::show;
use transfer::connections::server_info;

use crate::ask::Ask;
use crate::inside::strings::{self, Condition};
use crate::session::Session;

/// Maximum number of queued bytes: about a server's default limit for one request line.
const QUEUED_LEN_MAX: usize = 64 << 20;

/// A command that controls a transaction.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    /// Open a transaction.
    Begin,
    /// Add a condition on this key.
    Expect(Vec<u8>, Expected),
    /// Send the transaction.
    Commit,
    /// Drop the transaction.
    Rollback,
}

/// A new value with its time to live, or `None` for a delete.
type Change = Option<(Vec<u8>, Option<Duration>)>;

/// A transaction between `begin` and `commit`.
#[derive(Debug, Default)]
pub(crate) struct Open {
    conditions: Vec<(Vec<u8>, Expected)>,
    /// The values that `get` has read inside an application.
    read: Vec<(Vec<u8>, Condition)>,
    changes: BTreeMap<Vec<u8>, Change>,
    /// The total length of all queued keys and values.
    len: usize,
    pub(crate) has_failed: bool,
}

impl Verb {
    /// Executes the command.
    pub(crate) fn answer(self, session: &mut Session) -> Answer {
        let answer = match (self, session.transaction.take()) {
            (Self::Begin, None) => {
                session.transaction = Some(Open::default());
                Ok(Answer::done("transaction begun"))
            }
            (_, None) => Err(Answer::failed(Status::Usage, "no transaction; `begin` opens one")),
            (Self::Begin, open) => {
                session.transaction = open;
                Err(Answer::failed(Status::Usage, "a transaction is open already"))
            }
            (Self::Expect(key, expected), Some(open)) => {
                session.transaction.insert(open).expect(key, expected)
            }
            (Self::Commit, Some(open)) if open.has_failed => {
                Err(refused("nothing was done, because a line of the transaction has failed"))
            }
            (Self::Commit, Some(open)) if session.is_inside() => open.commit_inside(session),
            (Self::Commit, Some(open)) => session.client().and_then(|client| open.commit(client)),
            (Self::Rollback, Some(_)) => Ok(Answer::done("rolled back")),
        };
        answer.unwrap_or_else(|answer| answer)
    }
}

/// Answers a request, as part of the open transaction, if any.
pub(crate) fn ask(ask: Ask<'_>, session: &mut Session) -> Answer {
    let Some(mut open) = session.transaction.take() else { return ask.answer(session) };
    let answer = match ask {
        Ask::Put { key, value, ttl } => open.change(key.into(), Some((value.into(), ttl))),
        Ask::Delete(key) => open.change(key.into(), None),
        Ask::Get(key) => open.get(session, &key),
        other => Ok(other.answer(session)),
    };
    session.transaction = Some(open);
    answer.unwrap_or_else(|answer| answer)
}

/// Marks the open transaction as failed if `line` was answered with an error.
pub(crate) fn note(line: &[u8], answer: &Answer, session: &mut Session) {
    // A mistyped `begin;` or `begin work` opens a failed transaction too. The lines after it are
    // meant as a transaction, and must not run one by one.
    let start = line.trim_ascii_start().get(..b"begin".len());
    let is_meant = start.is_some_and(|start| start.eq_ignore_ascii_case(b"begin"));
    if answer.is_error && (is_meant || session.transaction.is_some()) {
        session.transaction = Some(Open { has_failed: true, ..Open::default() });
    }
}

/// Returns the error for a session that ends with an open transaction.
pub(crate) fn abandon(session: &mut Session) -> Option<Answer> {
    session.transaction.take().map(|_| refused("the transaction was not committed"))
}

fn refused(message: impl Into<String>) -> Answer {
    Answer::failed(Status::Refused, message)
}

impl Open {
    /// Checks that the transaction accepts another clause of `len` bytes.
    fn admit(&mut self, len: usize) -> Result<(), Answer> {
        self.len += len;
        if self.has_failed {
            Err(refused("the transaction has failed; `rollback` ends it"))
        } else if self.conditions.len() + self.read.len() + self.changes.len() >= CLAUSE_COUNT_MAX {
            Err(refused(format!("a transaction has at most {CLAUSE_COUNT_MAX} clauses")))
        } else if self.len > QUEUED_LEN_MAX {
            Err(refused(format!("a transaction has at most {} MiB", QUEUED_LEN_MAX >> 20)))
        } else {
            Ok(())
        }
    }

    fn expect(&mut self, key: Vec<u8>, expected: Expected) -> Result<Answer, Answer> {
        self.admit(key.len())?;
        let answer = Answer::done(format!("queued {}", show::key(&key)));
        self.conditions.push((key, expected));
        Ok(answer)
    }

    fn change(&mut self, key: Vec<u8>, change: Change) -> Result<Answer, Answer> {
        self.admit(key.len() + change.as_ref().map_or(0, |(value, _)| value.len()))?;
        let answer = Answer::done(format!("queued {}", show::key(&key)));
        self.changes.insert(key, change);
        Ok(answer)
    }

    /// Shows a key's queued value, or reads the key and adds the condition that it stays unchanged.
    fn get(&mut self, session: &mut Session, key: &[u8]) -> Result<Answer, Answer> {
        self.admit(key.len())?;
        let value = match self.changes.get(key) {
            Some(change) => change.as_ref().map(|(value, _)| show::value(value)),
            None if session.is_inside() => {
                let found = session.inside(|own| strings::get(own, key))?;
                self.admit(found.as_ref().map_or(0, Vec::len))?;
                let shown = found.as_deref().map(show::value);
                self.read.push((key.to_vec(), found.map_or(Condition::Absent, Condition::Value)));
                shown
            }
            None => {
                let client = session.client()?;
                server_info::fit(client, key, b"")?;
                let found = client.read(key)?;
                let expected = found.as_ref().map(|found| Expected::Version(found.version));
                self.conditions.push((key.to_vec(), expected.unwrap_or(Expected::Absent)));
                found.map(|found| show::value(&found.value))
            }
        };
        Ok(value.map_or_else(|| Answer::not_found(key), Answer::done))
    }

    fn commit_inside(self, session: &mut Session) -> Result<Answer, Answer> {
        let mut conditions = self.read;
        for (key, expected) in self.conditions {
            let condition = match expected {
                Expected::Version(_) => {
                    return Err(refused(
                        "an application's keys have no versions; nothing was done",
                    ));
                }
                Expected::Present => Condition::Present,
                _ => Condition::Absent,
            };
            conditions.push((key, condition));
        }
        let changes = self.changes.iter().map(|(key, change)| {
            (key.as_slice(), change.as_ref().map(|(value, ttl)| (value.as_slice(), *ttl)))
        });
        session.inside(|own| strings::commit(own, &conditions, changes))?;
        Ok(Answer::done(format!("committed {}", show::count(self.changes.len(), "change"))))
    }

    fn commit(self, client: &mut Client) -> Result<Answer, Answer> {
        for (key, change) in &self.changes {
            server_info::fit(client, key, change.as_ref().map_or(&[], |(value, _)| value))?;
        }
        self.conditions.iter().try_for_each(|(key, _)| server_info::fit(client, key, b""))?;
        let mut transaction = client.transaction();
        for (key, expected) in &self.conditions {
            match expected {
                Expected::Version(version) => transaction.expect(key, *version),
                Expected::Present => transaction.expect_present(key),
                _ => transaction.expect_absent(key),
            };
        }
        for (key, change) in &self.changes {
            match change {
                Some((value, Some(ttl))) => transaction.put_with_ttl(key, value, *ttl),
                Some((value, None)) => transaction.put(key, value),
                None => transaction.delete(key),
            };
        }
        match transaction.commit() {
            Outcome::Done(()) => {
                let changes = show::count(self.changes.len(), "change");
                Ok(Answer::done(format!("committed {changes}")))
            }
            Outcome::Refused(error @ Error::Conflict { .. }) => {
                let key = show::key(transaction.failed_key().unwrap_or_default());
                Err(refused(format!("{key}: {error}; nothing was done")))
            }
            Outcome::Refused(error) => Err(error.into()),
            Outcome::Unknown(error) => {
                Err(Answer::unknown(&error, "`get` of one of its keys shows whether it did"))
            }
        }
    }
}
