//! Runs commands to completion, with a deadline.
//!
//! Output goes to files instead of pipes, so that a command cannot block on a full pipe while the
//! test waits for it to exit.

use super::Server;
use super::binaries::binary;
use super::keeper::{self, Item};
use super::wait::{DEADLINE, eventually_some};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::File;
use std::io::{Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};

/// The result of a command that has exited.
#[derive(Debug)]
pub struct Ended {
    /// The exit status.
    pub status: ExitStatus,
    /// The command's standard output.
    pub stdout: String,
    /// The command's standard error.
    pub stderr: String,
}

impl Ended {
    /// Returns the exit code.
    ///
    /// # Panics
    /// If a signal ended the command.
    pub fn code(&self) -> i32 {
        self.status.code().unwrap_or_else(|| panic!("ended by a signal: {self:?}"))
    }

    /// Asserts that the command succeeded, and returns `self`.
    ///
    /// # Panics
    /// If the command failed. The message shows its output.
    pub fn succeeded(self) -> Self {
        assert!(self.status.success(), "{}\n{}\n{}", self.status, self.stdout, self.stderr);
        self
    }
}

/// Runs `command` to completion, with an empty standard input.
pub fn run(command: &mut Command) -> Ended {
    run_fed(command, b"")
}

/// Runs `command` to completion, with `input` as its standard input.
///
/// # Panics
/// If the command cannot be run, or does not exit before the deadline.
pub fn run_fed(command: &mut Command, input: &[u8]) -> Ended {
    let file = || tempfile::tempfile().expect("a temporary file can be made");
    let (mut stdin, mut stdout, mut stderr) = (file(), file(), file());
    stdin.write_all(input).and_then(|()| stdin.rewind()).expect("a temporary file can be written");
    command.stdin(stdin).stdout(same(&stdout)).stderr(same(&stderr));
    let mut group = Group::spawn(command);
    let status = eventually_some(&format!("{command:?} ends"), || group.ended());
    Ended { status, stdout: text(&mut stdout), stderr: text(&mut stderr) }
}

fn same(file: &File) -> Stdio {
    file.try_clone().expect("a file can be opened twice").into()
}

fn text(file: &mut File) -> String {
    let mut bytes = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut bytes)).expect("output can be read");
    String::from_utf8_lossy(&bytes).into_owned()
}

/// A child that leads a process group. When this is dropped, the group is killed and the child is
/// reaped.
#[derive(Debug)]
pub struct Group {
    child: Child,
    ended: Option<ExitStatus>,
}

impl Group {
    /// Starts `command` in a process group of its own.
    pub fn spawn(command: &mut Command) -> Self {
        crate::processors::acquire();
        let spawned = command.process_group(0).spawn();
        let child = spawned.unwrap_or_else(|e| panic!("cannot run {command:?}: {e}"));
        keeper::keep(Item::Group(child.id()));
        Self { child, ended: None }
    }

    /// Returns the leader's exit status, if it has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        if self.ended.is_none() {
            self.ended = self.child.try_wait().expect("a child can be waited for");
        }
        self.ended
    }

    /// Returns the leader's process id, which is also the group's id.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Sends `signal` to the whole group. It is not an error if the group no longer exists.
    pub fn signal(&self, signal: Signal) {
        if self.ended.is_none() {
            kill_process_group(self.pid(), signal).unwrap_or_default();
        }
    }

    /// Kills the whole group, and reaps the leader.
    pub fn kill(&mut self) -> ExitStatus {
        self.signal(Signal::KILL);
        let status = self.child.wait().expect("a child can be waited for");
        self.ended = Some(status);
        status
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
        // Kill the group even if the leader has exited, because its children may still run.
        kill_process_group(self.pid(), Signal::KILL).unwrap_or_default();
        keeper::forget(Item::Group(self.child.id()));
    }
}

/// Runs `kvclient` with these arguments against a server.
pub fn kvclient(server: &Server, words: &[&str]) -> Ended {
    let mut command = Command::new(binary("kvclient"));
    run(command.args(["-s", &server.address().to_string()]).args(words))
}

/// Runs a `kvclient` command that must succeed. Its timeout is as long as any wait of a test.
pub fn kvclient_succeeds(server: &Server, words: &[&str]) -> Ended {
    kvclient(server, &[&["--timeout", &DEADLINE.as_secs().to_string()], words].concat()).succeeded()
}
