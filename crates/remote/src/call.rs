//! Runs `rclone` once, as a child process. A thread watches the process, so an interrupt also ends
//! a blocked read or write.

use std::io::{self, BufRead as _, BufReader};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use client::Interrupt;
use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use rustix::process::{Pid, Signal, kill_process};

/// How often the watcher checks for an interrupt.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The time in which `rclone` may cancel an upload after SIGTERM, before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The exit codes of `rclone` for a folder and for a file that does not exist.
const NOT_FOUND_CODES: [i32; 2] = [3, 4];

/// The maximum number of characters shown of an error from `rclone`.
const SHOWN_CHAR_COUNT_MAX: usize = 500;

/// A running `rclone`. Dropping this ends the process before closing its input, because `rclone`
/// would treat a closed input as the end of a complete file.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) input: Option<ChildStdin>,
    pub(crate) output: ChildStdout,
    given_up: Interrupt,
    watcher: Option<JoinHandle<io::Result<()>>>,
}

impl Call {
    pub(crate) fn start(command: &mut Command, interrupt: &Interrupt) -> io::Result<Self> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| {
            io::Error::other(format!("a remote needs the program rclone in PATH: {error}"))
        })?;
        let input = child.stdin.take();
        let output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let log = child.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let (sender, cause) = bounded(1);
        thread::Builder::new().spawn(move || drop(sender.send(cause_in(log))))?;
        let given_up = Interrupt::default();
        let interrupts = [interrupt.clone(), given_up.clone()];
        let watcher = thread::Builder::new().spawn(move || watch(child, &cause, &interrupts))?;
        Ok(Self { input, output, given_up, watcher: Some(watcher) })
    }

    /// Closes the input, and waits for the process to exit. Only the first call returns an error.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.input = None;
        self.join()
    }

    fn join(&mut self) -> io::Result<()> {
        let Some(watcher) = self.watcher.take() else { return Ok(()) };
        watcher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.given_up.raise();
        drop(self.join());
    }
}

/// Waits for the process to exit, or ends it on an interrupt. `cause` receives the last error
/// message when the process closes its log.
fn watch(mut child: Child, cause: &Receiver<String>, interrupts: &[Interrupt]) -> io::Result<()> {
    let cause = loop {
        match cause.recv_timeout(CHECK_INTERVAL) {
            Err(RecvTimeoutError::Timeout) if interrupts.iter().any(Interrupt::is_raised) => {
                if kill_process(Pid::from_child(&child), Signal::TERM).is_ok() {
                    drop(cause.recv_timeout(STOP_TIMEOUT));
                }
                child.kill()?;
                child.wait()?;
                return Err(io::Error::other("interrupted"));
            }
            Err(RecvTimeoutError::Timeout) => {}
            cause => break cause.unwrap_or_default(),
        }
    };
    let status = child.wait()?;
    if status.success() {
        return Ok(());
    }
    let is_missing = status.code().is_some_and(|code| NOT_FOUND_CODES.contains(&code));
    let kind = if is_missing { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    let cause = if cause.is_empty() { status.to_string() } else { cause };
    Err(io::Error::new(kind, format!("rclone: {cause}")))
}

/// Reads a log to its end, and returns the first line of its last message, without the timestamp.
fn cause_in(log: ChildStderr) -> String {
    let mut cause = String::new();
    for line in BufReader::new(log).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        if line.is_empty() || line.starts_with(char::is_whitespace) {
            continue;
        }
        let text = line.trim_start_matches(|it: char| it.is_ascii_digit() || "/: ".contains(it));
        let shown = text.trim_start_matches("NOTICE: ").chars().filter(|it| !it.is_control());
        cause = shown.take(SHOWN_CHAR_COUNT_MAX).collect();
    }
    cause
}
