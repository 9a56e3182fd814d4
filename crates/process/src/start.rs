//! The start of a server's process, and its exit code.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::CommandFactory;
use log::LevelFilter;
use rustix::fs::Mode;

use crate::log_file::start_log;
use crate::manual::generate;
use crate::readiness::report_ready;
use crate::signals::Signals;
use crate::variables;

/// Exit code for an invalid command line.
const WRONG_USAGE: u8 = 2;

/// As a program's first argument, this flag makes it check the other flags and exit. `--help` omits
/// it, because it is meant for use by `kvclient deploy`.
pub const CHECK_FLAGS: &str = "--check-flags";

/// The error when `--check-flags` finds `--help` or `--version`. The parser accepts both, but a
/// program started with them would never serve.
pub const NEVER_SERVES: &str = "with --help or --version it would print that and exit";

/// The most bytes that are read from a secret's file, in case the path names a large file or a
/// device.
const SECRET_FILE_LEN_MAX: u64 = 4096;

/// Why a process cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log file cannot be written.
    #[error("cannot write the log file {0}: {1}; choose another with --log-file")]
    LogFile(PathBuf, #[source] io::Error),
    /// The file with the secret cannot be read.
    #[error("cannot read the secret in {0}: {1}")]
    SecretFile(PathBuf, #[source] io::Error),
    /// The file holds no valid secret.
    #[error(
        "{0} holds no secret: {1} bytes were read of its first line, which must have 1 to 256 bytes"
    )]
    NoSecret(PathBuf, usize),
    /// The named operation failed.
    #[error("cannot {0}: {1}")]
    System(&'static str, #[source] io::Error),
}

/// Parses the command line `argv`, which includes the program's name, and runs the program. Prints its error, if it has one.
///
/// Flags also come from environment variables, such as `RINGCASK_ECS_PORT` for `ecs` and
/// `RINGCASK_SERVER_PORT` for `kvserver`.
pub fn main<A: CommandFactory, E: Display>(
    argv: impl IntoIterator<Item = OsString>,
    parse: impl FnOnce(Vec<OsString>) -> Result<A, clap::Error>,
    run: impl FnOnce(&A) -> Result<(), E>,
) -> ExitCode {
    let (mut argv, program): (Vec<_>, _) = (argv.into_iter().collect(), A::command());
    if let Some(done) = generate(&argv, A::command) {
        return done;
    }
    let is_check = argv.get(1).is_some_and(|word| word == CHECK_FLAGS);
    if is_check {
        argv.remove(1);
    }
    keep_new_files_private();
    let name = program.get_name();
    // Ignore a failure to print: the exit code still shows the outcome.
    let say = |text: &dyn Display| writeln!(io::stderr(), "{name}: {text}").unwrap_or_default();
    let prefix = format!("RINGCASK_{}_", name.trim_start_matches("kv").to_ascii_uppercase());
    let expanded = variables::expand(&program, &prefix, std::env::vars_os(), argv);
    let Ok(expanded) = expanded.inspect_err(|why| say(why)) else { return WRONG_USAGE.into() };
    for variable in &expanded.unknown {
        say(&format!("warning: {variable} is ignored, because there is no such flag"));
    }
    match parse(expanded.argv).map(|args| if is_check { Ok(()) } else { run(&args) }) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => {
            say(&error);
            ExitCode::FAILURE
        }
        Err(usage) if is_check && !usage.use_stderr() => {
            say(&NEVER_SERVES);
            WRONG_USAGE.into()
        }
        Err(usage) => {
            usage.print().unwrap_or_default();
            if usage.use_stderr() && !expanded.used.is_empty() {
                say(&format!("flags also came from {}", expanded.used.join(", ")));
            }
            if usage.use_stderr() { WRONG_USAGE.into() } else { ExitCode::SUCCESS }
        }
    }
}

/// Sets the umask so that only the owner can access the files and folders that the process creates
/// from now on. Most of them contain keys and values, and their parent folder may be open to all
/// users.
pub fn keep_new_files_private() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Starts the log and installs the signal handlers.
///
/// # Errors
/// `LogFile`, `System`.
pub fn set_up(level: LevelFilter, log_path: Option<&Path>) -> Result<Signals, Error> {
    let failed = |cause| Error::LogFile(log_path.map(Path::to_owned).unwrap_or_default(), cause);
    let log_file = start_log(level, log_path).map_err(failed)?;
    Signals::take(log_file).map_err(|cause| Error::System("handle signals", cause))
}

/// Returns the secret that `parse` finds in the first line of a file.
///
/// # Errors
/// `SecretFile`, `NoSecret`.
pub fn read_secret<S>(path: &Path, parse: impl FnOnce(&[u8]) -> Option<S>) -> Result<S, Error> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(SECRET_FILE_LEN_MAX).read_to_end(&mut bytes));
    read.map_err(|cause| Error::SecretFile(path.to_owned(), cause))?;
    let line = bytes.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    parse(line).ok_or_else(|| Error::NoSecret(path.to_owned(), line.len()))
}

/// Prints the line `listening …` on standard output, and tells systemd that the process is ready.
///
/// # Errors
/// `System`.
pub fn announce(address: SocketAddr) -> Result<(), Error> {
    let printed = writeln!(io::stdout(), "listening {address}").and_then(|()| io::stdout().flush());
    printed.map_err(|cause| Error::System("write to standard output", cause))?;
    report_ready().map_err(|cause| Error::System("tell systemd that it is ready", cause))
}
