//! The Ringcask client for people and scripts: a prompt, commands from a pipe, and one-shot commands.
//!
//! ```text
//!   kvclient put k v        args ──▶ oneshot ──▶ ask ──┐
//!   kvclient (terminal)     prompt ─┐                  ├──▶ client ──▶ server
//!   echo … | kvclient       pipe ───┴▶ command ──▶ ask ┘
//!   kvclient cluster …                     cluster ──▶ client ──▶ ECS
//!   kvclient app …                         app ──▶ transfer ──▶ the command APP, and the ECS
//!   kvclient --app NAME …                  ask ──▶ inside ──▶ server, in Redis's protocol
//!   kvclient bench …                       bench ──▶ the program kvbench
//!   kvclient local …                       local ──▶ the programs ecs and kvserver
//!   kvclient deploy …                      deploy ──▶ a folder of files for each machine
//!   kvclient verify, restore … FOLDER      offline ──▶ bitcask, transfer
//!   kvclient import, export, compare,
//!     backup, restore                    data ──▶ transfer
//! ```
//!
//! `options` finds the options among a command's words. `transaction` queues the lines between
//! `begin` and `commit`. The crate `terminal` turns results and errors into text, parses
//! typed input, prints stored bytes so that they can be typed again, defines the exit codes, and
//! handles Ctrl-C.
//!
//! No input causes a panic. Writing to a closed pipe (`kvclient export - | head`) ends the program without a message,
//! and with exit code 1 if work was left.

mod announcement;
mod app;
mod args;
mod ask;
mod bench;
mod certificates;
mod cluster;
mod data;
mod deploy;
mod guidance;
mod inside;
mod keys;
mod local;
mod offline;
mod oneshot;
mod options;
mod passwd;
mod session;
mod shell;
mod standby;
mod timed_log;

use std::io::{self, BufReader, IsTerminal as _, Write as _};
use std::process::ExitCode;

use clap::CommandFactory as _;
use client::{Config, Interrupt, RenewedPassword};
use log::LevelFilter;
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;
use transfer::connections::server_info;

use args::{Args, OneShot};
use inside::entry::Entry;
use session::Session;

/// Runs the client with the process's arguments and returns its exit code.
pub fn main() -> ExitCode {
    let mut argv: Vec<_> = std::env::args_os().collect();
    if let Some(done) = process::generate(&argv, Args::command) {
        return done;
    }
    process::keep_new_files_private();
    data::restore::join_time(&mut argv);
    let args = match options::sort(argv).and_then(guidance::parse) {
        Ok(args) => args,
        Err(error) => {
            // Ignore a write error: if help is piped into a pager that was closed, the user has
            // seen enough.
            drop(error.print());
            return if error.use_stderr() { Status::Usage } else { Status::Done }.into();
        }
    };
    start_log();
    let status = run(args).unwrap_or_else(|error| {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Status::Done;
        }
        complain(&format!("cannot read or write: {error}"));
        Status::Refused
    });
    status.into()
}

fn run(args: Args) -> io::Result<Status> {
    let interrupt = Interrupt::default();
    let mut config = Config {
        timeout: args.timeout,
        interrupt: Some(interrupt.clone()),
        reply_len_max: server_info::CEILINGS.line_len_max(),
        ..Config::default()
    };
    let uses_servers = args.command.as_ref().is_none_or(OneShot::uses_servers);
    let files = args.access.files();
    if uses_servers {
        match args.access.load() {
            Ok(access) => (config.tls, config.credentials) = (access.tls, access.credentials),
            // A dry run continues without a login: it asks a server for its limits only if it can.
            Err(_) if matches!(&args.command, Some(OneShot::Import(import)) if import.dry_run) => {}
            Err(error) => {
                complain(&error);
                return Ok(Status::Refused);
            }
        }
    }
    let password = RenewedPassword::default();
    config.renewed_password = Some(password.clone());
    let following = files.follow(config.tls.clone(), move |new| password.set(new));
    let Ok(_reloader) = following.inspect_err(|error| complain(error)) else {
        return Ok(Status::Refused);
    };
    let Ok(mut servers) = args.servers().inspect_err(|why| complain(why)) else {
        return Ok(Status::Usage);
    };
    // Look for an application's address or password only if the command uses a server. Otherwise a
    // value in the environment could stop a command that does not need it.
    let entry = if uses_servers {
        Entry::find(args.app, &mut servers, &mut config)
    } else {
        Ok(args.app.map(Entry::Administrator))
    };
    let Ok(entry) = entry.inspect_err(|why| complain(why)) else {
        return Ok(Status::Usage);
    };
    let is_anonymous = uses_servers && entry.is_none() && config.credentials.is_none();
    if is_anonymous && let Err(why) = Args::check_no_login_is_dropped() {
        complain(&why);
        return Ok(Status::Usage);
    }
    let mut session = Session::new(servers, config, entry);
    session.flags = args.access;
    if let Some(command) = args.command {
        return oneshot::run(command, &mut session, interrupt);
    }
    if io::stdin().is_terminal() && io::stdout().is_terminal() {
        return shell::prompt::run(session, &Signals::take(interrupt)?);
    }
    let mut output = io::BufWriter::new(io::stdout().lock());
    shell::pipe::run(session, &mut BufReader::new(io::stdin().lock()), &mut output)
}

/// Sends the log of this program and its libraries to standard error. The initial level shows only
/// warnings and errors.
fn start_log() {
    let mut builder = env_logger::Builder::new();
    for name in ["access", "client", "kvclient"] {
        builder.filter_module(name, LevelFilter::Trace);
    }
    builder.format(|out, record| {
        writeln!(out, "{}: {}", record.level().as_str().to_ascii_lowercase(), record.args())
    });
    builder.init();
    log::set_max_level(LevelFilter::Warn);
}
