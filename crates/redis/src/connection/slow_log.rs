//! The slow log, and the command `SLOWLOG`.
//!
//! Entries contain keys and values, so their visibility is restricted (R122):
//!
//! | who | sees, counts and resets the entries |
//! |---|---|
//! | an application | of its own connections |
//! | a user with `db=` | of its own connections, and of clients without an application in its databases |
//! | any other administrator | all |
//!
//! A full log drops the oldest entry of the owner with the most entries, so that a flood from one
//! application does not push out the entries of the others.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use record_names::STORED_DATABASE_COUNT;
use resp::{Writer, parse_integer};

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::command::Command;
use crate::connection::clients::ClientInfo;
use crate::connection::reach::Reach;
use crate::connection::session::Context;

/// The duration from which a command counts as slow. It is Redis's default.
pub(crate) const SLOW: Duration = Duration::from_millis(10);

/// Maximum number of entries in the log. It is Redis's default.
pub const SLOW_COUNT_MAX: usize = 128;

/// Maximum length of a client's name in the slow log. The full name may be as long as a value.
const NAME_LEN_MAX: usize = 1024;

/// How many arguments of a slow command are kept, and how many bytes of each.
const ARG_COUNT_MAX: usize = 32;
const ARG_LEN_MAX: usize = 128;

/// An entry of the slow log.
#[derive(Clone, Debug, Default)]
pub struct SlowEntry {
    id: u64,
    /// When the command arrived, in milliseconds since 1970.
    pub at_ms: u64,
    /// How long the connection waited for the command.
    pub took: Duration,
    /// The command with its arguments, shortened.
    pub args: Vec<Vec<u8>>,
    /// The stored database in which the command was sent.
    pub database: u8,
    /// The stored database 0 of the connection's application; `None` for a connection without an
    /// application.
    home: Option<u8>,
    /// The connection's user.
    pub user: String,
    /// The client's address.
    pub client: String,
    /// The name that the client has given itself.
    pub client_name: Vec<u8>,
}

/// Returns whether a command may be logged. The excluded commands have passwords or their digests
/// among their arguments, and are slow by design.
pub(super) fn may_show(command: &Command) -> bool {
    !command.is_any(&[Flag::NoAuth, Flag::Secret])
}

impl SlowEntry {
    /// Returns the entry for a call. `client` is `None` if the connection has been killed
    /// meanwhile.
    pub(super) fn new(call: &Call<'_>, took: Duration, client: Option<ClientInfo>) -> Self {
        let mut entry = Self {
            at_ms: call.cx.now_ms,
            took,
            args: shortened_args(call),
            database: call.cx.database,
            home: call.cx.numbering.home(),
            ..Self::default()
        };
        if let Some(ClientInfo { user, endpoints, name, .. }) = client {
            entry.user = user;
            entry.client = endpoints.remote.to_string();
            entry.client_name = name.get(..NAME_LEN_MAX).unwrap_or(&name).to_vec();
        }
        entry
    }

    /// Returns the application or shared database that the entry counts against when the log is
    /// full.
    fn owner(&self) -> usize {
        self.home.unwrap_or(self.database).into()
    }

    fn is_within(&self, reach: &Reach) -> bool {
        match reach {
            Reach::All => true,
            Reach::Application(home) => self.home == Some(*home),
            Reach::Databases { databases, user } => {
                self.home.is_none() && (databases.has(self.database) || self.user == *user)
            }
        }
    }
}

fn shortened_args(call: &Call<'_>) -> Vec<Vec<u8>> {
    let shorten = |arg: &[u8]| match arg.split_at_checked(ARG_LEN_MAX) {
        Some((shown, more @ [_, ..])) => {
            [shown, format!("... ({} more bytes)", more.len()).as_bytes()].concat()
        }
        _ => arg.to_vec(),
    };
    let group = call.command.name.split_once('|').map(|(group, _)| group.as_bytes());
    let all = group.into_iter().chain(call.args.iter().map(|arg| &**arg));
    let count = all.clone().count();
    let shown_count = if count > ARG_COUNT_MAX { ARG_COUNT_MAX - 1 } else { count };
    let mut args: Vec<_> = all.take(shown_count).map(shorten).collect();
    if count > shown_count {
        args.push(format!("... ({} more arguments)", count - shown_count).into());
    }
    args
}

/// A server's slow log.
#[derive(Debug, Default)]
pub struct SlowLog(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// The entries, newest first.
    kept: VecDeque<SlowEntry>,
    next_id: u64,
}

impl SlowLog {
    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn push(&self, entry: SlowEntry) {
        let Entries { kept, next_id } = &mut *self.lock();
        kept.push_front(SlowEntry { id: *next_id, ..entry });
        *next_id += 1;
        if kept.len() <= SLOW_COUNT_MAX {
            return;
        }
        let mut counts = [0_usize; STORED_DATABASE_COUNT as usize];
        for entry in &*kept {
            if let Some(count) = counts.get_mut(entry.owner()) {
                *count += 1;
            }
        }
        let most = counts.iter().max();
        let oldest = kept.iter().rposition(|entry| counts.get(entry.owner()) == most);
        kept.remove(oldest.unwrap_or(SLOW_COUNT_MAX));
    }

    /// Drops the entries of a database.
    pub(super) fn forget(&self, database: u8) {
        self.lock().kept.retain(|entry| entry.database != database);
    }

    /// Returns the entries of these stored databases, newest first.
    #[must_use]
    pub fn entries_of(&self, databases: &[u8]) -> Vec<SlowEntry> {
        self.lock().kept.iter().filter(|it| databases.contains(&it.database)).cloned().collect()
    }
}

/// `SLOWLOG GET [count]`; -1 means all. An entry has exactly Redis's six fields, because client
/// libraries count them.
pub(crate) fn get(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let wanted_count = match call.args_from(1) {
        [] => Some(10),
        [count] => parse_integer(count).filter(|count| *count >= -1),
        _ => {
            let text =
                "ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.";
            return Err(text.into());
        }
    };
    let wanted_count =
        wanted_count.ok_or(Failure::from("ERR count should be greater than or equal to -1"))?;
    let number = |value: u128| i64::try_from(value).unwrap_or(i64::MAX);
    let reach = cx.session.reach();
    let log = cx.session.shared.stats.slow_log.lock();
    let shown = log.kept.iter().filter(|entry| entry.is_within(&reach));
    let entries: Vec<_> = shown.take(usize::try_from(wanted_count).unwrap_or(usize::MAX)).collect();
    out.array(entries.len());
    for entry in entries {
        out.array(6);
        out.integer(number(entry.id.into()));
        out.integer(number((entry.at_ms / 1000).into()));
        out.integer(number(entry.took.as_micros()));
        out.array(entry.args.len());
        entry.args.iter().for_each(|arg| out.bulk(arg));
        out.bulk(&entry.client);
        out.bulk(&entry.client_name);
    }
    Ok(())
}

/// `SLOWLOG LEN`.
pub(crate) fn len(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let reach = cx.session.reach();
    let log = cx.session.shared.stats.slow_log.lock();
    out.integer(count(log.kept.iter().filter(|entry| entry.is_within(&reach)).count()));
    Ok(())
}

/// `SLOWLOG RESET`.
pub(crate) fn reset(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let reach = cx.session.reach();
    cx.session.shared.stats.slow_log.lock().kept.retain(|entry| !entry.is_within(&reach));
    out.simple("OK");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_from_one_owner_evicts_only_that_owners_oldest_entries() {
        let log = SlowLog::default();
        let push = |database, home| log.push(SlowEntry { database, home, ..SlowEntry::default() });
        push(3, None);
        push(17, Some(16));
        // The entries of an application's 16 databases together get no more space than those of a
        // single database.
        (0..1000).for_each(|number| push(20 + u8::try_from(number % 16).unwrap(), Some(20)));
        let ids: Vec<_> = log.lock().kept.iter().map(|entry| entry.id).collect();
        assert_eq!(ids, (876..1002).rev().chain([1, 0]).collect::<Vec<_>>());

        (0..1000).for_each(|_| push(3, None));
        let counts = [3, 17].map(|database| log.entries_of(&[database]).len());
        assert_eq!((counts, log.lock().kept.len()), ([64, 1], SLOW_COUNT_MAX));
    }
}
