//! Runs a `kvserver` or an `ecs` in its own folder.
//!
//! `Server::start` returns when the server has printed `listening <ip:port>`, or else panics and
//! shows the server's output. The system chooses a new port at every start, unless `Launch::at`
//! fixes it. So a test calls `Server::address` again after a restart. The server's standard error
//! is kept in a file across restarts, and is shown when the test fails.

use super::binaries::{binary, scratch};
use super::line::Line;
use super::tool::Group;
use super::wait::{eventually, eventually_some};
use rustix::process::{Pid, Signal};
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use tempfile::TempDir;

/// How many characters from the end of a server's log are shown when a test fails.
const SHOWN_COUNT: usize = 16 * 1024;

/// The options with which a server is started.
#[derive(Clone, Debug)]
pub struct Launch {
    program: &'static str,
    /// The folder of another version's binaries.
    version: Option<PathBuf>,
    at: SocketAddr,
    flags: Vec<String>,
    wrapper: Vec<OsString>,
    dir: Option<PathBuf>,
}

impl Launch {
    /// Returns the options of a server with `flags`, in addition to those for its address, port and
    /// folder.
    pub fn new(flags: &[&str]) -> Self {
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        let at = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self { program: "kvserver", version: None, at, flags, wrapper: Vec::new(), dir: None }
    }

    /// Takes the program from `binaries`, a folder with another version's programs.
    pub fn of_version(mut self, binaries: &Path) -> Self {
        self.version = Some(binaries.to_path_buf());
        self
    }

    /// Takes the program of the same version as `other`.
    pub(super) fn of_same_version(self, other: &Server) -> Self {
        Self { version: other.launch.version.clone(), ..self }
    }

    /// Starts `program` instead of `kvserver`. It must take the same flags for address, port and
    /// folder.
    pub fn of(mut self, program: &'static str) -> Self {
        self.program = program;
        self
    }

    /// Adds `flags`.
    pub fn with_flags(mut self, flags: impl IntoIterator<Item = String>) -> Self {
        self.flags.extend(flags);
        self
    }

    /// Returns the flags other than those for address, port and folder.
    pub fn flags(&self) -> &[String] {
        &self.flags
    }

    /// Makes the server listen at `address`.
    pub fn at(mut self, address: SocketAddr) -> Self {
        self.at = address;
        self
    }

    /// Starts the server through `wrapper`, a command that takes the server's command line as its
    /// last arguments and executes it in place.
    pub fn wrapped_by(mut self, wrapper: &[&str]) -> Self {
        self.wrapper = wrapper.iter().map(OsString::from).collect();
        self
    }

    /// Stores the data in `dir`, instead of a temporary folder that is deleted with the server.
    pub fn on(mut self, dir: &Path) -> Self {
        self.dir = Some(dir.to_path_buf());
        self
    }

    /// Starts the server and waits until it listens.
    pub fn start(self) -> Server {
        let home =
            TempDir::new_in(scratch()).expect("a folder can be made below the target folder");
        let dir = self.dir.clone().unwrap_or_else(|| home.path().join("data"));
        let mut server = Server { launch: self, home, dir, running: None };
        server.start_again();
        server
    }

    /// Starts a server that is not expected to listen.
    pub fn start_refused(self) -> Refused {
        let home =
            TempDir::new_in(scratch()).expect("a folder can be made below the target folder");
        let dir = self.dir.clone().unwrap_or_else(|| home.path().join("data"));
        let server = Server { launch: self, home, dir, running: None };
        let group = Group::spawn(&mut server.redirected());
        Refused { group, server }
    }

    fn command(&self, dir: &Path) -> Command {
        let mut words = self.wrapper.clone();
        let program = match &self.version {
            Some(binaries) => binaries.join(self.program),
            None => binary(self.program).to_path_buf(),
        };
        words.push(program.into());
        let (ip, port) = (self.at.ip().to_string(), self.at.port().to_string());
        words.extend(["--address", &ip, "--port", &port, "--dir"].map(OsString::from));
        words.push(dir.into());
        words.extend(self.flags.iter().map(OsString::from));
        let mut command = Command::new(words.remove(0));
        command.args(words);
        command
    }
}

/// A server that is listening, or that has been stopped and can be restarted on the same folder.
#[derive(Debug)]
pub struct Server {
    launch: Launch,
    home: TempDir,
    dir: PathBuf,
    running: Option<(Group, SocketAddr)>,
}

/// A server that was started with the expectation that it will not serve.
#[derive(Debug)]
pub struct Refused {
    group: Group,
    server: Server,
}

impl Refused {
    /// Sends SIGTERM, and returns the exit status.
    pub fn terminate(&mut self) -> ExitStatus {
        self.group.signal(Signal::TERM);
        self.ended()
    }

    /// Waits until the process exits.
    pub fn ended(&mut self) -> ExitStatus {
        eventually_some("it ends", || self.group.ended())
    }

    /// Returns everything that the process has written to standard error.
    pub fn log(&self) -> String {
        self.server.log()
    }
}

impl Server {
    /// Starts a server with these additional flags, and waits until it listens.
    pub fn start(flags: &[&str]) -> Self {
        Launch::new(flags).start()
    }

    /// Restarts a stopped server on the same folder, and waits until it listens.
    pub fn start_again(&mut self) {
        assert!(self.running.is_none(), "stop it first");
        let mut group = Group::spawn(&mut self.redirected());
        let listening = eventually_some("the server listens", || {
            listening(&self.stdout()).map(Ok).or_else(|| group.ended().map(Err))
        });
        match listening {
            Ok(address) => self.running = Some((group, address)),
            Err(status) => panic!("the server ended before it listened: {status}"),
        }
    }

    /// Restarts a stopped server on the same folder, with the other options of `launch`.
    pub fn start_again_as(&mut self, launch: Launch) {
        self.launch = launch;
        self.start_again();
    }

    /// Restarts a stopped server with the current version of the program. Its folder and options
    /// stay the same.
    pub fn upgrade(&mut self) {
        self.launch.version = None;
        self.start_again();
    }

    /// Returns the address at which the server listens.
    pub fn address(&self) -> SocketAddr {
        self.running.as_ref().expect("the server runs").1
    }

    /// Returns the address that was set with [`Launch::at`], even while the server is not running.
    pub fn given_address(&self) -> SocketAddr {
        self.launch.at
    }

    /// Opens a connection in the line protocol.
    pub fn connect(&self) -> Line {
        Line::connect(self.address())
    }

    /// Sends one request on a new connection, and returns the reply.
    pub fn ask(&self, request: &str) -> String {
        self.connect().ask(request)
    }

    /// Returns whether the server was started, and has been neither killed nor waited for since.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Returns whether the server is paused, as by [`pause`](Self::pause).
    pub fn is_paused(&self) -> bool {
        is_stopped(Path::new(&format!("/proc/{}", self.pid().as_raw_pid())))
    }

    /// Returns the server's data folder.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the server's process id.
    pub fn pid(&self) -> Pid {
        self.group().pid()
    }

    /// Returns everything that the server has written to standard error, in all its runs.
    pub fn log(&self) -> String {
        let bytes = fs::read(self.path("stderr")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Kills the server with SIGKILL.
    pub fn kill(&mut self) {
        let (mut group, _) = self.running.take().expect("the server runs");
        group.kill();
    }

    /// Sends SIGTERM, and returns the exit status.
    pub fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ended()
    }

    /// Waits until the server exits.
    pub fn ended(&mut self) -> ExitStatus {
        let (mut group, _) = self.running.take().expect("the server runs");
        eventually_some("the server ends", || group.ended())
    }

    /// Makes every thread of the server hang when it enters the system call `call`, until the
    /// returned value is dropped. Needs `strace`.
    pub fn hang(&self, call: &str) -> Group {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-o", "/dev/null", "-e", &format!("trace={call}")]);
        // The delay is in microseconds, and is longer than any test.
        strace.arg(format!("--inject={call}:delay_enter=600000000"));
        strace.args(["-p", &self.pid().as_raw_pid().to_string()]);
        let group = Group::spawn(&mut strace);
        self.wait_for_threads("every thread is watched", is_traced);
        group
    }

    /// Pauses the server, and returns when all its threads have stopped. The signal `CONT` resumes
    /// it.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        self.wait_for_threads("every thread is stopped", is_stopped);
    }

    fn wait_for_threads(&self, what: &str, is_so: impl Fn(&Path) -> bool) {
        let threads = PathBuf::from(format!("/proc/{}/task", self.pid().as_raw_pid()));
        eventually(what, || {
            let mut threads = fs::read_dir(&threads).expect("the server runs");
            threads.all(|thread| is_so(&thread.expect("a folder can be read").path()))
        });
    }

    /// Sends a signal to the server.
    pub fn signal(&self, signal: Signal) {
        self.group().signal(signal);
    }

    fn group(&self) -> &Group {
        &self.running.as_ref().expect("the server runs").0
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn stdout(&self) -> String {
        fs::read_to_string(self.path("stdout")).unwrap_or_default()
    }

    /// Returns the command that starts the server, with its output redirected to files.
    fn redirected(&self) -> Command {
        let stdout = File::create(self.path("stdout")).expect("a file can be made");
        let log = OpenOptions::new().append(true).create(true).open(self.path("stderr"));
        let mut command = self.launch.command(&self.dir);
        command.stdin(std::process::Stdio::null()).stdout(stdout);
        command.stderr(log.expect("a file can be made"));
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.running = None;
        if thread::panicking() {
            let log = self.log();
            let shown = log.char_indices().rev().nth(SHOWN_COUNT).map_or(0, |(at, _)| at);
            let program = self.launch.program;
            eprintln!("what the {program} in {} said:\n{}", self.dir.display(), &log[shown..]);
        }
    }
}

/// Returns whether the thread at `path` below `/proc` is stopped or gone.
fn is_stopped(path: &Path) -> bool {
    let stat = fs::read_to_string(path.join("stat")).unwrap_or_default();
    stat.rsplit(") ").next().is_none_or(|fields| fields.is_empty() || fields.starts_with('T'))
}

/// Returns whether the thread at `path` below `/proc` is being traced or is gone.
fn is_traced(path: &Path) -> bool {
    let status = fs::read_to_string(path.join("status")).unwrap_or_default();
    !status.contains("TracerPid:\t0\n")
}

/// Returns the address that a server's output announces, once that line is complete.
fn listening(stdout: &str) -> Option<SocketAddr> {
    let line = stdout.strip_prefix("listening ")?.strip_suffix('\n')?;
    Some(line.parse().unwrap_or_else(|e| panic!("`{line}` is no address: {e}")))
}
