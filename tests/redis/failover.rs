//! Tests that clients find another server when theirs is gone, through Sentinel or behind HAProxy.
//!
//! `RINGCASK_SENTINEL_TLS=1` or `0` chooses whether the clients use TLS and a password.

use crate::redis::clients::install_clients;
use crate::redis::replies::redis_address;
use harness::binaries::{scratch, top};
use harness::cluster::free_address;
use harness::http::site_of;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::Group;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, Setup, eventually, eventually_some, has_command, skip};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, PipeWriter, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

const ASK: &str = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";

/// The number of jobs that each client sends at a time.
const JOB_COUNT: usize = 10;

/// A probe job that has not run is sent again after this many checks, which take about two seconds.
const CHECKS_PER_PROBE: usize = 40;

fn in_words(address: SocketAddr) -> String {
    format!("{} {}", address.ip(), address.port())
}

fn connect(cluster: &Cluster, server: &Server) -> Resp {
    let Some(tls) = &cluster.config.tls else { return Resp::connect(server.address()) };
    let mut client = Resp::open_encrypted(server.address(), tls).unwrap();
    assert_eq!(client.last_of("AUTH root root-word"), "+OK");
    client
}

/// Waits until all running servers name the same running server as the master, and returns its
/// index.
fn master_of(cluster: &Cluster, address_of: fn(&Server) -> SocketAddr) -> usize {
    eventually_some("all name one master", || {
        let named: Vec<_> = cluster.running().map(|it| connect(cluster, it).last_of(ASK)).collect();
        let is_named = |server| named.iter().all(|it| *it == in_words(address_of(server)));
        cluster.servers.iter().position(|server| server.is_running() && is_named(server))
    })
}

#[test]
fn a_standalone_server_names_itself_under_each_of_its_names() {
    let server = Server::start(&["--redis-port=0", "--sentinel-name=a", "--sentinel-name=b"]);
    let address = redis_address(&server);
    let mut client = Resp::connect(server.address());
    for (request, reply) in [
        ("SENTINEL GET-MASTER-ADDR-BY-NAME b", &*in_words(address)),
        (ASK, "*-1"),
        ("SENTINEL MASTER c", "-ERR No such master with that name"),
        ("SENTINEL REPLICAS a", ""),
        ("SENTINEL SENTINELS a", ""),
        ("ROLE", "master :0"),
    ] {
        assert_eq!(client.last_of(request), reply, "{request}");
    }
    let both = ["a", "b"].map(|name| client.last_of(&format!("SENTINEL MASTER {name}")));
    assert!(both[0].starts_with(&format!("name a ip 127.0.0.1 port {} ", address.port())));
    assert_eq!(client.last_of("SENTINEL MASTERS"), both.join(" "));
}

#[test]
fn a_client_can_publish_anything_but_a_change_of_the_master() {
    let cluster = Setup::steady(2).with_servers(&["--sync=never"]).start();
    let mut listener = Resp::connect(cluster.servers[0].address());
    // A pattern subscription does not make the servers watch the master, so they announce nothing
    // themselves.
    listener.last_of("PSUBSCRIBE +switch-*");
    let change = "mymaster 127.0.0.1 1 127.0.0.1 2";
    for server in &cluster.servers {
        let mut client = Resp::connect(server.address());
        assert_eq!(client.ask(&["PUBLISH", "+switch-master", change]), b":0\r\n");
        let script = "redis.call('publish', '+switch-master', ARGV[1])";
        assert_eq!(client.ask(&["EVAL", script, "0", change]), b"$-1\r\n");
        assert!(client.number("PUBLISH +switch-master other").is_some());
        assert_eq!(listener.gist(), "pmessage +switch-* +switch-master other");
    }
}

#[test]
fn a_killed_master_is_replaced_and_subscribers_hear_of_it_r72() {
    let mut cluster = Setup::of(3).with_servers(&["--redis-port=0", "--sync=never"]).start();
    let old = master_of(&cluster, redis_address);
    let old_words = in_words(redis_address(&cluster.servers[old]));
    let [mut client, mut listener] =
        [cluster.servers[(old + 1) % 3].address(); 2].map(Resp::connect);
    eventually("it lists the others", || {
        client.last_of("SENTINEL SENTINELS mymaster").matches("flags sentinel").count() == 2
    });
    listener.last_of("SUBSCRIBE +switch-master");
    // On a busy machine the master may have changed by now.
    let is_still_named = client.last_of(ASK) == old_words;
    cluster.servers[old].kill();
    if is_still_named {
        let start = format!("message +switch-master mymaster {old_words} 127.0.0.1 ");
        eventually("the change is announced", || listener.gist().starts_with(&start));
    }
    assert_ne!(client.last_of(ASK), old_words);
    let new = &cluster.servers[master_of(&cluster, redis_address)];
    eventually("it takes writes", || Resp::connect(redis_address(new)).last_of("SET k v") == "+OK");
}

#[test]
fn a_stopping_server_lets_a_worker_record_its_job_on_another_connection_r58() {
    let mut server = Server::start(&["--sync=never"]);
    let [mut worker, mut recorder, mut idle] = [server.address(); 3].map(Resp::connect);
    idle.send(&["BRPOP", "empty", "0"]);
    eventually("it is blocked", || recorder.words("INFO clients").contains("blocked_clients:1"));
    assert_eq!(worker.last_of("LPUSH jobs a b,BRPOP jobs 0"), "jobs a");
    server.signal(Signal::TERM);
    assert!(idle.try_reply().is_err(), "a blocked client is disconnected");
    // If the server were draining this connection, it would answer only a few of these requests.
    for count in 1..=50 {
        assert_eq!(recorder.number("RPUSH taken a"), Some(count));
    }
    assert!(worker.try_ask(&["BRPOP", "jobs", "0"]).is_err(), "no more jobs are handed out");
    assert!(server.ended().success());
    server.start_again();
    assert_eq!(Resp::connect(server.address()).last_of("LRANGE jobs 0 -1"), "b");
}

/// Returns the manual's configuration of HAProxy, with the addresses of a cluster.
fn haproxy_config(cluster: &Cluster, address: SocketAddr) -> String {
    let manual = fs::read_to_string(top().join("docs/reference/deployment.md")).unwrap();
    let block = manual.split("```").find_map(|block| block.strip_prefix("haproxy\n")).unwrap();
    let mut config = block.replace("127.0.0.1:6379", &address.to_string());
    for (server, host) in cluster.servers.iter().zip(5..) {
        let own = format!("{} port {}", server.address(), site_of(server, "monitors").port());
        config = config.replace(&format!("10.0.0.{host}:5153 port 9153"), &own);
    }
    assert!(!config.contains("10.0.0.") && !config.contains(":6379\n"), "{config}");
    config
}

#[test]
fn the_manuals_haproxy_takes_clients_away_from_a_server_that_hangs() {
    if !has_command("haproxy") {
        return skip("`haproxy` is needed");
    }
    let cluster = Setup::of(3).with_servers(&["--metrics-port=0", "--sync=never"]).start();
    let home = TempDir::new_in(scratch()).unwrap();
    let address = free_address();
    fs::write(home.path().join("haproxy.cfg"), haproxy_config(&cluster, address)).unwrap();
    let mut command = Command::new("haproxy");
    command.env("PATH", std::env::var("PATH").unwrap() + ":/usr/sbin").current_dir(&home);
    // Without `-n`, HAProxy allocates memory for as many connections as its limit of open files
    // allows.
    let _haproxy = Group::spawn(command.args(["-q", "-n", "100", "-f", "haproxy.cfg"]));
    let write = || {
        let mut client = Resp::open(address, DEADLINE).ok()?;
        let info = String::from_utf8(client.try_ask(&["INFO", "server"]).ok()?).unwrap();
        let is_used = |it: &&Server| info.contains(&format!("tcp_port:{}\r", it.address().port()));
        let server = cluster.running().find(is_used)?;
        (client.try_ask(&["SET", "k", "v"]).ok()? == b"+OK\r\n").then_some((client, server))
    };
    let (mut client, server) = eventually_some("a write passes", write);
    server.pause();
    let error = client.try_ask(&["PING"]).unwrap_err();
    assert_ne!(error.kind(), ErrorKind::WouldBlock, "the connection was left open");
    eventually_some("another server takes writes", write);
}

/// A program of `clients/sentinel`, with its worker if it has one.
pub(crate) struct Client {
    name: &'static str,
    programs: Vec<Group>,
    input: PipeWriter,
    sent_count: usize,
    home: TempDir,
}

impl Client {
    fn start(name: &'static str, cluster: &Cluster, secrets: Option<&Secrets>) -> Self {
        let authority = secrets.map(|secrets| secrets.path("certs/ca.pem"));
        let mut variables = vec![("REDIS_USER", "jobs"), ("REDIS_PASSWORD", "jobs-word")];
        variables
            .extend(authority.as_ref().map(|path| ("TLS_CA", Path::new(path).to_str().unwrap())));
        Self::start_with(name, &cluster.addresses(), &variables)
    }

    /// Starts a client with some of the variables that `run.sh` describes.
    pub(crate) fn start_with(
        name: &'static str,
        sentinels: &[String],
        variables: &[(&str, &str)],
    ) -> Self {
        let home = TempDir::new_in(scratch()).unwrap();
        let output = File::create(home.path().join("output")).unwrap();
        let start = |action: &str, input: Stdio| {
            let mut command = Command::new(top().join("tests/clients/sentinel/run.sh"));
            command.args([name, action]).args(sentinels);
            command.env("JOB_LOG", home.path().join("runs")).env_remove("TLS_CA");
            command.envs(variables.iter().copied());
            command.stdout(output.try_clone().unwrap()).stderr(output.try_clone().unwrap());
            Group::spawn(command.stdin(input).current_dir(&home))
        };
        let (reader, input) = io::pipe().unwrap();
        let mut programs = vec![start("send", reader.into())];
        if ["celery", "sidekiq"].contains(&name) {
            programs.push(start("work", Stdio::null()));
        }
        Self { name, programs, input, sent_count: 0, home }
    }

    fn send(&mut self) {
        for _ in 0..JOB_COUNT {
            writeln!(self.input, "{}", self.sent_count).unwrap();
            self.sent_count += 1;
        }
    }

    /// Returns the jobs that have run.
    fn runs(&mut self) -> BTreeSet<String> {
        assert!(self.programs.iter_mut().all(|it| it.ended().is_none()), "{} ended", self.name);
        let runs = fs::read_to_string(self.home.path().join("runs")).unwrap_or_default();
        runs.lines().filter_map(|line| Some(line.split_once(' ')?.0.to_owned())).collect()
    }

    fn await_all_jobs(&mut self) {
        eventually(&format!("{} jobs of {} run", self.sent_count, self.name), || {
            let runs = self.runs();
            (0..self.sent_count).all(|job| runs.contains(&job.to_string()))
        });
    }

    /// Sends a job repeatedly until it has run. Once is not enough: as with Redis, a worker that is
    /// replacing broken connections can drop a job that it has popped.
    fn await_probe(&mut self, job: &str) {
        let mut check_count = 0_usize;
        eventually(&format!("{} runs the job {job}", self.name), || {
            if check_count.is_multiple_of(CHECKS_PER_PROBE) {
                writeln!(self.input, "{job}").unwrap();
            }
            check_count += 1;
            self.runs().contains(job)
        });
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let output = fs::read_to_string(self.home.path().join("output")).unwrap_or_default();
            eprintln!("what {} said:\n{output}", self.name);
        }
    }
}

pub(crate) fn run_jobs(clients: &mut [Client]) {
    clients.iter_mut().for_each(Client::send);
    clients.iter_mut().for_each(Client::await_all_jobs);
}

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn sentinel_clients_lose_no_job_in_a_rolling_restart_and_survive_a_kill() {
    if !["python3", "npm", "sidekiq"].into_iter().all(has_command) {
        return skip("Sentinel clients need python3, npm and ruby-sidekiq");
    }
    if !install_clients() {
        return;
    }
    let is_secured = match std::env::var("RINGCASK_SENTINEL_TLS") {
        Ok(value) => value == "1",
        Err(_) => harness::draws::choices().bool(),
    };
    eprintln!("RINGCASK_SENTINEL_TLS={}", u8::from(is_secured));
    let secrets = is_secured.then(|| Secrets::new(&["jobs read write"]));
    let mut setup = Setup::of(3).with_servers(&["--redis-mode=standalone", "--sync=never"]);
    if let Some(secrets) = &secrets {
        setup = setup.with_all(secrets.flags("TLS USERS SECRET")).with_clients(secrets.config());
    }
    for index in 0..3 {
        setup = setup.with_launch(index, Launch::new(&[]).at(free_address()));
    }
    let mut cluster = setup.with_ecs(&["--rejoin-grace-ms=600000"]).start();
    master_of(&cluster, Server::address);
    let mut clients = ["celery", "sidekiq", "ioredis", "redis_py"]
        .map(|name| Client::start(name, &cluster, secrets.as_ref()));
    run_jobs(&mut clients);
    for index in 0..3 {
        clients.iter_mut().for_each(Client::send);
        assert!(cluster.servers[index].terminate().success());
        run_jobs(&mut clients);
        cluster.servers[index].start_again();
        cluster.wait_until_level();
    }
    let master = master_of(&cluster, Server::address);
    cluster.servers[master].kill();
    let (queues, writers) = clients.split_at_mut(2);
    run_jobs(writers);
    for queue in queues {
        queue.await_probe("kill");
    }
    let mut reader = connect(&cluster, cluster.running().next().unwrap());
    let all = format!(":{}", writers[0].sent_count);
    eventually("all writes are there", || reader.last_of("SINTERCARD 2 ioredis redis_py") == all);
}
