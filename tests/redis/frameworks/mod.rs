//! Runs real applications on three servers: job queues, caches and message layers, installed
//! unmodified from their registries. `clients/programs/run.sh` drives them, and describes the
//! interface that all queue programs share.
//!
//! Testing all of them takes many minutes, so each run picks some at random. Set
//! `RINGCASK_FRAMEWORKS` to choose instead: `all`, or a comma-separated list such as
//! `celery,rq/own`. Set `RINGCASK_BINARIES` to a folder to test other Ringcask binaries than those
//! of this build, such as optimized ones.
//!
//! A run picks three applications, and one queue that runs 2,000 jobs while a server is killed. It
//! also picks one queue for a backlog of 3,000 jobs, and one for a migration from a real Redis and
//! back. It prints its picks as a value of `RINGCASK_FRAMEWORKS`:
//!
//! | name | runs |
//! |---|---|
//! | `rq` | all tests of RQ |
//! | `rq/other` | its jobs, while a server is killed that RQ is not connected to |
//! | `rq/own` | its jobs, while its own server is killed and restarted |
//! | `rq/backlog` | its backlog |
//!
//! RQ gets only 400 jobs unless `RINGCASK_BINARIES` is set, because it is very slow on debug
//! builds.
//!
//! The tests need `python3` (3.11 or later), Node.js 26 with `npm`, `haproxy` and Debian's
//! `ruby-sidekiq`. They install the rest into `target/clients`, in the versions of
//! `tests/clients/requirements*.txt` and `package-lock.json`.

mod culprit;
mod pinned;
mod together;

use crate::operations::migrations::Redis;
use crate::redis::clients::install_clients;
use harness::addresses::{Address, KINDS};
use harness::binaries::scratch;
use harness::cluster::free_address;
use harness::resp::Resp;
use harness::tool::Group;
use harness::{Cluster, Launch, Setup, has_command, skip};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, PipeWriter, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};
use tempfile::TempDir;

const QUEUES: [&str; 8] =
    ["arq", "bullmq", "celery", "dramatiq", "huey", "rq", "sidekiq", "sidekiq7"];
const OTHERS: [&str; 4] = ["channels_redis", "django_redis", "flask_limiter", "socket_io"];
/// Each name is a queue and the server to kill: one that the queue's clients do not use (`other`),
/// or the one that they use (`own`).
const KILLS: [&str; 8] = [
    "bullmq/other",
    "bullmq/own",
    "celery/other",
    "dramatiq/other",
    "rq/other",
    "rq/own",
    "sidekiq/other",
    "sidekiq7/other",
];
const BACKLOGS: [&str; 4] = ["bullmq/backlog", "celery/backlog", "rq/backlog", "sidekiq/backlog"];
/// The number of jobs in a backlog. `tests/clients/backlogs/run.sh` runs the same phases with any
/// number.
const BACKLOG_JOB_COUNT: usize = 3000;
/// The number of applications that a run picks.
const DRAWN_COUNT: usize = 3;
/// The number of jobs that run while a server is killed.
const JOB_COUNT: usize = 2000;
/// Replaces `JOB_COUNT` for RQ on debug builds, where its 66 commands per job are slow.
const SLOW_JOB_COUNT: usize = 400;
/// How long an application may make no progress. RQ finds an abandoned job after 70 seconds.
const PATIENCE: Duration = Duration::from_secs(180);
/// How long all phases of a backlog may take on a busy machine.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(900);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How many of the last lines of a program's output are shown when a test fails.
const SHOWN_COUNT: usize = 60;

/// Installs the applications. Returns `false`, and reports the test as skipped, if they are not
/// available.
fn has_programs() -> bool {
    if !["python3", "npm", "sidekiq"].into_iter().all(has_command) {
        skip("real applications need python3, npm and ruby-sidekiq");
        return false;
    }
    install_clients()
}

/// Returns those of `names` that this run tests, and prints them.
fn draw(names: &[&'static str], count: usize) -> Vec<&'static str> {
    if !has_programs() {
        return Vec::new();
    }
    let drawn = match env::var("RINGCASK_FRAMEWORKS").as_deref() {
        Err(_) => harness::draws::choices().choose_multiple(names.iter().copied(), count),
        Ok("all") => names.to_vec(),
        Ok(chosen) => chosen.split(',').flat_map(|one| named(names, one)).collect(),
    };
    // Bypasses the capture of test output, so that a passing run shows its picks too.
    writeln!(io::stderr(), "RINGCASK_FRAMEWORKS={}", drawn.join(",")).unwrap();
    drawn
}

/// Returns those of `names` that `chosen` selects. For example, `rq` selects `rq` and `rq/own`.
fn named(names: &[&'static str], chosen: &str) -> Vec<&'static str> {
    let known = [&QUEUES[..], &OTHERS, &KILLS, &BACKLOGS].concat();
    assert!(known.contains(&chosen), "RINGCASK_FRAMEWORKS: `{chosen}` is none of {known:?}");
    let is_meant = |name: &&str| *name == chosen || name.split('/').next() == Some(chosen);
    names.iter().copied().filter(is_meant).collect()
}

/// Waits until `is_done`.
///
/// # Panics
/// Panics if that takes longer than [`PATIENCE`].
fn wait_until(what: &str, is_done: impl FnMut() -> bool) {
    wait_at_most(PATIENCE, what, is_done);
}

fn wait_at_most(limit: Duration, what: &str, mut is_done: impl FnMut() -> bool) {
    let begun_at = Instant::now();
    while !is_done() {
        assert!(begun_at.elapsed() < limit, "waited {limit:?} in vain: {what}");
        thread::sleep(CHECK_INTERVAL);
    }
}

fn given_binaries() -> Option<PathBuf> {
    env::var_os("RINGCASK_BINARIES").map(PathBuf::from)
}

fn launch() -> Launch {
    given_binaries().iter().fold(Launch::new(&[]), |launch, folder| launch.of_version(folder))
}

fn with_binaries(setup: Setup) -> Setup {
    given_binaries().iter().fold(setup, |setup, folder| setup.of_version(folder))
}

/// A third-party application, with a folder for the files that its programs write.
struct Application {
    name: &'static str,
    /// The part of its Redis URL before the host. Empty if it uses the shared databases.
    login: String,
    home: TempDir,
}

/// The times at which each job was sent, or ran.
type Times = BTreeMap<String, Vec<f64>>;

impl Application {
    fn new(name: &'static str) -> Self {
        Self { name, login: String::new(), home: TempDir::new_in(scratch()).unwrap() }
    }

    /// Returns an application whose programs log in with the name and the password in `address`.
    fn at(name: &'static str, address: &Address) -> Self {
        let mut application = Self::new(name);
        application.login = address.login();
        application
    }

    fn start(&self, action: &str, addresses: &[SocketAddr], input: impl Into<Stdio>) -> Group {
        let file = |suffix| {
            let path = self.home.path().join(format!("{action}.{suffix}"));
            File::options().append(true).create(true).open(path).unwrap()
        };
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/programs/run.sh");
        let mut command = Command::new(script);
        command.args([self.name, action]);
        command.args(addresses.iter().map(|address| format!("{}{address}", self.login)));
        command.env("JOB_LOG", self.home.path().join("runs")).current_dir(self.home.path());
        Group::spawn(command.stdin(input).stdout(file("out")).stderr(file("err")))
    }

    /// Starts a producer, and returns it with its input.
    fn start_producer(&self, action: &str, address: SocketAddr) -> (Group, PipeWriter) {
        let (reader, writer) = io::pipe().unwrap();
        (self.start(action, &[address], reader), writer)
    }

    fn wait_for_success(&self, mut program: Group) {
        wait_until("the program ends", || program.ended().is_some());
        assert!(program.ended().unwrap().success(), "{} failed", self.name);
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.home.path().join(file)).unwrap_or_default()
    }

    fn times(&self, file: &str) -> Times {
        let mut times = Times::new();
        for line in self.read(file).split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let (job, time) = line.trim_end().split_once(' ').unwrap();
            times.entry(job.to_owned()).or_default().push(time.parse().unwrap());
        }
        times
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        if !thread::panicking() {
            return;
        }
        for file in ["check.err", "call.err", "send.err", "work.err", "work.out"] {
            let text = self.read(file);
            let lines: Vec<_> = text.lines().collect();
            let shown = lines[lines.len().saturating_sub(SHOWN_COUNT)..].join("\n");
            eprintln!("{} of {}:\n{shown}", file, self.name);
        }
    }
}

/// Runs an ordinary job, a delayed one, and one that fails once. The worker and the producer use
/// different servers.
fn check_queue(queue: &Application, [one, other]: [SocketAddr; 2]) {
    let _worker = queue.start("work", &[one], Stdio::null());
    let (producer, mut input) = queue.start_producer("call", other);
    // Run the first job on its own, because a worker that is still starting would delay any job.
    writeln!(input, "plain").unwrap();
    wait_until("a job runs", || !queue.times("runs").is_empty());
    writeln!(input, "delayed\nflaky").unwrap();
    drop(input);
    queue.wait_for_success(producer);

    wait_until("all jobs run", || queue.times("runs").values().flatten().count() >= 4);
    let (sent, runs) = (queue.times("call.out"), queue.times("runs"));
    let counts: Vec<_> = runs.iter().map(|(job, times)| (job.as_str(), times.len())).collect();
    assert_eq!(counts, [("delayed", 1), ("flaky", 2), ("plain", 1)]);
    // The delay is three seconds, but RQ rounds down to whole seconds.
    assert!(runs["delayed"][0] >= sent["delayed"][0] + 2.0, "sent: {sent:?}, run: {runs:?}");
}

/// Runs the checks of a queue or of another application, through two servers.
fn check(application: &Application, cluster: &Cluster) {
    let addresses = [0, 1].map(|index| cluster.servers[index].address());
    if QUEUES.contains(&application.name) {
        check_queue(application, addresses);
    } else {
        application.wait_for_success(application.start("check", &addresses, Stdio::null()));
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn real_applications_work_unmodified_on_three_servers() {
    for name in draw(&[&QUEUES[..], &OTHERS].concat(), DRAWN_COUNT) {
        check(&Application::new(name), &with_binaries(Setup::steady(3)).start());
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn real_applications_find_a_fresh_redis_in_a_pinned_and_in_a_spread_application() {
    let names = draw(&[&QUEUES[..], &OTHERS].concat(), DRAWN_COUNT);
    if names.is_empty() {
        return;
    }
    for kind in KINDS {
        let cluster = with_binaries(Setup::steady(3)).start();
        // The cache of django-redis is in database 1.
        let address = Address::add_fresh(&cluster.servers[0], &[kind, "--databases", "2"]);
        for name in &names {
            eprintln!("{name} with {kind}");
            check(&Application::at(name, &address), &cluster);
            assert_eq!(address.connect_at(address.server).last_of("FLUSHALL"), "+OK");
        }
    }
}

/// A worker and a producer of jobs that are named by their numbers.
struct Workload {
    worker: Group,
    producer: Group,
    input: PipeWriter,
    /// The servers of the worker and of the producer.
    addresses: [SocketAddr; 2],
    job_count: usize,
    /// The number of jobs that the producer has been given.
    given_count: usize,
    /// Whether a program that exits is restarted, as a supervisor would do. Otherwise an exit fails
    /// the test.
    is_supervised: bool,
    queue: Application,
}

impl Workload {
    fn start(name: &'static str, addresses: [SocketAddr; 2], is_supervised: bool) -> Self {
        Self::of(Application::new(name), addresses, is_supervised)
    }

    fn of(queue: Application, addresses: [SocketAddr; 2], is_supervised: bool) -> Self {
        let worker = queue.start("work", &addresses[..1], Stdio::null());
        let (producer, input) = queue.start_producer("send", addresses[1]);
        let is_slow = queue.name == "rq" && cfg!(debug_assertions) && given_binaries().is_none();
        let job_count = if is_slow { SLOW_JOB_COUNT } else { JOB_COUNT };
        Self { worker, producer, input, addresses, job_count, given_count: 0, is_supervised, queue }
    }

    /// Runs jobs until `percent` percent of them have run.
    fn run_percent(&mut self, percent: usize) {
        self.run_until(self.job_count * percent / 100);
    }

    /// Waits until `count` different jobs have run. The producer stays at most a tenth of all jobs
    /// ahead, so that both it and the worker are still busy when a server is killed.
    fn run_until(&mut self, count: usize) {
        let mut run_count = 0;
        while run_count < count {
            self.give(self.job_count.min(run_count + self.job_count / 10));
            wait_until(&format!("more than {run_count} jobs of {} run", self.queue.name), || {
                self.supervise();
                let before = std::mem::replace(&mut run_count, self.queue.times("runs").len());
                run_count > before
            });
        }
    }

    /// Gives the producer the jobs below `count` that it does not have yet.
    fn give(&mut self, count: usize) {
        for job in self.given_count..count {
            // Errors are ignored here. `supervise` notices if the producer has exited.
            writeln!(self.input, "{job}").unwrap_or_default();
        }
        self.given_count = self.given_count.max(count);
    }

    fn supervise(&mut self) {
        if let Some(status) = self.worker.ended() {
            assert!(self.is_supervised, "the worker ended: {status}");
            self.worker = self.queue.start("work", &self.addresses[..1], Stdio::null());
        }
        if let Some(status) = self.producer.ended() {
            assert!(self.is_supervised, "the producer ended: {status}");
            (self.producer, self.input) = self.queue.start_producer("send", self.addresses[1]);
            // A job that was acknowledged is never sent again.
            let acknowledged_count = self.queue.times("send.out").len();
            let count = std::mem::replace(&mut self.given_count, acknowledged_count);
            self.give(count);
        }
    }

    /// Runs the remaining jobs, and returns those that ran more than once.
    fn finish(&mut self) -> Times {
        self.run_percent(100);
        // Run one extra job last. Any duplicate of an earlier job would be ahead of it in the
        // queue.
        self.give(self.job_count + 1);
        self.run_until(self.job_count + 1);
        let mut runs = self.queue.times("runs");
        assert!((0..=self.job_count).all(|job| runs.contains_key(&job.to_string())));
        runs.retain(|_, times| times.len() > 1);
        runs
    }
}

fn kill_another_server(name: &'static str) {
    let mut cluster = with_binaries(Setup::of(3)).with_ecs(&["--rejoin-grace-ms", "3000"]).start();
    let addresses = [0, 1].map(|index| cluster.servers[index].address());
    let mut workload = Workload::start(name, addresses, false);
    workload.run_percent(25);
    cluster.servers[2].kill();
    workload.run_percent(50);
    cluster.start_server(launch());
    workload.run_percent(80);
    cluster.wait_until_level();
    assert_eq!(workload.finish(), Times::new(), "jobs of {name} ran twice");
}

fn kill_own_server(name: &'static str) {
    let address = free_address();
    let mut cluster = with_binaries(Setup::of(3)).with_launch(0, launch().at(address)).start();
    let mut workload = Workload::start(name, [address; 2], true);
    workload.run_percent(10);
    cluster.servers[0].kill();
    cluster.servers[0].start_again();
    // If RQ was looking for abandoned jobs at the kill, its leftover lock would prevent another
    // search for 15 minutes.
    let mut connection = Resp::connect(cluster.servers[1].address());
    wait_until("it is unlocked", || connection.number("DEL rq:clean_registries:default").is_some());
    // A job may run twice here, because its acknowledgement may have been in transit.
    workload.finish();
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn queues_lose_no_job_when_a_server_is_killed() {
    for kill in draw(&KILLS, 1) {
        match kill.split_once('/').unwrap() {
            (name, "own") => kill_own_server(name),
            (name, _) => kill_another_server(name),
        }
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn queues_work_with_a_backlog_on_three_servers() {
    for drawn in draw(&BACKLOGS, 1) {
        let cluster = with_binaries(Setup::steady(3)).start();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/backlogs/run.sh");
        let mut command = Command::new(script);
        command.arg(drawn.trim_end_matches("/backlog"));
        command.args([cluster.servers[0].address().to_string(), BACKLOG_JOB_COUNT.to_string()]);
        let mut program = Group::spawn(command.stdin(Stdio::null()).stdout(io::stderr()));
        wait_at_most(BACKLOG_TIMEOUT, "all phases end", || program.ended().is_some());
        assert!(program.ended().unwrap().success(), "{drawn} failed");
    }
}

/// The number of other keys that are migrated with a queue. All have a TTL, so the finishing step
/// rewrites each one.
const MOVED_KEY_COUNT: usize = 10_000;
/// The number of jobs that run in each stage of a migration, and that are waiting at each switch.
const STAGE_JOB_COUNT: usize = 30;

impl Workload {
    /// Runs some jobs. Then it stops the worker as a deployment does, and leaves jobs in the queue.
    fn run_and_stop(&mut self) {
        self.give(self.given_count + STAGE_JOB_COUNT);
        wait_until("the jobs run", || self.queue.times("runs").len() == self.given_count);
        self.worker.signal(Signal::TERM);
        wait_until("the worker ends", || self.worker.ended().is_some());
        self.give(self.given_count + STAGE_JOB_COUNT);
        wait_until("jobs wait", || self.queue.times("send.out").len() == self.given_count);
        self.producer.kill();
    }

    fn start_at(&mut self, address: SocketAddr) {
        self.worker = self.queue.start("work", &[address], Stdio::null());
        (self.producer, self.input) = self.queue.start_producer("send", address);
    }
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn queues_migrate_from_redis_to_three_servers_and_back_and_run_every_job_once() {
    for name in draw(&["bullmq", "sidekiq"], 1) {
        let Some(mut redis) = Redis::start("") else { return };
        redis.fill(MOVED_KEY_COUNT, 100);
        let cluster = with_binaries(Setup::steady(3)).start();
        let target = cluster.servers[0].address();
        let mut workload = Workload::start(name, [redis.address; 2], false);
        workload.job_count = 6 * STAGE_JOB_COUNT;
        workload.run_until(1);
        let follower = redis.follow(target);
        workload.run_and_stop();
        let stopped_at = Instant::now();
        redis.kvclient(target, "import --finish").ends(0, "finished");
        writeln!(io::stderr(), "{name}: producers paused for {:?}", stopped_at.elapsed()).unwrap();
        workload.start_at(target);
        follower.ends(0, "stopped");
        workload.run_and_stop();

        let home = harness::folder();
        let dump = home.path().join("dump.rdb");
        harness::kvclient(
            &cluster.servers[0],
            &["--timeout", "180", "export", dump.to_str().unwrap()],
        )
        .succeeded();
        let back = Redis::of("redis-server".as_ref(), "", home);
        back.kvclient(target, "compare").ends(0, ": 0 differences");
        workload.start_at(back.address);
        assert_eq!(workload.finish(), Times::new(), "jobs of {name} ran twice");
    }
}
