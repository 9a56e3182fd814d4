//! `local …`: runs a cluster on this machine for trying things out, without a checkout.
//!
//! ```text
//!   command_line ──▶ up ──▶ advice                      what to try next, and which requests had no effect
//!                    verbs, picture (status), demo
//!                       │
//!                       ├──▶ start ──▶ binaries         how processes are started
//!                       ├──▶ cluster_state              the state from the ECS
//!                       ├──▶ ecs_nodes                  which nodes of the ECS can answer
//!                       ├──▶ process                    which processes belong to the folder; one command at a time
//!                       └──▶ folder                     the files
//! ```
//!
//! All files of a cluster live in one folder (see `folder`). So a command needs only that folder,
//! the processes whose ids are stored there, and the answers of the ECS. `scripts/cluster.sh`
//! builds the programs and then calls `kvclient local` (see `caller`).
//!
//! Unix only: it needs signals and process groups.
//!
//! **Owns** the folder and the processes of a local cluster.
//!
//! **May call** `cluster/`, to show its state.

mod advice;
pub(crate) mod binaries;
pub(crate) mod caller;
mod certs;
mod cluster_state;
mod command_line;
mod demo;
mod ecs_nodes;
mod folder;
mod picture;
mod process;
mod start;
mod up;
mod verbs;
mod wait;

use std::ffi::OsString;
use std::io::{self, Write as _};

use caller::Caller;
use command_line::{Options, Verb};
use folder::{Folder, Name};
use wait::Wait;

use terminal::exit_status::Status;

/// The environment variable with extra flags for the ECS.
const ECS_FLAGS: &str = "RINGCASK_ECS_FLAGS";

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Failure {
    /// The command line is invalid for this cluster.
    Usage(String),
    /// The step was not possible. The message says why, and what to do.
    Refused(String),
    /// All processes run, but the awaited state was not reached in time.
    Late(String),
    /// A signal ended the command.
    Interrupted,
}

/// The result of a step.
type Result<T> = std::result::Result<T, Failure>;

/// The context of every command.
#[derive(Clone, Debug)]
struct Local {
    folder: Folder,
    caller: Caller,
    wait: Wait,
    /// The port of server 1, if given.
    port: Option<u16>,
    /// Server 1's Redis-only port, if given.
    redis_port: Option<u16>,
    /// Flags for the servers to start, if given.
    flags: Option<Vec<OsString>>,
    /// Additional flags for the ECS, if given.
    ecs_flags: Option<String>,
}

impl Local {
    /// Returns the settings for a client of the cluster.
    fn client_config(&self) -> client::Config {
        let (interrupt, tls) = (Some(self.wait.interrupt.clone()), certs::client_tls(&self.folder));
        client::Config { interrupt, tls, ..client::Config::default() }
    }

    /// Returns the running servers that the ECS started.
    fn running_spawned(&self) -> Vec<Name> {
        let mut names = self.folder.spawned();
        names.retain(|name| process::find(&self.folder, name).is_some());
        names
    }

    /// Returns the servers of the folder, and the running ones that the ECS started.
    fn all_servers(&self) -> Vec<Name> {
        self.folder.servers().into_iter().chain(self.running_spawned()).collect()
    }
}

/// Executes the command in the words after `local`.
pub(crate) fn run(words: Vec<OsString>) -> io::Result<Status> {
    let caller = Caller::of_process();
    let options = match command_line::parse(words, caller.name()) {
        Ok(options) => options,
        Err(error) => return show_usage(&error, &caller),
    };
    let Some(verb) = options.verb.clone() else {
        return run(vec!["help".into()]);
    };
    let (program, short) = (caller.name(), caller.short());
    let wait = Wait::take_signals()?;
    let local = prepare(options, &verb, caller, wait.clone());
    match local.and_then(|local| run_verb(&local, &verb)) {
        Ok(status) => return Ok(status),
        Err(Failure::Interrupted) => wait.end_by_signal()?,
        Err(Failure::Usage(message)) => {
            complain(&format!("{short}: {message}; see `{program} help`"));
            return Ok(Status::Usage);
        }
        Err(Failure::Refused(message) | Failure::Late(message)) => {
            complain(&format!("{short}: {message}"));
        }
    }
    Ok(Status::Refused)
}

/// Shows the requested help, or the error in a command line.
fn show_usage(error: &clap::Error, caller: &Caller) -> io::Result<Status> {
    if !error.use_stderr() {
        error.print()?;
        return Ok(Status::Done);
    }
    let help = format!("see `{} help`", caller.name());
    complain(error.render().to_string().replace("try '--help'", &help).trim_end());
    Ok(Status::Usage)
}

/// Builds the context of a command, and finds or creates its folder.
fn prepare(options: Options, verb: &Verb, mut caller: Caller, wait: Wait) -> Result<Local> {
    let is_demo = matches!(verb, Verb::Demo { .. });
    let dir = options.dir.clone().unwrap_or_else(|| caller.usual_dir(is_demo));
    if is_demo || matches!(verb, Verb::Up(_) | Verb::Certs { .. }) {
        folder::make(&dir)?;
    }
    let folder = Folder::new(&dir);
    if options.dir.is_some() {
        caller.set_dir(&folder.root);
    }
    let ecs_flags = std::env::var_os(ECS_FLAGS)
        .map(|flags| flags.to_string_lossy().split_whitespace().collect::<Vec<_>>().join(" "));
    let Options { port, redis_port, flags, .. } = options;
    Ok(Local { folder, caller, wait, port, redis_port, flags, ecs_flags })
}

fn run_verb(local: &Local, verb: &Verb) -> Result<Status> {
    match verb {
        Verb::Up(wish) => return up::run(local, wish),
        Verb::Status => return picture::status(local),
        Verb::Add => verbs::add(local)?,
        Verb::Remove { name } => verbs::remove(local, name)?,
        Verb::Kill(one) => verbs::kill(local, &one.name)?,
        Verb::Pause(one) => verbs::pause(local, &one.name)?,
        Verb::Resume(one) => verbs::resume(local, &one.name)?,
        Verb::Restart(one) => verbs::restart(local, &one.name)?,
        Verb::Logs { name, follow } => verbs::logs(local, name.as_ref(), *follow)?,
        Verb::Certs { hosts } => certs::make(local, hosts)?,
        Verb::Down => verbs::down(local)?,
        Verb::Demo { kind } => demo::run(local, *kind)?,
    }
    Ok(Status::Done)
}

/// Returns a `Failure::Refused` with this message.
fn refused<T>(message: impl Into<String>) -> Result<T> {
    Err(Failure::Refused(message.into()))
}

/// Prints a line for the user. If it cannot be written, the command still continues.
fn say(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}

/// Prints an error message.
fn complain(line: &str) {
    drop(writeln!(io::stderr(), "{line}"));
}
