//! Tests that consumers can drain a backlog that has filled the disk, and that producers are then
//! accepted again (R65).
//!
//! Once producers are refused, the test fills every free byte with another file. So the disks stay
//! full for half of the backlog, and the servers can only use the part of their reserve that they
//! already hold.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, slice};

use harness::disk::Mount;
use harness::resp::Resp;
use harness::tool::{Group, run};
use harness::{Launch, Server, Setup, eventually, folder, has_command, is_root, skip};

use crate::redis::clients::install_clients;
use crate::redis::eviction::SmallCluster;

/// Half of this disk is the reserve. Data files keep their default maximum size, which is far
/// larger than the disk.
const DISK_LEN: usize = 16 << 20;
const ELEMENT_LEN: usize = 32 << 10;

/// A set of servers, the first of which are on the small `disks`.
struct Site<'a> {
    servers: &'a [Server],
    disks: &'a [Mount],
}

fn launch_on(disk: &Mount) -> Launch {
    Launch::new(&["--reserve-bytes", "8MiB"]).on(&disk.path().join("data"))
}

fn standalone(check: impl Fn(&Site<'_>)) {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disk = Mount::memory(DISK_LEN);
    check(&Site { servers: &[launch_on(&disk).start()], disks: slice::from_ref(&disk) });
}

fn on_three_servers(small_count: usize, check: impl Fn(&Site<'_>)) {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disks: Vec<_> = (0..small_count).map(|_| Mount::memory(DISK_LEN)).collect();
    let mut setup = Setup::of(3);
    for (index, disk) in disks.iter().enumerate() {
        setup = setup.with_launch(index, launch_on(disk));
    }
    let cluster = setup.start();
    check(&Site { servers: &cluster.servers, disks: &disks });
}

impl Site<'_> {
    fn address(&self) -> SocketAddr {
        self.servers.last().unwrap().address()
    }

    /// Fills the disks completely, and waits until the primaries of all slots have noticed.
    fn fill(&self) {
        for disk in self.disks {
            disk.fill();
        }
        let mut connection = Resp::connect(self.address());
        eventually("all slots refuse to grow", || {
            (0..50).all(|key| connection.words(&format!("APPEND probe{key} v")).starts_with("-OOM"))
        });
    }

    fn await_space(&self) {
        let mut connection = Resp::connect(self.address());
        eventually("producers are let in", || connection.number("LPUSH later job").is_some());
    }
}

fn element(number: usize) -> String {
    format!("{number:-<ELEMENT_LEN$}")
}

fn check_which_requests_are_taken(connection: &mut Resp) {
    // For this kind of write, a primary only notices a full replica at its next tick.
    eventually("a value is overwritten", || connection.last_of("SET lock other") == "+OK");
    for (requests, expected) in [
        ("EXPIRE lock 1000", ":1"),
        ("SET lock longer", "-OOM"),
        ("SET new v PX 1000", "-OOM"),
        ("INCR count", ":2"),
        ("HSET hash a 3", ":0"),
        ("HSET hash c 3", "-OOM"),
        ("HDEL hash b", ":1"),
        ("XREADGROUP GROUP group worker STREAMS stream >", "stream 1-1 f v"),
        ("XACK stream group 1-1", ":1"),
        ("MULTI,ZPOPMIN due,RPOPLPUSH list taken,EXEC", "a 1 d"),
        ("MULTI,ZPOPMIN due,LPUSH new job,EXEC", "-OOM"),
        ("LTRIM list 0 1", "+OK"),
    ] {
        let reply = connection.last_of(requests);
        assert!(reply.starts_with(expected), "{requests}: {reply}");
    }
    // The second write would be accepted on its own, but it follows a refused one. As in a full
    // Redis, only the delete is accepted (R183).
    let pipeline = ["SET {lock}data value", "SET lock newer", "HDEL hash none"];
    connection.send_together(&pipeline.map(str::to_owned));
    for expected in ["-OOM", "-OOM", ":0"] {
        let reply = connection.gist();
        assert!(reply.starts_with(expected), "{reply}");
    }
    assert_eq!(connection.last_of("GET lock"), "other");
    for (first_writes, expected) in [
        ("redis.call('lpop', 'list')", ":1"),
        ("redis.call('set', 'check', 1, 'px', 9000) redis.call('lpop', 'list')", ":2"),
        ("redis.call('set', 'check', 1, 'px', 9000)", "-OOM"),
        ("redis.call('incr', 'count') redis.call('zpopmin', 'due')", "-OOM"),
    ] {
        let script = format!("{first_writes} return redis.call('rpush', 'log', ARGV[1])");
        let reply = connection.ask(&["EVAL", &script, "0", &"entry".repeat(20)]);
        assert!(reply.starts_with(expected.as_bytes()), "{script}: {}", reply.escape_ascii());
    }
    assert_eq!(connection.number("ZCARD due"), Some(1), "a refused request has no effect");
}

fn work_off_by_commands(site: &Site<'_>) {
    let mut connection = Resp::connect(site.address());
    connection.last_of("SET lock token,SET count 1,HSET hash a 1 b 2,ZADD due 1 a 2 b");
    connection.last_of("RPUSH list a b c d,XADD stream 1-1 f v,XGROUP CREATE stream group 0");
    let mut count = 0;
    while connection.number(&format!("LPUSH queue {}", element(count))).is_some() {
        count += 1;
    }
    assert!(count * ELEMENT_LEN > DISK_LEN / 4, "{count} elements");
    site.fill();
    check_which_requests_are_taken(&mut connection);

    // These requests write several times the quota for draining, and free nothing.
    assert_eq!(connection.last_of("RPOPLPUSH queue turning"), element(0));
    for _ in 0..20 {
        // These pipelines are short, because each position in a pipeline keeps a reply record
        // within that quota (R47).
        connection.send_together(&vec!["RPOPLPUSH turning turning".to_owned(); 8]);
        for _ in 0..8 {
            assert_eq!(connection.gist(), element(0));
        }
    }
    for number in 1..count {
        let requests = match number % 4 {
            0 => "BLMOVE queue active RIGHT LEFT 1,LPOP active",
            _ => "RPOP queue",
        };
        assert_eq!(connection.last_of(requests), element(number));
    }
    assert_eq!(connection.number("EXISTS queue active"), Some(0));
    site.await_space();
}

#[test]
fn a_backlog_that_has_filled_the_disk_can_be_drained_r65() {
    standalone(work_off_by_commands);
}

#[test]
fn a_backlog_that_has_filled_all_disks_of_a_cluster_can_be_drained_r65() {
    on_three_servers(3, work_off_by_commands);
}

#[test]
fn a_backlog_that_has_filled_one_disk_of_a_cluster_can_be_drained_r65() {
    on_three_servers(1, work_off_by_commands);
}

/// A program of `clients/full_disk`, and the lists in which its jobs wait or run.
struct Library {
    interpreter: &'static str,
    program: &'static str,
    lists: &'static str,
}

const SIDEKIQ: Library =
    Library { interpreter: "ruby", program: "sidekiq_backlog.rb", lists: "queue:default" };

impl Library {
    fn command(&self, action: &str, address: SocketAddr) -> Command {
        let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
        let clients = env::var_os("CLIENTS_DIR")
            .map_or_else(|| tests.join("../target/clients"), PathBuf::from);
        let mut command = Command::new(self.interpreter);
        command.arg(tests.join("clients/full_disk").join(self.program)).arg(action);
        command.env("NODE_PATH", clients.join("node/node_modules"));
        command.env("REDIS_URL", format!("redis://{address}")).env_remove("REDIS_PROVIDER");
        command
    }

    /// Enqueues jobs until one is refused, and returns how many were accepted.
    fn produce(&self, site: &Site<'_>) -> usize {
        run(&mut self.command("fill", site.address())).succeeded().stdout.trim().parse().unwrap()
    }

    fn work_off(&self, site: &Site<'_>) {
        let count = self.produce(site);
        assert!(count > 50, "{count} jobs");
        site.fill();
        assert_eq!(self.produce(site), 0);

        let home = folder();
        let log = home.path().join("runs");
        let mut worker = Group::spawn(self.command("work", site.address()).env("JOB_LOG", &log));
        for wanted in 1..=count {
            eventually("another job runs", || {
                assert_eq!(worker.ended(), None);
                let runs = fs::read_to_string(&log).unwrap_or_default();
                runs.lines().collect::<BTreeSet<_>>().len() >= wanted
            });
        }
        let mut connection = Resp::connect(site.address());
        let exists = format!("EXISTS {}", self.lists);
        eventually("the queue is empty", || connection.number(&exists) == Some(0));
        drop(worker);
        eventually("producers are let in", || self.produce(site) > 0);
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn real_workers_empty_a_queue_that_has_filled_the_disk_r65() {
    if !["python3", "npm", "sidekiq"].into_iter().all(has_command) {
        return skip("real applications need python3, npm and ruby-sidekiq");
    }
    if !install_clients() {
        return;
    }
    for library in [
        SIDEKIQ,
        Library {
            interpreter: "node",
            program: "bullmq_backlog.js",
            lists: "bull:jobs:wait bull:jobs:active bull:jobs:failed",
        },
    ] {
        standalone(|site| library.work_off(site));
        on_three_servers(3, |site| library.work_off(site));
    }
}

#[test]
#[ignore = "heavy: writes ten disks full"]
fn sidekiq_loses_no_job_beside_a_cache_of_ten_times_the_disk_r93() {
    const TURN_JOB_COUNT: usize = 500;
    if !is_root() || !has_command("sidekiq") {
        return skip("it needs root for small file systems, and ruby-sidekiq");
    }
    let mut site = SmallCluster::start();
    let address = site.cluster.servers[1].address();
    let home = folder();
    let log = home.path().join("runs");
    let mut worker = Group::spawn(SIDEKIQ.command("work", address).env("JOB_LOG", &log));
    site.overfill(|turn| {
        let numbers = [turn * TURN_JOB_COUNT, TURN_JOB_COUNT].map(|it| it.to_string());
        run(SIDEKIQ.command("add", address).args(numbers)).succeeded();
    });
    eventually("all jobs have run", || {
        assert_eq!(worker.ended(), None);
        let runs = fs::read_to_string(&log).unwrap_or_default();
        runs.lines().collect::<BTreeSet<_>>().len() == SmallCluster::TURN_COUNT * TURN_JOB_COUNT
    });
}
