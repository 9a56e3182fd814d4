//! `app …`: adds, shows, changes, closes, swaps and removes applications.
//!
//! The servers store the applications, and their `APP` command changes them. The ECS is only
//! involved in pinning databases. Every request is idempotent, so a command that crashed is
//! finished by repeating it (R126).
//!
//! ```text
//!   add, apply   APP RESERVE ──▶ pin or unpin ──▶ APP ADDPASSWORD or SETPASSWORDS
//!   set, apply   APP RESERVE ──▶ pin or unpin ──▶ APP SET
//!   remove       APP REMOVE ──▶ unpin
//!   swap, or a change of placement
//!                APP BEGIN ──▶ pin or unpin ──▶ APP CLOSE ──▶ copy ──▶ APP SWAP ──▶ APP END
//! ```
//!
//! **Owns** the flags of these commands.
//!
//! **May call** the crate `transfer`, whose `admin/` sends the requests, and `cluster/` for tables.

mod add;
pub(crate) mod args;
mod change;
mod closing;
mod listing;
pub(crate) mod output;
mod passwords;
mod reshape;
mod serving;

use std::io;

use client::Client;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use transfer::admin::connection::Admin;
use transfer::admin::report::Report;

use crate::cluster::history_note;
use args::{AppArgs, Verb};

/// Runs one command, and writes its result.
pub(crate) fn run(client: &mut Client, args: &AppArgs) -> io::Result<Status> {
    let command = |client: &mut Client| {
        let admin = &mut Admin::new(client);
        let outcome = execute(admin, &args.verb);
        output::conclude(admin, outcome, args.json)
    };
    match args.verb {
        Verb::List | Verb::Show { .. } => command(client),
        _ => history_note::around(client, command),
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
