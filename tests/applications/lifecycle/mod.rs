//! Tests how applications are closed, swapped, rewound, restored, changed to another placement, and
//! given limited permissions (R156 to R162).

mod closed_site;
mod closing;
mod crowded;
mod fences;
mod free_space;
mod indexes;
mod permissions;
mod placements;
mod restores;
mod rewinds;
mod rules;
mod unused;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use harness::binaries::binary;
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Ended, Server, Setup, eventually, folder, run};
use serde_json::Value;
use tempfile::TempDir;

/// A cluster or a standalone server, and the folder in which an operator runs `kvclient`.
struct Site {
    cluster: Option<Cluster>,
    standalone: Option<Server>,
    folder: TempDir,
}

impl Site {
    /// Returns a site of three servers that have already been in use (see
    /// `Setup::start_with_past`).
    fn cluster() -> Self {
        Self::of(Setup::steady(3).with_servers(&["--sync=never"]).start_with_past())
    }

    fn of(cluster: Cluster) -> Self {
        Self { cluster: Some(cluster), standalone: None, folder: folder() }
    }

    fn standalone() -> Self {
        Self::standalone_with(&[])
    }

    fn standalone_with(flags: &[&str]) -> Self {
        let server = Server::start(&[&["--sync=never"], flags].concat());
        Self { cluster: None, standalone: Some(server), folder: folder() }
    }

    /// Returns the address of the server with this index. A standalone server is returned for any
    /// index.
    fn address(&self, index: usize) -> SocketAddr {
        let server = self.cluster.as_ref().map(|cluster| &cluster.servers[index]);
        server.or(self.standalone.as_ref()).unwrap().address()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(binary("kvclient"));
        command.args(["-s", &self.address(0).to_string()]);
        command.args(["--timeout", &DEADLINE.as_secs().to_string()]);
        command.args(words.split(' ')).current_dir(&self.folder);
        command
    }

    /// Runs a `kvclient` command that must succeed.
    #[track_caller]
    fn run(&self, words: &str) -> Ended {
        run(&mut self.command(words)).succeeded()
    }

    /// Runs a `kvclient` command that must exit with 1 and print `text` to standard error.
    #[track_caller]
    fn refuses(&self, words: &str, text: &str) {
        let ended = run(&mut self.command(words));
        assert!(ended.code() == 1 && ended.stderr.contains(text), "{words}: {ended:?}");
    }

    /// Runs `app …`, and returns the password that it prints.
    fn password_of(&self, words: &str) -> String {
        let json: Value =
            serde_json::from_str(&self.run(&format!("app {words} --json")).stdout).unwrap();
        json["password"].as_str().unwrap().to_owned()
    }

    fn add(&self, words: &str) -> String {
        self.password_of(&format!("add {words}"))
    }

    fn list(&self) -> Vec<Value> {
        serde_json::from_str(&self.run("app list --json").stdout).unwrap()
    }

    fn names(&self) -> Vec<String> {
        self.list().iter().map(|it| it["name"].as_str().unwrap().to_owned()).collect()
    }

    fn entry(&self, name: &str) -> Value {
        self.list().into_iter().find(|it| it["name"] == name).unwrap()
    }

    fn plain(&self) -> Resp {
        Resp::connect(self.address(0))
    }

    fn log_in(&self, password: &str) -> Resp {
        harness::applications::log_in(self.address(1), password)
    }

    /// Returns the stored databases that are pinned.
    fn pinned(&self) -> Vec<u8> {
        self.cluster.as_ref().unwrap().status().pinned.iter().map(|it| it.database).collect()
    }
}

/// Executes comma-separated requests, and asserts that each succeeds.
#[track_caller]
fn write(connection: &mut Resp, requests: &str) {
    for request in requests.split(',') {
        let reply = connection.words(request.trim());
        assert!(!reply.starts_with('-'), "{request}: {reply}");
    }
}

/// Stores `count` keys with values of `len` bytes.
#[track_caller]
fn fill(connection: &mut Resp, count: usize, len: usize) {
    let pairs: Vec<_> = (0..count).map(|it| format!("k{it} {}", "v".repeat(len))).collect();
    assert_eq!(connection.last_of(&format!("MSET {}", pairs.join(" "))), "+OK");
}

fn load_library(connection: &mut Resp, owner: &str) {
    let source =
        format!("#!lua name=lib\nredis.register_function('who', function() return '{owner}' end)");
    assert_eq!(connection.ask(&["FUNCTION", "LOAD", "REPLACE", &source]), b"$3\r\nlib\r\n");
}

/// Runs `work` while a client at each server pushes ascending numbers to the list `log:SERVER`.
/// Returns how many numbers each client has pushed.
///
/// When its connection ends, a client reconnects and repeats the push that got no reply. So a push
/// that was executed without a reply shows up as a repeated number.
fn push_during(site: &Site, password: &str, work: impl FnOnce()) -> Vec<u64> {
    /// Stops the clients when it is dropped, even after a panic.
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, SeqCst);
        }
    }

    let is_over = &AtomicBool::new(false);
    let counts = [(); 3].map(|()| AtomicU64::new(0));
    let await_progress = || {
        let before = counts.each_ref().map(|count| count.load(SeqCst));
        eventually("all push", || counts.iter().zip(before).all(|(it, old)| it.load(SeqCst) > old));
    };
    thread::scope(|scope| {
        let _stop = Stop(is_over);
        for (index, count) in counts.iter().enumerate() {
            let address = site.address(index);
            scope.spawn(move || {
                let mut client = harness::applications::log_in(address, password);
                while !is_over.load(SeqCst) {
                    let push = [
                        "RPUSH".to_owned(),
                        format!("log:{index}"),
                        count.load(SeqCst).to_string(),
                    ];
                    match client.try_ask(&push) {
                        Ok(reply) if reply.starts_with(b":") => _ = count.fetch_add(1, SeqCst),
                        Ok(reply) if !reply.starts_with(b"-LOADING") => {
                            panic!("{}", reply.escape_ascii())
                        }
                        _ => client = harness::applications::log_in(address, password),
                    }
                    // Poll like a worker, which slows the pushes down and keeps the lists short. A
                    // failure can be ignored, because the next push fails too.
                    drop(client.try_ask(&["BLPOP", "none", "0.002"]));
                }
            });
        }
        await_progress();
        work();
        await_progress();
    });
    counts.iter().map(|count| count.load(SeqCst)).collect()
}

/// Returns the numbers in the list `log:INDEX`.
fn pushed(connection: &mut Resp, index: usize) -> Vec<u64> {
    let gist = connection.last_of(&format!("LRANGE log:{index} 0 -1"));
    gist.split_whitespace().map(|number| number.parse().unwrap()).collect()
}
