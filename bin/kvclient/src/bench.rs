//! `bench`: measures the servers under load, by running the program `kvbench` from the folder of
//! `kvclient`.
//!
//! At the prompt and on the command line, the table of `kvbench` is shown as it arrives. In a pipe,
//! the answer is the line that `kvbench --json` prints.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::Command;

use terminal::answer::Answer;
use terminal::exit_status::Status;

use crate::session::Session;

/// The program's name.
const PROGRAM: &str = "kvbench";

/// Runs `kvbench` with this process's standard input and output. `kvbench` reports its own errors.
pub(crate) fn run(flags: &[OsString], session: &mut Session) -> Result<Status, Answer> {
    let status = command(flags, session)?.status().map_err(|error| not_started(&error))?;
    Ok(match status.code() {
        Some(0) => Status::Done,
        Some(2) => Status::Usage,
        Some(_) | None => Status::Refused,
    })
}

/// Runs `kvbench`, and returns its result as one line.
pub(crate) fn answer(flags: &[OsString], session: &mut Session) -> Answer {
    let json = (!flags.iter().any(|flag| flag == "--json")).then_some("--json");
    let output = command(flags, session)
        .and_then(|mut command| command.args(json).output().map_err(|error| not_started(&error)));
    match output {
        Err(answer) => answer,
        Ok(output) if output.status.success() => Answer::done(line(&output.stdout)),
        Ok(output) => Answer::failed(Status::Refused, line(&output.stderr)),
    }
}

/// Builds the `kvbench` command. The server comes after the flags, because subcommands accept `-s`
/// there too.
fn command(flags: &[OsString], session: &mut Session) -> Result<Command, Answer> {
    let mut command = Command::new(program());
    command.args(flags).envs(session.flags.environment(session.config().login().as_ref()));
    if !flags.iter().any(|flag| flag == "--help" || flag == "-h") {
        let server = session.client()?.server().unwrap_or_default().to_owned();
        command.args([OsStr::new("-s"), OsStr::new(&server)]);
    }
    Ok(command)
}

/// Returns the path of `kvbench` in this program's folder, or else its bare name, for a lookup on
/// PATH.
fn program() -> PathBuf {
    let here = std::env::current_exe().ok();
    let beside = here.and_then(|here| Some(here.parent()?.join(PROGRAM)));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into())
}

fn not_started(error: &std::io::Error) -> Answer {
    let message =
        format!("cannot start {PROGRAM}, which should be in the same folder as kvclient: {error}");
    Answer::failed(Status::Refused, message)
}

/// Returns text as one line.
fn line(text: &[u8]) -> String {
    String::from_utf8_lossy(text).split_whitespace().collect::<Vec<_>>().join(" ")
}
