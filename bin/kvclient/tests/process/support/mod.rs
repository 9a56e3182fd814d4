//! Helpers for these tests: a fake server in a thread, a real server, the client as a process, and
//! a terminal.

pub(crate) mod ecs;
pub(crate) mod fake;
pub(crate) mod standalone;
pub(crate) mod terminal;

use std::io::Write as _;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// A timeout for any step of these tests. It is far longer than a step takes on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// Returns a command that runs the client without the user's home folder and colour settings. The
/// caller adds the arguments.
pub(crate) fn kvclient() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvclient"));
    command.env_remove("NO_COLOR").env_remove("XDG_STATE_HOME").env_remove("HOME");
    command
}

/// What a run of the client wrote, and how it ended.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl From<Output> for Ran {
    fn from(output: Output) -> Self {
        Self {
            code: output.status.code().expect("ended by a signal"),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }
}

/// Runs the client with `args` and nothing on its standard input.
pub(crate) fn run(args: &[&str]) -> Ran {
    kvclient().args(args).stdin(Stdio::null()).output().unwrap().into()
}

/// Runs the client with `args` and `input` on its standard input.
pub(crate) fn run_with_input(args: &[&str], input: &[u8]) -> Ran {
    let mut child = kvclient()
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            // Ignore a failed write: a client that exits before it has read everything is judged by
            // its output.
            drop(stdin.write_all(input));
        });
        child.wait_with_output().unwrap().into()
    })
}

/// Waits for a process to end and returns its exit code.
pub(crate) fn exit_code(child: &mut Child) -> i32 {
    let started_at = Instant::now();
    loop {
        if let Some(status) = child.try_wait().unwrap() {
            return status.code().expect("ended by a signal");
        }
        assert!(started_at.elapsed() < PATIENCE, "the client does not end");
        std::thread::yield_now();
    }
}
