//! Validates the operator's custom flags in a deployment, as the services will at their next start.
//!
//! The recorder is `kvclient` itself, so its command line is parsed here. `kvserver` and `ecs` are
//! run with `--check-flags`, because only they know their flags. Errors that depend on a machine,
//! such as its files and ports, still appear only on that machine.

use std::ffi::OsString;
use std::process::{Command, Stdio};

use clap::Parser as _;

use super::plan::Plan;
use super::settings;
use crate::args::Args;
use crate::local::binaries;
use crate::options;

/// The arguments that the package's service puts between the recorder's `CLIENT_FLAGS` and its
/// `FLAGS`.
const RECORDER_COMMAND: &str = "backup --to /var/lib/ringcask-history --follow";

/// Checks that each kind of service would start with its flags.
pub(super) fn check(plan: &Plan) -> Result<(), String> {
    let refused = |service| move |why| format!("flags.{service}: {why}");
    // Checking one machine is enough: the command lines differ only in their hosts and zones, which
    // are already validated.
    let Some(machine) = plan.machines.first() else { return Ok(()) };
    if !plan.flags.server.is_empty() {
        ask("kvserver", &settings::server_flags(plan, machine)).map_err(refused("server"))?;
    }
    if !plan.flags.ecs.is_empty() {
        ask("ecs", &settings::node_flags(plan, machine)).map_err(refused("ecs"))?;
    }
    check_recorder(plan).map_err(refused("recorder"))
}

fn check_recorder(plan: &Plan) -> Result<(), String> {
    let login = settings::recorder_login_flags(plan);
    let flags = settings::recorder_flags(plan);
    let words = split(&format!("kvclient {login} {RECORDER_COMMAND} {flags}"))?;
    let parsed = options::sort(words).and_then(Args::try_parse_from);
    match parsed {
        Ok(args) if args.app.is_some() => {
            Err("a history has all data, so it takes no --app".into())
        }
        Ok(_) => Ok(()),
        Err(error) if error.use_stderr() => Err(cause_in(&error.to_string())),
        Err(_) => Err(process::NEVER_SERVES.into()),
    }
}

/// Runs `program` with `--check-flags` to validate `flags`.
fn ask(program: &str, flags: &str) -> Result<(), String> {
    let folder = binaries::find_installed()
        .map_err(|why| format!("only {program} can check them: {why}"))?;
    let path = folder.join(program);
    let mut command = Command::new(&path);
    // Clear the environment: its variables would count as flags, and the service will not have
    // them.
    command.env_clear().stdin(Stdio::null()).arg(process::CHECK_FLAGS).args(split(flags)?);
    let output =
        command.output().map_err(|error| format!("cannot start {}: {error}", path.display()))?;
    if output.status.success() {
        return Ok(());
    }
    let cause = cause_in(&String::from_utf8_lossy(&output.stderr));
    Err(format!("{} refuses them: {cause}", path.display()))
}

/// Returns a parser's error in one line, without the usage that follows it.
fn cause_in(error: &str) -> String {
    let is_cause = |line: &&str| !line.starts_with("Usage:") && !line.starts_with("For more");
    let lines = error.trim_start_matches("error: ").lines().take_while(is_cause);
    lines.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}

/// Splits flags into words as systemd does. `'` is the only one of systemd's special characters
/// that a plan may contain.
fn split(flags: &str) -> Result<Vec<OsString>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut is_quoted = false;
    for letter in flags.chars() {
        match letter {
            '\'' => {
                is_quoted = !is_quoted;
                word.get_or_insert_default();
            }
            ' ' if !is_quoted => words.extend(word.take().map(OsString::from)),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    if is_quoted {
        return Err("a quotation mark is not closed".into());
    }
    words.extend(word.map(OsString::from));
    Ok(words)
}
