//! The processes that the ECS started. Each has a numbered folder, in which the next ECS finds it again.
//!
//! ```text
//! <dir>/spawned/<n>/pid    line 1: the process id; line 2: when that process started, and in which boot (Linux)
//! <dir>/spawned/<n>/out    its standard output, where its server writes `listening <ip:port>`
//! <dir>/spawned/<n>/server the id of its server, once that has registered
//! <dir>/spawned/<n>/log    its standard error, from all its starts
//! ```
//!
//! The process may use the rest of its folder, whose path replaces `{dir}` in the command. Each
//! process leads its own process group, so that Ctrl-C at the ECS's terminal does not reach it.
//! Signals go to the whole group, because the process may be a shell that runs the server.
//!
//! Process ids are reused. So a process matches the file `pid` only if it started at the recorded
//! time, in the same boot. No other process is ever signalled. Without `/proc`, the processes of an
//! earlier ECS are not found, and the operator must stop them.
//!
//! If the ECS is killed after it started a process and before it wrote `pid`, the server registers and is used like
//! any other, but the ECS never ends it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::Read as _;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use cluster::ServerId;
use cluster::coordinator::spawn::{ProcessEvent, SPAWN_COUNT_MAX};
use rustix::process::{Pid, Signal, kill_process_group};

use super::template::Template;

/// How many bytes of a process's output are read. The line `listening` comes first.
const OUTPUT_LEN_MAX: u64 = 4096;

/// The processes by number.
#[derive(Debug)]
pub(super) struct Processes {
    dir: PathBuf,
    template: Template,
    ecs: SocketAddr,
    running: BTreeMap<u16, Running>,
}

#[derive(Debug)]
struct Running {
    pid: u32,
    /// `None` if an earlier ECS started the process.
    child: Option<Child>,
    /// The start time and boot id, which distinguish the process from others with the same pid.
    birth: String,
    has_said: bool,
}

impl Processes {
    /// Returns an empty list of processes, whose folders will be below `dir`.
    pub(super) fn new(dir: PathBuf, template: Template, ecs: SocketAddr) -> Self {
        Self { dir, template, ecs, running: BTreeMap::new() }
    }

    /// Finds the processes of an earlier ECS that still run.
    pub(super) fn find(&mut self) -> Vec<ProcessEvent> {
        let mut found = Vec::new();
        for number in 1..=SPAWN_COUNT_MAX {
            let server = fs::read_to_string(self.path(number, "server"));
            let server = server.ok().and_then(|text| u128::from_str_radix(text.trim(), 16).ok());
            found.extend(server.map(|id| ProcessEvent::Known { number, server: ServerId(id) }));
            let Ok(text) = fs::read_to_string(self.path(number, "pid")) else { continue };
            let mut lines = text.lines();
            let pid = lines.next().and_then(|line| line.parse::<u32>().ok());
            let birth = lines.next().unwrap_or_default().to_owned();
            let Some(pid) = pid.filter(|pid| birth_of(*pid).is_some_and(|b| b == birth)) else {
                continue;
            };
            log::info!("process {number} is still running, pid {pid}");
            self.running.insert(number, Running { pid, child: None, birth, has_said: false });
            found.push(ProcessEvent::Found { number, pid });
        }
        found
    }

    /// Starts a process and returns its id.
    ///
    /// # Errors
    /// Returns a human-readable reason.
    pub(super) fn start(&mut self, number: u16) -> Result<u32, String> {
        let dir = self.dir.join(number.to_string());
        let shown = dir.display();
        fs::create_dir_all(&dir).map_err(|error| format!("cannot make folder {shown}: {error}"))?;
        let dir =
            fs::canonicalize(&dir).map_err(|error| format!("cannot find {shown}: {error}"))?;
        let dir = dir.to_str().ok_or_else(|| format!("the name of {shown} is not text"))?;
        let file = |name: &str, is_kept: bool| {
            let mut options = OpenOptions::new();
            options.create(true).append(is_kept).write(true).truncate(!is_kept);
            let path = self.path(number, name);
            options.open(&path).map_err(|error| format!("cannot write {}: {error}", path.display()))
        };
        let mut command = self.template.command(number, self.ecs, dir);
        command.stdin(Stdio::null()).stdout(file("out", false)?).stderr(file("log", true)?);
        let child = command.process_group(0).spawn();
        let program = self.template.program();
        let child = child.map_err(|error| format!("cannot start `{program}`: {error}"))?;
        let pid = child.id();
        let birth = birth_of(pid).unwrap_or_default();
        log::info!(
            "process {number} started, pid {pid}, log {}",
            self.path(number, "log").display()
        );
        if let Err(error) = fs::write(self.path(number, "pid"), format!("{pid}\n{birth}\n")) {
            log::warn!("the next ECS will not find process {number}: {error}");
        }
        self.running.insert(number, Running { pid, child: Some(child), birth, has_said: false });
        Ok(pid)
    }

    /// Stores the id of the server that process `number` runs.
    pub(super) fn remember(&self, number: u16, server: ServerId) {
        if let Err(error) = fs::write(self.path(number, "server"), format!("{server}\n")) {
            log::warn!("the next ECS will not know which server process {number} is: {error}");
        }
    }

    /// Checks the processes, and returns what has changed.
    pub(super) fn check(&mut self) -> Vec<ProcessEvent> {
        let mut events = Vec::new();
        for (number, process) in &mut self.running {
            let number = *number;
            if let Some(how) = process.ended() {
                log::info!("process {number} ended: {how}");
                events.push(ProcessEvent::Ended { number, how });
            } else if !process.has_said
                && let Some(address) =
                    printed_address(&self.dir.join(number.to_string()).join("out"))
            {
                process.has_said = true;
                events.push(ProcessEvent::Listening { number, address });
            }
        }
        for one in &events {
            if let ProcessEvent::Ended { number, .. } = one {
                self.running.remove(number);
                // A failed removal is harmless: the process has ended, so the file matches no
                // process.
                fs::remove_file(self.path(*number, "pid")).unwrap_or_default();
            }
        }
        events
    }

    /// Tells a process to end.
    pub(super) fn end(&self, number: u16) {
        self.signal(number, Signal::TERM, "told to end");
    }

    /// Kills a process.
    pub(super) fn kill(&self, number: u16) {
        self.signal(number, Signal::KILL, "killed, since it did not end");
    }

    fn signal(&self, number: u16, signal: Signal, how: &str) {
        let Some(process) = self.running.get(&number) else { return };
        // Signal only a child that is not reaped yet, or a process whose start time still matches,
        // so that the pid cannot belong to another process.
        let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw);
        let is_same_process =
            process.child.is_some() || birth_of(process.pid).as_ref() == Some(&process.birth);
        let Some(pid) = pid.filter(|_| is_same_process) else { return };
        match kill_process_group(pid, signal) {
            Ok(()) => log::info!("process {number}, pid {}, {how}", process.pid),
            Err(error) => log::warn!("process {number}, pid {}, not {how}: {error}", process.pid),
        }
    }

    fn path(&self, number: u16, name: &str) -> PathBuf {
        self.dir.join(number.to_string()).join(name)
    }
}

impl Running {
    /// Returns a description of how the process ended, or `None` if it still runs.
    fn ended(&mut self) -> Option<String> {
        match &mut self.child {
            Some(child) => match child.try_wait() {
                Ok(None) => None,
                Ok(Some(status)) => Some(status.to_string()),
                Err(error) => Some(format!("it cannot be waited for: {error}")),
            },
            None => {
                let is_there = birth_of(self.pid).as_ref() == Some(&self.birth);
                (!is_there).then(|| "it is gone".to_owned())
            }
        }
    }
}

/// Returns the address that a process printed.
fn printed_address(out: &std::path::Path) -> Option<String> {
    let mut text = String::new();
    File::open(out).ok()?.take(OUTPUT_LEN_MAX).read_to_string(&mut text).ok()?;
    let whole = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    whole.filter_map(|line| line.strip_prefix("listening ")).next().map(|a| a.trim().to_owned())
}

/// Returns the start time and boot id of the process `pid`. Together they distinguish the process
/// from all others with the same id. Returns `None` if there is no such process, or if it has ended
/// and was not reaped.
fn birth_of(pid: u32) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    // The process's name, in parentheses, may contain any character, so split at the last
    // parenthesis. The first word after the name is the state, and the 20th is the start time.
    let (_, rest) = stat.rsplit_once(") ")?;
    let mut words = rest.split(' ');
    let state = words.next()?;
    let began = words.nth(18)?;
    (!matches!(state, "Z" | "X")).then(|| format!("{began} {}", boot.trim()))
}
