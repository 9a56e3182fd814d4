//! Tests of migrating from a real Redis: `import --follow`, `--finish`, `compare`, and what an
//! import by `SCAN` reports.
//!
//! The sources are Redis 6.2, 7.0, 7.4 and 8, and Valkey 9.

mod bulks;
mod checks;
mod clocks;
mod documents;
mod event_safety;
mod events;
mod following;
mod hidden_keys;
mod indexes;
mod interruptions;
mod inventory;
mod libraries;
mod mutants;
mod odd_sources;
mod old_versions;
mod omissions;
mod redis_clusters;
mod relay;
mod safety;
mod scans;
mod slot_order;
mod source_load;

use harness::binaries::binary;
use harness::cluster::free_address;
use harness::resp::Resp;
use harness::tool::Group;
use harness::wait::DEADLINE;
use harness::{Ended, Server, eventually, eventually_some, folder, has_command, peer, run, skip};
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// A program that runs in the background, with all its output in one file.
pub(crate) struct Running {
    group: Group,
    home: TempDir,
}

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        let home = folder();
        let file = File::create(home.path().join("out")).unwrap();
        command.stdin(Stdio::null()).stdout(file.try_clone().unwrap()).stderr(file);
        Self { group: Group::spawn(command), home }
    }

    fn output(&self) -> String {
        fs::read_to_string(self.home.path().join("out")).unwrap()
    }

    /// Waits until it has printed `text`.
    pub(crate) fn says(mut self, text: &str) -> Self {
        eventually(text, || self.group.ended().is_some() || self.output().contains(text));
        assert!(self.output().contains(text), "{text}: {}", self.output());
        self
    }

    /// Waits until the lag in the program's latest report begins with `text`.
    fn wait_for_lag(&self, text: &str) {
        eventually(text, || {
            self.output().rsplit_once("lag: ").is_some_and(|(_, lag)| lag.starts_with(text))
        });
    }

    /// Sends SIGTERM, and waits until the program has exited successfully.
    pub(crate) fn stop(self) {
        self.group.signal(rustix::process::Signal::TERM);
        self.ends(0, "");
    }

    pub(crate) fn ends(mut self, code: i32, text: &str) {
        let status = eventually_some("the program ends", || self.group.ended());
        assert_eq!(status.code(), Some(code), "{}", self.output());
        self.says(text);
    }

    /// Waits until the program has exited with code 1 without catching up with a Redis, and returns
    /// its output.
    fn failure(mut self) -> String {
        let status = eventually_some("the program ends", || {
            assert!(!self.output().contains("caught up"), "{}", self.output());
            self.group.ended()
        });
        assert_eq!(status.code(), Some(1), "{}", self.output());
        self.output()
    }
}

/// A real Redis, with a connection.
pub(crate) struct Redis {
    pub(crate) address: SocketAddr,
    connection: Resp,
    _process: Running,
    home: TempDir,
}

impl Redis {
    /// Starts Debian's `redis-server`, or reports the test as skipped if it is not installed.
    pub(crate) fn start(flags: &str) -> Option<Self> {
        if !has_command("redis-server") {
            skip("the source is Debian's package redis-server");
            return None;
        }
        Some(Self::of("redis-server".as_ref(), flags, folder()))
    }

    pub(crate) fn of(program: &Path, flags: &str, home: TempDir) -> Self {
        Self::at(free_address(), program, flags, home)
    }

    fn at(address: SocketAddr, program: &Path, flags: &str, home: TempDir) -> Self {
        let mut command = Command::new(program);
        command.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
        command.args(["--save", "", "--repl-diskless-sync-delay", "0", "--hz", "50"]);
        command.args(flags.split_whitespace()).current_dir(&home);
        let process = Running::start(&mut command).says("Ready to accept");
        Self { address, connection: Resp::connect(address), _process: process, home }
    }

    /// Starts a replica of this Redis, and waits until it has the data.
    fn replica(&self, program: &Path) -> Self {
        let mut replica = Self::of(program, "", folder());
        replica.write(&format!("CONFIG SET replica-announce-ip {}", replica.address.ip()));
        replica.write(&format!("REPLICAOF {} {}", self.address.ip(), self.address.port()));
        eventually("the replica has the data", || {
            replica.connection.words("INFO replication").contains("master_link_status:up")
        });
        replica
    }

    /// Returns the folder in which this Redis saves its dump.
    pub(crate) fn folder(&self) -> &Path {
        self.home.path()
    }

    /// Executes a comma-separated list of requests.
    pub(crate) fn write(&mut self, requests: &str) {
        for request in requests.split(',') {
            let reply = self.connection.words(request.trim());
            assert!(!reply.starts_with('-'), "{request}: {reply}");
        }
    }

    /// Stores `count` keys that expire in a day.
    pub(crate) fn fill(&mut self, count: usize, value_len: usize) {
        let script = format!(
            "for n = 1, {count} do redis.call('SETEX', n, 86400, ('v'):rep({value_len})) end"
        );
        assert_eq!(self.connection.ask(&["EVAL", &script, "0"]), b"$-1\r\n");
    }

    /// Starts `kvclient` with `words`, followed by the address of this Redis.
    pub(crate) fn kvclient(&self, target: SocketAddr, words: &str) -> Running {
        Running::start(&mut kvclient(target, &format!("{words} redis://{}", self.address)))
    }

    pub(crate) fn follow(&self, target: SocketAddr) -> Running {
        self.kvclient(target, "import --follow").says("caught up")
    }

    /// Waits until a follower has acknowledged all writes of the connection.
    fn wait_for_follower(&mut self, follower: &mut Running) {
        eventually("the follower has all changes", || {
            assert!(follower.group.ended().is_none(), "{}", follower.output());
            self.connection.number("WAIT 1 10000") > Some(0)
        });
    }

    /// Finishes the migration, and checks that both sides have the same data.
    fn finish(&self, target: SocketAddr) {
        self.kvclient(target, "import --finish").ends(0, "finished");
        self.kvclient(target, "compare --ttl-tolerance 1ms").ends(0, ": 0 differences");
    }
}

fn kvclient(target: SocketAddr, words: &str) -> Command {
    let mut command = Command::new(binary("kvclient"));
    command.envs(mutants::PLANTED.get().map(|name| ("RINGCASK_MUTANT", name)));
    command.args(["-s", &target.to_string(), "--timeout", &DEADLINE.as_secs().to_string()]);
    command.args(words.split(' '));
    command
}

/// Returns the available programs among Redis 6.2, 7.0, 7.4 and 8, and Valkey.
fn versions() -> Vec<PathBuf> {
    if !has_command("redis-server") {
        skip("one source is Debian's package redis-server");
        return Vec::new();
    }
    let others = ["redis6", "redis74", "redis8", "valkey9"].into_iter().filter_map(peer);
    [PathBuf::from("redis-server")].into_iter().chain(others).collect()
}

fn standalone() -> Server {
    Server::start(&["--sync", "never"])
}

/// Sends a comma-separated list of requests, and returns the last reply.
fn ask(address: SocketAddr, requests: &str) -> String {
    Resp::connect(address).last_of(requests)
}

#[test]
fn every_command_of_the_migration_guide_works_as_written() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write("SET city Bern EX 86400, RPUSH jobs a b");
    let server = standalone();
    let back = free_address();
    let home = folder();
    let page = include_str!("../../../docs/guide/connect-and-migrate.md");
    let mut running = Vec::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("$ ")) {
        let typed = line
            .replace("127.0.0.1:6380", &back.to_string())
            .replace("127.0.0.1 --port 6380", &format!("{} --port {}", back.ip(), back.port()))
            .replace("redis://127.0.0.1:6379", &format!("redis://{}", redis.address));
        let (program, words) = typed.split_once(' ').unwrap();
        let mut command = Command::new(program);
        command.args(words.split(' '));
        if program == "kvclient" {
            command = kvclient(server.address(), words);
        }
        command.current_dir(&home);
        if program == "redis-server" {
            running.push(Running::start(&mut command).says("Ready to accept"));
        } else if words.ends_with("--follow") {
            running.push(Running::start(&mut command).says("caught up").says("lag: 0 bytes"));
            redis.write("RPUSH jobs c");
        } else {
            let Ended { stdout, .. } = run(&mut command).succeeded();
            assert!(!stdout.starts_with("ERR"), "{line}: {stdout}");
        }
    }
    assert_eq!(ask(back, "LRANGE jobs 0 -1"), "a b c");
}
