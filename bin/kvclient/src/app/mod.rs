//! `app …`: adds, shows, changes and removes applications.
//!
//! The servers keep the applications, and their command `APP` changes them. The ECS only pins.
//! Each request may be repeated, so the same command finishes what a crash has left (R126).
//!
//! ```text
//!   add, apply   APP RESERVE ──▶ pin or unpin ──▶ APP ADDPASSWORD or SETPASSWORDS
//!   set, apply   APP RESERVE ──▶ pin or unpin ──▶ APP SET
//!   remove       APP REMOVE ──▶ unpin
//! ```
//!
//! **Owns** the flags of these commands.
//!
//! **May call** `cluster/` for the ECS, tables and questions, and `inside/` for errors of `APP`.

mod add;
mod addresses;
mod admin;
pub(crate) mod args;
mod change;
mod forms;
mod listing;
mod passwords;
mod report;

use std::io;

use client::Client;

use crate::answer::Answer;
use admin::Admin;
use args::{AppArgs, Verb};
use report::Report;
use terminal::exit_status::{Status, complain};

pub(crate) use add::{Added, add};
pub(crate) use passwords::Passwords;

/// Runs one command, and writes its result.
pub(crate) fn run(client: &mut Client, args: &AppArgs) -> io::Result<Status> {
    match execute(&mut Admin::new(client), &args.verb) {
        Ok(report) => report.write(args.json),
        Err(answer) => {
            complain(&answer.lines.join("\n"));
            Ok(answer.status)
        }
    }
}

fn execute(admin: &mut Admin<'_>, verb: &Verb) -> Result<Report, Answer> {
    match verb {
        Verb::Add(args) => add::run_add(admin, args),
        Verb::Apply(args) => add::run_apply(admin, args),
        Verb::List => listing::list(admin),
        Verb::Show { name } => listing::show(admin, name),
        Verb::Set { name, settings } => change::set(admin, name, &settings.options()),
        Verb::Password(args) => passwords::run(admin, args),
        Verb::Remove { name, yes } => change::remove(admin, name, *yes),
    }
}

/// Returns the answer for a command that is refused.
fn refused(message: impl Into<String>) -> Answer {
    Answer::failed(Status::Refused, message)
}
