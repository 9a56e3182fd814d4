//! `EVAL`, `EVALSHA` and `SCRIPT`.

use records::questions::ClientsQuestion;
use resp::Writer;

use super::all_keys::is_flush_mode;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{
    MovableKeys, NoMandatoryKeys, NoScript, ReadOnly, SkipMonitor, Stale,
};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::{Keys, Session};
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::eval::{check, eval};

const SCRIPT: &[Flag] = &[Flag::Script, Flag::AnyKeys];

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("eval", -3, &[NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys], (0, 0, 0), Keys(eval), Group::Scripting.since("2.6.0"), "Runs a Lua script").with_all(SCRIPT),
    command("eval_ro", -3, &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys], (0, 0, 0), Keys(eval), Group::Scripting.since("7.0.0"), "Runs a Lua script that only reads").with_all(SCRIPT),
    command("evalsha", -3, &[NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys], (0, 0, 0), Keys(eval), Group::Scripting.since("2.6.0"), "Runs a Lua script that the server knows").with_all(SCRIPT).with(Flag::Hashed),
    command("evalsha_ro", -3, &[ReadOnly, NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys], (0, 0, 0), Keys(eval), Group::Scripting.since("7.0.0"), "Runs a Lua script that the server knows and that only reads").with_all(SCRIPT).with(Flag::Hashed),
    command("script|exists", -3, &[NoScript], (0, 0, 0), Session(exists), Group::Scripting.since("2.6.0"), "Tells which scripts the server knows"),
    command("script|flush", -2, &[NoScript], (0, 0, 0), Session(flush), Group::Scripting.since("2.6.0"), "Lets the server forget all scripts").with_all(&[Flag::NeedsAdmin, Flag::FlushesScripts, Flag::Confined]),
    command("script|kill", 2, &[NoScript, Flag::AllowBusy], (0, 0, 0), Session(kill), Group::Scripting.since("2.6.0"), "Ends the long scripts of all servers").with_all(&[Flag::NeedsAdmin, Flag::Confined]),
    command("script|load", 3, &[NoScript, Stale], (0, 0, 0), Session(load), Group::Scripting.since("2.6.0"), "Gives the server a Lua script").with_all(&[Flag::NeedsRead, Flag::LoadsScript]),
];

/// `SCRIPT LOAD`: stores a script until `SCRIPT FLUSH`, and returns its hash.
fn load(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let source = call.arg(1);
    check(source, &call.cx)?;
    let scripts = cx.session.scripts();
    let Some(sha) = scripts.add(source) else {
        if let Some(home) = call.cx.numbering.home() {
            cx.session.shared.stats.databases.note_refusal(home);
        }
        return Err(scripts.no_space());
    };
    // Send the script to the other servers, because clients may use it there. A server that still
    // lacks it asks the client for the source.
    cx.servers().spread_script(source, cx.session.application().map(|it| it.name.as_str()));
    out.bulk(sha);
    Ok(())
}

fn exists(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (hashes, scripts) = (call.args_from(1), cx.session.scripts());
    out.array(hashes.len());
    hashes.iter().for_each(|sha| out.integer(scripts.get(sha).is_some().into()));
    Ok(())
}

fn flush(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match call.args_from(1) {
        [] => {}
        [mode] if is_flush_mode(mode) => {}
        _ => return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into()),
    }
    cx.session.scripts().clear();
    out.simple("OK");
    Ok(())
}

/// `SCRIPT KILL`. The operator cannot know at which server a script runs, so the command goes to
/// all servers.
pub(crate) fn kill(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let reach = cx.session.reach();
    let own_count = reach.kill_long_runs();
    let (question, args) = reach.request(ClientsQuestion::ScriptKill, &[]);
    if cx.servers().exchange().sum_of_peers(question, &args) == 0 && own_count == 0 {
        return Err("NOTBUSY No scripts in execution right now.".into());
    }
    out.simple("OK");
    Ok(())
}
