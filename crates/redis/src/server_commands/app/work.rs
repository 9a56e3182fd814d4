//! `APP BEGIN`, `CLOSE`, `SWAP`, `END` and `OPEN`: the steps of *work* on an application, which is
//! a swap, a rewind, a change of placement or a restore (R157 to R162).
//!
//! A server executes all steps of a [`Closing`] by itself. So clients never wait for a round trip
//! to the operator's program, and a crash of that program leaves no swap half done.

use applications::work::{self, Progress};
use applications::{Closing, ClosingChange, ClosingStep, Confirmation, Needed, Settings, Task};
use resp::Writer;

use super::commands::{change, id_in, log_change, name_in, write_json};
use super::confirmation::{ADVICE, await_servers, confirm};
use crate::base::failure::{Failure, Outcome};
use crate::cache::stored;
use crate::call::Call;
use crate::connection::session::Context;

/// `APP BEGIN name task`. Replies with the [`Progress`].
pub(super) fn begin(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let task: Task = serde_json::from_slice(call.arg(2)).or(Err("ERR the task cannot be read"))?;

    // Every task closes the application at some point. Check now that the servers can confirm a
    // closing, so that no keys are copied in vain.
    let revision = stored::read(cx.connection, call.cx)?.revision;
    let needed = Closing::needed(cx.servers().tenancy().has_fences());
    confirm_closing(revision, &[Confirmation::Await(needed)], cx)?;

    let settings = change(cx, |settings, facts| work::begin(settings, name, &task, facts))?;
    log_change(name, &format!("begins a {}", task.name()), cx);
    await_servers(settings.revision, Needed::Holders, cx)?;
    write_progress(name, &settings, out);
    Ok(())
}

/// `APP CLOSE name [work-id]`. Replies with the [`Progress`], which is null without an id.
pub(super) fn close(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let settings = run(Closing::close(name, id_in(call)?), cx)?;
    log_change(name, "is closed", cx);
    write_progress(name, &settings, out);
    Ok(())
}

/// `APP SWAP name work-id`. Replies with the [`Progress`].
pub(super) fn swap(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let settings = run(Closing::swap(name, id_in(call)?.ok_or(Failure::SYNTAX)?), cx)?;
    log_change(name, "is swapped", cx);
    write_progress(name, &settings, out);
    Ok(())
}

/// `APP END name work-id`.
pub(super) fn end(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let work_id = id_in(call)?.ok_or(Failure::SYNTAX)?;
    let settings = change(cx, |settings, facts| work::end(settings, name, work_id, facts.new_id))?;
    log_change(name, "has no work under way", cx);
    await_servers(settings.revision, Needed::Serving, cx)?;
    out.simple("OK");
    Ok(())
}

/// `APP OPEN name`.
pub(super) fn open(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let settings = change(cx, |settings, facts| work::open(settings, name, facts.new_id))?;
    log_change(name, "is open", cx);
    await_servers(settings.revision, Needed::Serving, cx)?;
    out.simple("OK");
    Ok(())
}

fn write_progress(name: &str, settings: &Settings, out: &mut Writer<'_>) {
    write_json(serde_json::to_vec(&Progress::of(name, settings)), out);
}

/// Executes all steps of a closing, and returns the final settings. After a failure it undoes what
/// it can.
fn run(mut closing: Closing, cx: &mut Context<'_>) -> Outcome<Settings> {
    let steps = closing.steps(cx.servers().tenancy().has_fences()).into_iter();
    let mut steps = steps.map(|step| take_step(&mut closing, &step, cx));
    let outcome = steps.try_fold(Settings::default(), |_, settings| settings);
    if outcome.is_err() {
        // Ignore a failure of the undo: the status then reports the closed application.
        drop(change(cx, |settings, facts| closing.apply(ClosingChange::Undo, settings, facts)));
    }
    outcome
}

fn take_step(closing: &mut Closing, step: &ClosingStep, cx: &mut Context<'_>) -> Outcome<Settings> {
    let settings = change(cx, |settings, facts| closing.apply(step.change, settings, facts))?;
    match (step.change, &step.confirmations[..]) {
        // The swap is done, whether or not the servers confirm it. So use the error of
        // `await_servers`, which says that the change is stored.
        (ClosingChange::Exchange, [Confirmation::Await(needed)]) => {
            await_servers(settings.revision, *needed, cx)?;
        }
        (_, steps) => confirm_closing(settings.revision, steps, cx)?,
    }
    Ok(settings)
}

/// Waits until the servers confirm a revision. The error names the servers that prevent the
/// closing.
fn confirm_closing(revision: u64, steps: &[Confirmation], cx: &mut Context<'_>) -> Outcome<()> {
    let Some(addresses) = confirm(revision, steps, cx)? else { return Ok(()) };
    Err(format!("ERR these servers have not confirmed the closing: {addresses}; {ADVICE}").into())
}
