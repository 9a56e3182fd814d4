//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`.

use std::collections::BTreeMap;

use resp::{Reply, Writer, read_reply};

use crate::call::{Call, CallContext, Failure, Outcome};
use crate::command::Run::{Keys, Session};
use crate::command::{Command, KeyUse, command, flag};
use crate::permissions;
use crate::request::{Request, Step, Transaction};
use crate::session::Context;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("discard", 1, "noscript loading stale fast allow_busy", (0, 0, 0), Session(discard), "transactions 2.0.0", "Drops a transaction").with(flag::UNQUEUED | flag::NO_WAIT),
    command("exec", 1, "noscript loading stale skip_slowlog", (0, 0, 0), Session(exec), "transactions 1.2.0", "Executes a transaction").with(flag::UNQUEUED | flag::NO_WAIT | flag::ENDS_MULTI),
    command("multi", 1, "noscript loading stale fast allow_busy", (0, 0, 0), Session(multi), "transactions 1.2.0", "Begins a transaction").with(flag::UNQUEUED | flag::NO_WAIT),
    command("unwatch", 1, "noscript loading stale fast allow_busy", (0, 0, 0), Session(unwatch), "transactions 2.2.0", "Forgets the watched keys").with(flag::NO_WAIT),
    command("watch", -2, "noscript loading stale fast allow_busy", (1, -1, 1), Session(watch), "transactions 2.2.0", "Lets the next transaction fail if a key changes").with(flag::UNQUEUED).key_use(|_, _| KeyUse::Read),
];

/// Stands for the `EXEC` of a transaction that another server has sent.
pub(crate) static EXEC: Command = command("exec", 1, "", (0, 0, 0), Session(exec), "", "");

/// Returns the version of a key, for `WATCH`. Clients cannot send it, and [`Request::run`] answers it.
/// Replicas drop tombstones at their own times, so only the primary's version can be compared.
pub(crate) static VERSION: Command =
    command("version", 2, "readonly", (1, 1, 1), Keys(|_, _, _| Err(Failure::SYNTAX)), "", "")
        .with(flag::AT_PRIMARY);

/// Most commands of a transaction, and most bytes of their arguments.
const CALL_COUNT_MAX: usize = 100_000;
const CALLS_LEN_MAX: usize = 128 << 20;

/// What a connection has collected since `MULTI`, and what it watches.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The commands since `MULTI`.
    calls: Option<Vec<Call<'static>>>,
    calls_len: usize,
    /// Whether one of them was wrong.
    has_error: bool,
    /// The names of the watched keys with their versions.
    watched: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Queue {
    /// Returns whether the command waits for `EXEC`.
    pub(crate) fn takes(&self, command: &Command) -> bool {
        self.calls.is_some() && !command.is(flag::UNQUEUED)
    }

    /// Notes a command that is wrong, and returns its error. A later `EXEC` then does nothing. A wrong `EXEC` ends the transaction.
    pub(crate) fn note_error(&mut self, command: Option<&Command>, error: Vec<u8>) -> Vec<u8> {
        if !command.is_some_and(|command| command.is(flag::ENDS_MULTI)) {
            self.has_error |= self.calls.is_some();
            return error;
        }
        *self = Self::default();
        let error = error.strip_prefix(b"ERR ").unwrap_or(&error);
        [b"EXECABORT Transaction discarded because of: ", error].concat()
    }

    /// Adds a command, or returns why it cannot be part of the transaction.
    pub(crate) fn push(&mut self, call: &Call<'_>) -> Result<(), String> {
        let (calls, len) = (self.calls.get_or_insert_default(), self.calls_len + call.byte_len());
        if call.command.is(flag::ALL_KEYS | flag::NO_MULTI) {
            return Err(format!("ERR {} is not supported in a transaction", call.command.name));
        }
        if calls.len() >= CALL_COUNT_MAX {
            return Err(format!("ERR a transaction has at most {CALL_COUNT_MAX} commands"));
        }
        if len > CALLS_LEN_MAX {
            return Err(format!("ERR a transaction has at most {CALLS_LEN_MAX} bytes"));
        }
        self.calls_len = len;
        calls.push(call.to_owned());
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
    let keys = call.args_from(1);
    let questions = keys.iter().map(|key| Request::of(Call::of(&VERSION, [&**key], call.cx)));
    for (key, reply) in keys.iter().zip(cx.server.execute(questions.collect())) {
        let Ok(Some((Reply::Bulk(version), _))) = read_reply(&reply) else {
            out.raw(&reply);
            return Ok(());
        };
        // A key that is watched twice must still have the first version.
        cx.session
            .queue
            .watched
            .entry(call.cx.name(key).into_owned())
            .or_insert_with(|| version.to_vec());
    }
    out.simple("OK");
    Ok(())
}

fn unwatch(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.queue.watched.clear();
    out.simple("OK");
    Ok(())
}

/// Leaves the transaction for the server to execute, which also replies.
fn exec(call: &Call<'_>, cx: &mut Context<'_>, _: &mut Writer<'_>) -> Outcome<()> {
    let calls = cx.session.queue.calls.take().ok_or(Failure::from("ERR EXEC without MULTI"))?;
    let Queue { has_error, watched, .. } = std::mem::take(&mut cx.session.queue);
    if has_error {
        return Err("EXECABORT Transaction discarded because of previous errors.".into());
    }
    // The user's permissions may have changed since the commands were queued.
    calls.iter().try_for_each(|queued| permissions::check(&cx.session.login, queued))?;
    let mut free_len = CALLS_LEN_MAX;
    let steps = calls.into_iter().map(|queued| {
        // Times to live count from now, and a `SELECT` holds for the commands behind it.
        let now = CallContext { database: cx.session.cx.database, ..call.cx };
        step_of(Call { cx: now, ..queued }, cx, &mut free_len)
    });
    let transaction =
        Transaction { steps: steps.collect(), watched: watched.into_iter().collect() };
    let exec = Call::of(call.command, [], call.cx);
    cx.session.request = Some(cx.session.request_of(exec, Some(Box::new(transaction))));
    Ok(())
}

/// Returns a command as a step. One that is no function of keys is answered now. The source of a
/// script counts against `free_len`, since a short request can name a long script.
fn step_of(mut call: Call<'static>, cx: &mut Context<'_>, free_len: &mut usize) -> Step<'static> {
    let mut reply = Vec::new();
    // Such a step needs a transaction, which a cluster of a lower format level may not have.
    if call.command.is(flag::SHOWS_TIME) && call.cx.has_collections {
        return Step::Time;
    }
    if !call.command.needs_keys() {
        cx.session.answer(&call, cx.server, &mut reply);
        return Step::Answered(reply);
    }
    let attached = cx.session.shared.scripts.attach(&mut call).and_then(|()| {
        let len = if call.command.is(flag::HASHED) { call.source().len() } else { 0 };
        let too_long = Failure::from("ERR the scripts of this transaction are too long together");
        free_len.checked_sub(len).map(|left| *free_len = left).ok_or(too_long)
    });
    let Err(Failure(text)) = attached else { return Step::Call(call) };
    Writer::new(&mut reply, call.cx.protocol).error(text.as_bytes());
    Step::Answered(reply)
}
