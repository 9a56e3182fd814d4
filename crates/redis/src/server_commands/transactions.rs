//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`.

use resp::{Reply, Writer, read_reply};

use super::exec::Execution;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{AllowBusy, Fast, Loading, NoScript, SkipSlowlog, Stale};
use crate::base::flag::{Flag, Group};
use crate::base::memory_limits::Claim;
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, KeyUse, command};
use crate::connection::permissions;
use crate::connection::queue::{MISPLACED, Queue};
use crate::connection::session::Context;
use crate::host::Retries;
use crate::requests::watch;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("abortonerror", 1, &[NoScript, Loading, Stale, Fast], (0, 0, 0), Session(refuse_misplaced), Group::Transactions.since("7.4.0"), "Lets a transaction fail whole if one of its commands does").with_all(&[Flag::AbortsOnError, Flag::NoWait]),
    command("discard", 1, &[NoScript, Loading, Stale, Fast, AllowBusy], (0, 0, 0), Session(discard), Group::Transactions.since("2.0.0"), "Drops a transaction").with_all(&[Flag::Unqueued, Flag::NoWait]),
    command("exec", 1, &[NoScript, Loading, Stale, SkipSlowlog], (0, 0, 0), Session(exec), Group::Transactions.since("1.2.0"), "Executes a transaction").with_all(&[Flag::Unqueued, Flag::NoWait, Flag::EndsMulti]),
    command("multi", 1, &[NoScript, Loading, Stale, Fast, AllowBusy], (0, 0, 0), Session(multi), Group::Transactions.since("1.2.0"), "Begins a transaction").with_all(&[Flag::Unqueued, Flag::NoWait]),
    command("unwatch", 1, &[NoScript, Loading, Stale, Fast, AllowBusy], (0, 0, 0), Session(unwatch), Group::Transactions.since("2.2.0"), "Forgets the watched keys").with(Flag::NoWait),
    command("watch", -2, &[NoScript, Loading, Stale, Fast, AllowBusy], (1, -1, 1), Session(watch), Group::Transactions.since("2.2.0"), "Lets the next transaction fail if a key changes").with_all(&[Flag::Unqueued, Flag::Watches]).key_use(|_, _| KeyUse::Read),
];

/// Maximum total size of a transaction's scripts. A script that is named by its hash counts with
/// its source.
const SOURCES_LEN_MAX: usize = 128 << 20;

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
            // If a key is watched twice, keep its first version: the key must still have that
            // version at `EXEC`.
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
    // Check the permissions again, because they may have changed since the commands were queued.
    calls.iter().try_for_each(|queued| permissions::check(&cx.session.login, queued))?;
    let versions = watched.into_iter().map(|(name, version)| Some((name, version?)));
    let (Some(watched), false) = (versions.collect(), has_refused_watch) else {
        // Abort the transaction, because a key that could not be watched may have changed.
        out.null_array();
        return Ok(());
    };
    let mut execution = Execution::new(watched, SOURCES_LEN_MAX);
    execution.add_all(calls, call.cx, cx);
    execution.begin(Call::of(call.command, [], call.cx), cx, out)
}

/// Answers `ABORTONERROR` outside a transaction.
fn refuse_misplaced(_: &Call<'_>, _: &mut Context<'_>, _: &mut Writer<'_>) -> Outcome<()> {
    Err(MISPLACED.into())
}
