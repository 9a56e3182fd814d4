//! Tests real applications in pinned databases.
//!
//! BullMQ and Sidekiq run 100,000 jobs each, through a kill, a join and a rolling restart.

use super::{Application, draw, given_binaries, launch, wait_until, with_binaries};
use crate::operations::migrations::Running;
use harness::binaries::binary;
use harness::cluster::free_address;
use harness::resp::Resp;
use harness::tool::Group;
use harness::{Cluster, Setup};
use rustix::process::Signal;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Instant;

const BACKLOG_COUNT: usize = 100_000;
const PRODUCER_COUNT: usize = 4;

/// The cache's limit, and the length of its values.
const CACHE_LEN_MAX: usize = 2 << 20;
const CACHED_LEN: usize = 10_000;

/// A queue's worker, which is restarted if it exits, as under a supervisor.
struct Worker {
    program: Group,
    address: SocketAddr,
    queue: Application,
}

impl Worker {
    /// Fills a queue, and starts its worker.
    fn behind_backlog(name: &'static str, address: SocketAddr) -> Self {
        let queue = Application::new(name);
        thread::scope(|scope| {
            for first in 0..PRODUCER_COUNT {
                let queue = &queue;
                scope.spawn(move || {
                    let (producer, mut input) = queue.start_producer("send", address);
                    for job in (first..BACKLOG_COUNT).step_by(PRODUCER_COUNT) {
                        writeln!(input, "{job}").unwrap();
                    }
                    drop(input);
                    // Wait in steps, so that the usual timeout applies to each step and not to the
                    // whole backlog.
                    for percent in 1..100 {
                        let goal = BACKLOG_COUNT * percent / 100;
                        wait_until("jobs are sent", || {
                            queue.read("send.out").lines().count() > goal
                        });
                    }
                    queue.wait_for_success(producer);
                });
            }
        });
        Self { program: queue.start("work", &[address], Stdio::null()), address, queue }
    }

    fn run_count(&mut self) -> usize {
        if self.program.ended().is_some() {
            self.program = self.queue.start("work", &[self.address], Stdio::null());
        }
        self.queue.read("runs").lines().count()
    }

    /// Waits until `percent` percent of the jobs have run, and writes to the cache meanwhile.
    fn run_percent(&mut self, percent: usize) {
        let mut count = 0;
        while count < BACKLOG_COUNT * percent / 100 {
            let goal = BACKLOG_COUNT.min(count + BACKLOG_COUNT / 200);
            wait_until(&format!("{goal} jobs of {} run", self.queue.name), || {
                count = self.run_count();
                count >= goal
            });
            add_to_cache(self.address, count);
        }
    }
}

fn add_to_cache(address: SocketAddr, number: usize) {
    let client = &mut Resp::connect(address);
    client.last_of("SELECT 1");
    for index in 0..20 {
        client.ask(&["SET", &format!("cached:{number}:{index}"), &"v".repeat(CACHED_LEN)]);
    }
}

fn primary_of_queues(cluster: &Cluster) -> usize {
    let status = cluster.status();
    let primary = status.servers.iter().find(|it| it.id == status.pinned[0].members[0]).unwrap();
    cluster.addresses().iter().position(|address| *address == primary.address).unwrap()
}

fn server_without_queues(cluster: &Cluster) -> SocketAddr {
    let status = cluster.status();
    let outsider = status.servers.iter().find(|it| !status.pinned[0].members.contains(&it.id));
    outsider.unwrap().address.parse().unwrap()
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn queues_drain_a_backlog_beside_a_cache_through_a_kill_a_join_and_a_rolling_restart() {
    for name in draw(&["bullmq", "sidekiq"], 2) {
        let fixed = |setup: Setup, index| setup.with_launch(index, launch().at(free_address()));
        let setup = (0..4).fold(with_binaries(Setup::of(4)), fixed);
        let mut cluster = setup.with_ecs(&["--pin=0"]).start();
        cluster.wait_until_settled();
        let primary = primary_of_queues(&cluster);
        // The worker uses a server without a copy. Otherwise its writes would move the primary to
        // that server before the kill (R196).
        let address = server_without_queues(&cluster);
        let limit = format!("CACHE SET 1 {CACHE_LEN_MAX} allkeys-lru");
        assert_eq!(Resp::connect(address).last_of(&limit), "+OK");
        let mut worker = Worker::behind_backlog(name, address);

        worker.run_percent(10);
        cluster.servers[primary].kill();
        worker.run_percent(20);
        cluster.servers[primary].start_again();
        cluster.start_server(launch().at(free_address()));
        worker.run_percent(30);
        cluster.wait_until_settled();
        for index in 0..cluster.servers.len() {
            assert!(cluster.servers[index].terminate().success());
            cluster.servers[index].start_again();
            cluster.wait_until_settled();
        }
        let restarted_count = worker.run_count();
        worker.run_percent(100);
        wait_until("all jobs run", || worker.queue.times("runs").len() == BACKLOG_COUNT);
        assert!(restarted_count < BACKLOG_COUNT, "{name} had ended before the restarts");
        assert_eq!(worker.run_count(), BACKLOG_COUNT, "jobs of {name} ran twice");

        // By now, many times the cache's limit has been written to it.
        let client = &mut Resp::connect(address);
        client.last_of("SELECT 1");
        let counts = CACHE_LEN_MAX / CACHED_LEN / 2..=CACHE_LEN_MAX / CACHED_LEN;
        wait_until("the cache keeps its limit", || {
            let count = client.number("DBSIZE").and_then(|count| usize::try_from(count).ok());
            count.is_some_and(|count| counts.contains(&count))
        });
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn a_backlog_migrates_from_a_spread_database_into_a_pinned_one_while_it_is_drained() {
    // This may build the programs, which must not happen while the backlog shrinks.
    let kvclient =
        given_binaries().map_or_else(|| binary("kvclient").to_path_buf(), |it| it.join("kvclient"));
    for name in draw(&["sidekiq"], 1) {
        let spread = with_binaries(Setup::steady(3)).start();
        let pinned = with_binaries(Setup::steady(3)).with_ecs(&["--pin=0"]).start();
        let [source, target] = [&spread, &pinned].map(|cluster| cluster.servers[0].address());
        let mut worker = Worker::behind_backlog(name, source);
        assert_eq!(Resp::connect(source).last_of("CONFIG SET notify-keyspace-events EA"), "+OK");
        let import = |flag: &str| {
            let mut command = Command::new(&kvclient);
            command.args(["-s", &target.to_string(), "import", flag]);
            Running::start(command.arg(format!("redis://{source}/0")))
        };
        let _follower = import("--follow").says("caught up");
        worker.run_percent(2);

        // The application stops, and starts again at the other cluster.
        worker.program.signal(Signal::TERM);
        wait_until("the worker stops", || worker.program.ended().is_some());
        let stopped_at = Instant::now();
        import("--finish").ends(0, "finished");
        eprintln!("--finish took {:?}", stopped_at.elapsed());
        let run_count = worker.queue.read("runs").lines().count();
        assert!(run_count < BACKLOG_COUNT / 2, "the backlog was gone before the switch");
        worker.address = target;
        worker.run_percent(100);
        wait_until("all jobs run", || worker.queue.times("runs").len() == BACKLOG_COUNT);
        assert_eq!(worker.run_count(), BACKLOG_COUNT, "jobs ran twice");
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn applications_that_are_not_queues_work_in_a_pinned_database() {
    for name in draw(&super::OTHERS, 1) {
        let cluster = with_binaries(Setup::steady(5)).with_ecs(&["--pin=0"]).start();
        let addresses = [0, 1].map(|index| cluster.servers[index].address());
        let application = Application::new(name);
        application.wait_for_success(application.start("check", &addresses, Stdio::null()));
    }
}
