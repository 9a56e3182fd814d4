//! `app …`: adds, shows, changes, closes, swaps and removes applications.
//!
//! The servers store the applications, and their `APP` command changes them. The ECS only pins.
//! Every request is idempotent, so repeating a command finishes it after a crash (R126).
//!
//! ```text
//!   add, apply   APP RESERVE ──▶ pin or unpin ──▶ APP ADDPASSWORD or SETPASSWORDS
//!   set, apply   APP RESERVE ──▶ pin or unpin ──▶ APP SET
//!   remove       APP REMOVE ──▶ unpin
//!   swap, a form APP BEGIN ──▶ pin or unpin ──▶ APP CLOSE ──▶ copy ──▶ APP SWAP ──▶ APP END
//! ```
//!
//! **Owns** the flags of these commands.
//!
//! **May call** `cluster/` for the ECS, tables and questions, and `inside/` for errors of `APP`.

mod add;
mod addresses;
pub(crate) mod admin;
pub(crate) mod args;
mod change;
mod closing;
pub(crate) mod forms;
mod listing;
mod passwords;
pub(crate) mod report;
mod reshape;
pub(crate) mod room;
mod serving;
pub(crate) mod worker;

use std::io;

use client::Client;

use crate::cluster::history_note;
use admin::Admin;
use args::{AppArgs, Verb};
use report::Report;
use terminal::answer::Answer;
use terminal::exit_status::{Status, complain};

pub(crate) use add::{Added, add};
pub(crate) use passwords::Passwords;

/// Runs one command, and writes its result.
pub(crate) fn run(client: &mut Client, args: &AppArgs) -> io::Result<Status> {
    let command = |client: &mut Client| {
        let admin = &mut Admin::new(client);
        let outcome = execute(admin, &args.verb);
        conclude(admin, outcome, args.json)
    };
    match args.verb {
        Verb::List | Verb::Show { .. } => command(client),
        _ => history_note::around(client, command),
    }
}

/// Prints a command's result, and only then ends its task. So an operator who has not seen the
/// result can repeat the command, and nothing is swapped twice (R160).
pub(crate) fn conclude(
    admin: &mut Admin<'_>,
    outcome: Result<Report, Answer>,
    is_json: bool,
) -> io::Result<Status> {
    let fail = |answer: Answer| {
        complain(&answer.lines.join("\n"));
        answer.status
    };
    let report = match outcome {
        Ok(report) => report,
        Err(answer) => return Ok(fail(answer)),
    };
    let status = report.write(is_json)?;
    match report.worker.map(|worker| admin.despite_interrupt(|admin| worker.end(admin))) {
        Some(Err(answer)) => Ok(fail(answer)),
        Some(Ok(())) | None => Ok(status),
    }
}

fn execute(admin: &mut Admin<'_>, verb: &Verb) -> Result<Report, Answer> {
    match verb {
        Verb::Add(args) => add::run_add(admin, args),
        Verb::Apply { args, copying, keeping } => add::run_apply(admin, args, *copying, *keeping),
        Verb::Close { name } => closing::close(admin, name),
        Verb::Open { name, yes } => closing::open(admin, name, *yes),
        Verb::Swap { name, other, yes } => closing::swap(admin, name, other, *yes),
        Verb::List => listing::list(admin),
        Verb::Show { name } => listing::show(admin, name),
        Verb::Set { name, settings, copying } => {
            change::set(admin, name, &settings.options(), *copying)
        }
        Verb::Password(args) => passwords::run(admin, args),
        Verb::Remove { name, yes } => change::remove(admin, name, *yes),
    }
}
