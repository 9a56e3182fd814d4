//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`.

use std::collections::BTreeMap;
use std::sync::Arc;

use resp::{Reply, Writer, read_reply};

use super::abort_on_error;
use super::exec::Execution;
use crate::call::{Call, CallContext, Failure, Outcome};
use crate::command::Run::{Keys, Session};
use crate::command::{Command, KeyUse, command};
use crate::connection::permissions;
use crate::connection::session::Context;
use crate::execution::keyspace::CHANGES_LEN_MAX;
use crate::execution::watch;
use crate::flag::Flag::{AllowBusy, Fast, Loading, NoScript, ReadOnly, SkipSlowlog, Stale};
use crate::flag::{Flag, Group, Origin};
use crate::host::Retries;
use crate::memory_limits::{Claim, ClientBudget};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("abortonerror", 1, &[NoScript, Loading, Stale, Fast], (0, 0, 0), Session(abort_on_error::refuse), Group::Transactions.since("7.4.0"), "Lets a transaction fail whole if one of its commands does").with_all(&[Flag::AbortsOnError, Flag::NoWait]),
    command("discard", 1, &[NoScript, Loading, Stale, Fast, AllowBusy], (0, 0, 0), Session(discard), Group::Transactions.since("2.0.0"), "Drops a transaction").with_all(&[Flag::Unqueued, Flag::NoWait]),
    command("exec", 1, &[NoScript, Loading, Stale, SkipSlowlog], (0, 0, 0), Session(exec), Group::Transactions.since("1.2.0"), "Executes a transaction").with_all(&[Flag::Unqueued, Flag::NoWait, Flag::EndsMulti]),
    command("multi", 1, &[NoScript, Loading, Stale, Fast, AllowBusy], (0, 0, 0), Session(multi), Group::Transactions.since("1.2.0"), "Begins a transaction").with_all(&[Flag::Unqueued, Flag::NoWait]),
    command("unwatch", 1, &[NoScript, Loading, Stale, Fast, AllowBusy], (0, 0, 0), Session(unwatch), Group::Transactions.since("2.2.0"), "Forgets the watched keys").with(Flag::NoWait),
    command("watch", -2, &[NoScript, Loading, Stale, Fast, AllowBusy], (1, -1, 1), Session(watch), Group::Transactions.since("2.2.0"), "Lets the next transaction fail if a key changes").with_all(&[Flag::Unqueued, Flag::Watches]).key_use(|_, _| KeyUse::Read),
];

/// Stands for the `EXEC` of a transaction that another server has sent.
pub(crate) static EXEC: Command =
    command("exec", 1, &[], (0, 0, 0), Session(exec), Origin::INTERNAL, "");

/// Returns the version of a key, for `WATCH`. Clients cannot send it, and [`Request::run`](crate::Request::run) answers it.
/// Replicas drop tombstones at their own times, so only the primary's version can be compared.
pub(crate) static VERSION: Command = command(
    "version",
    2,
    &[ReadOnly],
    (1, 1, 1),
    Keys(|_, _, _| Err(Failure::SYNTAX)),
    Origin::INTERNAL,
    "",
)
.with(Flag::AtPrimary);

/// Most memory of a transaction's commands: as much as its changes may have.
const CALLS_LEN_MAX: usize = CHANGES_LEN_MAX;

/// About the memory of a queued command, and of each of its words, besides their bytes.
const CALL_HEAD_LEN: usize = 128;
const ARG_HEAD_LEN: usize = 32;

/// About the memory of a watched key besides its name: its version, and its place in a tree.
const WATCHED_HEAD_LEN: usize = 160;

/// Most bytes of the scripts that a transaction names by their hashes.
const SOURCES_LEN_MAX: usize = 128 << 20;

/// What a connection has collected since `MULTI`, and what it watches.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The commands since `MULTI`.
    calls: Option<Vec<Call<'static>>>,
    calls_claim: Claim,
    /// Whether one of them was wrong.
    has_error: bool,
    /// The database that the last `SELECT` among them chooses.
    pub(crate) database: Option<u8>,
    /// The names of the watched keys with their versions; `None` if that could not be read.
    watched: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    watched_claim: Claim,
    /// Whether a `WATCH` was refused for its keys, its user or its memory, or is void.
    has_refused_watch: bool,
}

impl Queue {
    /// Returns whether the command waits for `EXEC`.
    pub(crate) fn takes(&self, command: &Command) -> bool {
        self.calls.is_some() && !command.is(Flag::Unqueued)
    }

    /// Returns how many commands wait for `EXEC`, if a transaction is open.
    pub(crate) fn count(&self) -> Option<usize> {
        self.calls.as_ref().map(Vec::len)
    }

    /// Returns the commands that an `EXEC` would try now.
    pub(crate) fn calls(&self) -> &[Call<'static>] {
        if self.has_error { &[] } else { self.calls.as_deref().unwrap_or_default() }
    }

    /// Notes a command that is wrong, and returns its error. A later `EXEC` then does nothing. A wrong `EXEC` ends the transaction.
    pub(crate) fn note_error(&mut self, command: Option<&Command>, error: Vec<u8>) -> Vec<u8> {
        if !command.is_some_and(|command| command.is(Flag::EndsMulti)) {
            if let Some(calls) = &mut self.calls {
                self.has_error = true;
                *calls = Vec::new();
                self.calls_claim = Claim::default();
            }
            return error;
        }
        *self = Self::default();
        let error = error.strip_prefix(b"ERR ").unwrap_or(&error);
        [b"EXECABORT Transaction discarded because of: ", error].concat()
    }

    /// Fails the next `EXEC` if keys are watched, because their versions no longer tell anything.
    pub(crate) fn fail_watches(&mut self) {
        self.has_refused_watch |= !self.watched.is_empty();
    }

    /// Forgets the watched keys.
    pub(crate) fn end_watches(&mut self) {
        self.watched.clear();
        self.watched_claim = Claim::default();
        self.has_refused_watch = false;
    }

    /// Notes a command that is well-formed, but not allowed.
    pub(crate) fn note_refusal(&mut self, command: &Command) {
        self.has_refused_watch |= command.is(Flag::Watches);
    }

    /// Adds a command, or returns why it cannot be part of the transaction.
    pub(crate) fn push(
        &mut self,
        call: &Call<'_>,
        budget: &Arc<ClientBudget>,
    ) -> Result<(), String> {
        let calls = self.calls.get_or_insert_default();
        let len = CALL_HEAD_LEN + ARG_HEAD_LEN * call.args.len() + call.byte_len();
        // A query of all servers needs a transaction, which a cluster of a lower format level may not have.
        let is_query = call.command.query.is_some() && call.cx.has_collections;
        if call.command.is(Flag::NoMulti) || call.command.is(Flag::AllKeys) && !is_query {
            return Err(format!("ERR {} is not supported in a transaction", call.command.name));
        }
        if call.command.is(Flag::AbortsOnError) {
            call.cx.check_redis_74_commands().map_err(|Failure(text)| text)?;
            if !calls.is_empty() {
                return Err(abort_on_error::MISPLACED.to_owned());
            }
        }
        if self.calls_claim.len() + len > CALLS_LEN_MAX {
            let mebibytes = CALLS_LEN_MAX >> 20;
            return Err(format!("ERR a transaction has at most {mebibytes} MiB; split it"));
        }
        if call.command.is(Flag::Selects) {
            match call.database(1) {
                Ok(database) => self.database = Some(database),
                Err(failure) if failure.is_missing_level() => return Err(failure.0.into()),
                // As in Redis, the transaction goes on after a wrong number.
                Err(_) => {}
            }
        } else if call.command.origin.group == Group::PubSub {
            call.cx.check_messages().map_err(|Failure(text)| text)?;
        }
        // After an error, `EXEC` executes nothing.
        if !self.has_error {
            self.calls_claim.grow(len, budget).map_err(|Failure(text)| text)?;
            calls.push(call.to_owned());
        }
        Ok(())
    }

    /// Claims the memory of the keys that are not watched yet. A refusal fails the next `EXEC`.
    fn claim_watched(&mut self, call: &Call<'_>, budget: &Arc<ClientBudget>) -> Outcome<()> {
        let names = call.args_from(1).iter().map(|key| call.cx.name(key));
        let new_names = names.filter(|name| !self.watched.contains_key(&**name));
        let len = new_names.map(|name| WATCHED_HEAD_LEN + name.len()).sum();
        self.watched_claim.grow(len, budget).inspect_err(|_| self.has_refused_watch = true)?;
        Ok(())
    }
}

fn multi(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if cx.session.queue.calls.is_some() {
        return Err("ERR MULTI calls can not be nested".into());
    }
    cx.session.queue.calls = Some(Vec::new());
    out.simple("OK");
    Ok(())
}

fn discard(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if cx.session.queue.calls.is_none() {
        return Err("ERR DISCARD without MULTI".into());
    }
    cx.session.queue = Queue::default();
    out.simple("OK");
    Ok(())
}

fn watch(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if cx.session.queue.calls.is_some() {
        return Err("ERR WATCH inside MULTI is not allowed".into());
    }
    let budget = cx.session.client_budget();
    cx.session.queue.claim_watched(call, &budget)?;
    let keys = call.args_from(1);
    let replies = watch::versions_of(keys, call.cx, &mut |requests| {
        cx.connection.execute(requests, Retries::Usual)
    });
    let mut first_error = None;
    for (key, reply) in keys.iter().zip(replies) {
        let known = cx.session.queue.watched.entry(call.cx.name(key).into_owned()).or_default();
        if let Ok(Some((Reply::Bulk(version), _))) = read_reply(&reply) {
            // A key that is watched twice must still have the first version.
            known.get_or_insert_with(|| version.to_vec());
        } else {
            first_error.get_or_insert_with(|| reply.clone());
        }
    }
    match first_error {
        Some(error) => out.raw(&error),
        None => out.simple("OK"),
    }
    Ok(())
}

fn unwatch(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.queue.end_watches();
    out.simple("OK");
    Ok(())
}

fn exec(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let calls = cx.session.queue.calls.take().ok_or(Failure::from("ERR EXEC without MULTI"))?;
    let Queue { has_error, watched, has_refused_watch, calls_claim, watched_claim, .. } =
        std::mem::take(&mut cx.session.queue);
    cx.session.executing.extend([calls_claim, watched_claim].into_iter().filter(Claim::is_counted));
    if has_error {
        return Err("EXECABORT Transaction discarded because of previous errors.".into());
    }
    // The user's permissions may have changed since the commands were queued.
    calls.iter().try_for_each(|queued| permissions::check(&cx.session.login, queued))?;
    let versions = watched.into_iter().map(|(name, version)| Some((name, version?)));
    let (Some(watched), false) = (versions.collect(), has_refused_watch) else {
        // A key that could not be watched may have changed.
        out.null_array();
        return Ok(());
    };
    let mut execution = Execution::new(watched, SOURCES_LEN_MAX);
    for queued in calls {
        let present = CallContext { database: queued.cx.database, ..call.cx };
        execution.add(Call { cx: present, ..queued }, cx);
    }
    execution.begin(Call::of(call.command, [], call.cx), cx, out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(value: &[u8]) -> Call<'_> {
        let cx = CallContext::new(protocol::Limits { key_len_max: 1, value_len_max: value.len() });
        Call::parse([b"set", &b"k"[..], value].map(Into::into).into(), cx).unwrap()
    }

    #[test]
    fn a_transaction_is_limited_by_the_memory_of_its_commands_and_not_by_their_number() {
        let mut queue = Queue::default();
        let budget = &Arc::default();
        queue.push(&set(b"v"), budget).unwrap();
        let call_len = queue.calls_claim.len();
        assert!(call_len > size_of::<Call<'_>>());
        assert!((0..100_000).all(|_| queue.push(&set(b"v"), budget).is_ok()));
        let free_len = CALLS_LEN_MAX - queue.calls_claim.len();
        queue.calls_claim.grow(free_len - call_len, budget).unwrap();
        let refusal = "ERR a transaction has at most 512 MiB; split it";
        assert_eq!(queue.push(&set(b"vv"), budget), Err(refusal.into()));
        assert_eq!(queue.push(&set(b"v"), budget), Ok(()));
    }
}
