//! Tests client connections: long pipelines, pauses, floods of wrong passwords, and the connection
//! limit.

use crate::redis::replies::redis_address;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::wait::{DEADLINE, eventually_some};
use harness::{Launch, Line, Server, Setup, eventually, figure, has_command, skip};
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

const TOO_MANY_CLIENTS: &str = "-ERR max number of clients reached";
const WRONG_PASSWORD: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// A client of either protocol, with or without TLS, that reads replies line by line.
struct Talk {
    stream: BufReader<Box<dyn Stream>>,
    is_redis: bool,
}

impl Talk {
    fn connect(address: SocketAddr, secrets: Option<&Secrets>, is_redis: bool) -> Self {
        let tcp = Line::connect(address).stream().try_clone().unwrap();
        let stream: Box<dyn Stream> = match secrets.and_then(|secrets| secrets.config().tls) {
            None => Box::new(tcp),
            Some(tls) => {
                let socket = tcp.try_clone().unwrap().into();
                tls.connect(&socket, &address.to_string(), DEADLINE).unwrap();
                tcp.set_read_timeout(Some(DEADLINE)).unwrap();
                Box::new(socket)
            }
        };
        Self { stream: BufReader::new(stream), is_redis }
    }

    /// Sends a request `count` times, in one write. Its words must not contain spaces.
    fn send(&mut self, words: &str, count: usize) {
        let mut request = format!("{words}\n").into_bytes();
        if self.is_redis {
            request.clear();
            resp::write_request(
                &mut request,
                words.split(' ').map(str::as_bytes).collect::<Vec<_>>(),
            );
        }
        self.stream.get_mut().write_all(&request.repeat(count)).expect("the server reads");
    }

    /// Returns the next line without its terminator, or an empty string at the end of the stream.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.stream.read_line(&mut line).expect("a reply in time");
        line.trim_end().to_owned()
    }

    fn ask(&mut self, words: &str) -> String {
        self.send(words, 1);
        self.line()
    }

    /// Stores a value of `len` bytes.
    fn store(&mut self, key: &str, len: usize) {
        let verb = if self.is_redis { "set" } else { "put" };
        let reply = self.ask(&format!("{verb} {key} {}", "v".repeat(len)));
        assert!(reply == "+OK" || reply.starts_with("put_"), "{reply}");
    }

    /// Reads `count` replies with values of `len` bytes.
    fn expect_values(&mut self, key: &str, len: usize, count: usize) {
        let (value, head) = ("v".repeat(len), format!("${len}"));
        let last = if self.is_redis { value } else { format!("get_success {key} {value}") };
        for number in 0..count {
            assert!(
                (!self.is_redis || self.line() == head) && self.line() == last,
                "reply {number}"
            );
        }
    }
}

fn figure_of(server: &Server, secrets: Option<&Secrets>, name: &str) -> u64 {
    let mut talk = Talk::connect(server.address(), secrets, false);
    if secrets.is_some() {
        talk.ask("auth root root-word");
    }
    figure(&talk.ask("info"), name)
}

/// Writes a pipeline without reading until the server has buffered a mebibyte of it, and then reads
/// all replies. With `secrets` it uses TLS, and logs in if there are users.
fn check_long_pipeline(server: &Server, secrets: Option<&Secrets>, is_redis: bool) {
    const BATCH_COUNT: usize = 500;
    let (mut talk, key) = (Talk::connect(server.address(), secrets, is_redis), long_key());
    if secrets.is_some() {
        talk.ask("auth root root-word");
    }
    talk.store(&key, 2000);
    let mut count = 0;
    while figure_of(server, secrets, "input_bytes") < 1 << 20 {
        talk.send(&format!("get {key}"), BATCH_COUNT);
        count += BATCH_COUNT;
    }
    talk.send("ping", 1);
    talk.expect_values(&key, 2000, count);
    assert!(talk.line().to_lowercase().ends_with("pong"));
    eventually("the memory is free", || figure_of(server, secrets, "input_bytes") == 0);
}

/// Returns a long key, so that a few requests fill a socket buffer.
fn long_key() -> String {
    "k".repeat(1000)
}

#[test]
fn a_pipeline_that_is_written_before_anything_is_read_is_answered() {
    let secrets = Secrets::new(&[]);
    let (plain, encrypted) = (secrets.server(""), secrets.server("TLS USERS"));
    for is_redis in [true, false] {
        check_long_pipeline(&plain, None, is_redis);
        check_long_pipeline(&encrypted, Some(&secrets), is_redis);
    }
}

#[test]
fn a_long_pipeline_is_answered_in_a_cluster_even_by_a_server_without_a_copy() {
    let secrets = Secrets::new(&[]);
    let setup = Setup::steady(2).with_ecs(&["--replicas", "1"]);
    let cluster = setup.with_all(secrets.flags("TLS SECRET --tls-mode prefer")).start();
    let primary = cluster.primary(&long_key());
    check_long_pipeline(&cluster.servers[primary], Some(&secrets), false);
    check_long_pipeline(&cluster.servers[primary], None, true);
    check_long_pipeline(&cluster.servers[1 - primary], Some(&secrets), true);
}

#[test]
#[ignore = "heavy: the server waits for 10 s"]
fn a_client_that_reads_nothing_is_closed_at_the_pipeline_limit_and_the_log_says_why() {
    let server = Server::start(&["--sync", "never", "--buffer-bytes", "2MiB"]);
    let mut line = server.connect();
    line.ask(&format!("put k {}", "v".repeat(100_000)));
    line.stream().set_write_timeout(Some(Duration::from_millis(100))).unwrap();
    let why = "does not read its replies: its pipeline is too long (limit 1048576 bytes";
    eventually("it is closed", || {
        line.try_send("get k\n".repeat(10_000)).is_err() && server.log().contains(why)
    });
    eventually("its memory is free", || figure(&server.ask("info"), "input_bytes") == 0);
    assert_eq!(figure(&server.ask("info"), "connections_too_slow"), 1);
}

#[test]
#[ignore = "heavy: clients pause for 15 s"]
fn a_client_that_pauses_with_unread_replies_is_kept() {
    let secrets = Secrets::new(&[]);
    let server = secrets.server("TLS --tls-mode allow");
    let mut paused = Vec::new();
    // The replies to 10 requests fit into the socket buffers. With 200, the server has to hold the
    // rest.
    for (tls, is_redis, count) in [(false, true, 10), (false, false, 200), (true, true, 200)] {
        let mut talk = Talk::connect(server.address(), tls.then_some(&secrets), is_redis);
        talk.store("k", 100_000);
        talk.send("get k", count);
        paused.push((talk, count));
    }
    server.connect().expect_silence(Duration::from_secs(15));
    for (mut talk, count) in paused {
        talk.expect_values("k", 100_000, count);
    }
}

#[test]
fn configured_timeouts_close_idle_and_paused_redis_clients() {
    let server = Server::start(&["--sync", "never", "--write-timeout-s", "0.3"]);
    let mut paused = Talk::connect(server.address(), None, true);
    paused.store("k", 100_000);
    paused.send("get k", 200);
    eventually("it is closed", || server.log().contains("the write time-out is over"));

    let server = Server::start(&["--idle-timeout-s", "2", "--redis-port", "0"]);
    let addresses = [server.address(), redis_address(&server)];
    let mut idle = addresses.map(|address| {
        let mut talk = Talk::connect(address, None, true);
        assert_eq!(talk.ask("ping"), "+PONG");
        talk
    });
    let mut silent = server.connect();
    idle.iter_mut().for_each(|talk| assert_eq!(talk.line(), ""));
    silent.expect_end();
}

#[test]
fn by_default_only_line_clients_get_an_idle_timeout_and_no_client_a_tcp_user_timeout() {
    if !has_command("strace") {
        return skip("seeing a socket's options needs strace");
    }
    let wrapper = ["strace", "-D", "-f", "-qq", "-e", "trace=setsockopt"];
    let server = Launch::new(&["--sync", "never"]).wrapped_by(&wrapper).start();
    let (_silent, mut redis) = (server.connect(), Resp::connect(server.address()));
    (0..2).for_each(|_| assert_eq!(redis.words("PING"), "+PONG\r\n"));
    assert!(!server.log().contains("SO_RCVTIMEO"));
    let mut line = server.connect();
    (0..2).for_each(|_| assert_eq!(line.ask("ping"), "pong"));
    assert_eq!(server.log().matches("SO_RCVTIMEO").count(), 1);
    assert_eq!(server.log().matches("TCP_USER_TIMEOUT, [0]").count(), 2);
}

/// Returns how many hashes of wrong passwords a process has computed.
fn wrong_hash_count(server: &Server) -> usize {
    server.log().matches("refused a login as").count()
}

#[test]
fn an_old_password_costs_one_hash_wherever_it_is_tried() {
    let secrets = Secrets::new(&["shop read"]);
    let server = secrets.server("USERS");
    let ecs = Launch::new(&[]).of("ecs").with_flags(secrets.flags("USERS SECRET")).start();
    let wrong_line = "error wrong user name or password";
    for (process, is_redis, request, reply) in [
        (&server, true, "AUTH USER old", WRONG_PASSWORD),
        (&server, true, "HELLO 3 AUTH USER old", WRONG_PASSWORD),
        (&server, false, "auth USER old", wrong_line),
        (&ecs, false, "auth USER old", wrong_line),
    ] {
        for user in ["shop", "nobody"] {
            let connect = |_| Talk::connect(process.address(), None, is_redis);
            let mut pool: Vec<_> = (0..50).map(connect).collect();
            pool.iter_mut().for_each(|talk| talk.send(&request.replace("USER", user), 1));
            pool.iter_mut().for_each(|talk| assert_eq!(talk.line(), reply));
        }
        assert_eq!(wrong_hash_count(process), 2, "one for each name, known or not: {request}");
    }
    assert!(server.log().matches("did not check a login").count() < 10, "they share their lines");
    assert_eq!(server.ask("auth shop shop-word"), "auth_success");
}

#[test]
fn a_wrong_password_is_accepted_once_the_users_file_has_it() {
    let secrets = Secrets::new(&[]);
    let server = secrets.server("USERS");
    assert_eq!(server.ask("auth bob bob-word"), "error wrong user name or password");
    secrets.set_user("bob");
    eventually("bob gets in", || server.ask("auth bob bob-word") == "auth_success");
}

#[test]
fn disconnected_clients_cost_no_hash_and_a_half_closed_one_gets_its_reply() {
    const COUNT: usize = 200;
    let secrets = Secrets::new(&["bob"]);
    let server = secrets.server("USERS");
    let mut line = server.connect();
    line.send("auth root root-word\n");
    line.stream().shutdown(Shutdown::Write).unwrap();
    assert_eq!(line.line(), "auth_success");

    let mut root = server.connect();
    root.ask("auth root root-word");
    // Pausing the server ensures that all clients have disconnected before it sees the first.
    server.pause();
    for number in 0..COUNT {
        Talk::connect(server.address(), None, number % 2 == 0)
            .send(&format!("auth bob {number}"), 1);
    }
    server.signal(rustix::process::Signal::CONT);
    eventually("their connections have ended", || {
        let info = root.ask("info");
        figure(&info, "connections_accepted") > COUNT as u64 + 1
            && figure(&info, "connections") == 1
    });
    assert!(wrong_hash_count(&server) < COUNT / 10, "{}", wrong_hash_count(&server));
    assert_eq!(server.ask("auth bob bob-word"), "auth_success");
}

/// Floods the server with connections that each try a new wrong password for `bob`, keeping 60 of
/// them open. Returns how many passwords the server did not check.
fn guess(address: SocketAddr, is_over: &AtomicBool, count: &AtomicU64) -> usize {
    let (mut open, mut unchecked_count) = (std::collections::VecDeque::new(), 0);
    // The limit on the count ends the loop even if the test has failed.
    while !is_over.load(Ordering::Relaxed) && count.load(Ordering::Relaxed) < 5000 {
        let number = count.fetch_add(1, Ordering::Relaxed);
        let mut talk = Talk::connect(address, None, number.is_multiple_of(2));
        talk.send(&format!("auth bob wrong{number}"), 1);
        open.push_back(talk);
        if open.len() > 60 {
            let mut talk = open.pop_front().unwrap();
            let reply = talk.line();
            let unchecked =
                [TOO_MANY_CLIENTS, "error too many connections wait for a login, try again"];
            let wrong = [WRONG_PASSWORD, "error wrong user name or password"];
            assert!(wrong.contains(&&*reply) || unchecked.contains(&&*reply), "{reply}");
            assert!(wrong.contains(&&*reply) || talk.line().is_empty(), "it cannot guess again");
            unchecked_count += usize::from(unchecked.contains(&&*reply));
        }
    }
    unchecked_count
}

#[test]
fn correct_logins_get_through_a_flood_of_different_wrong_passwords() {
    let secrets = Secrets::new(&["bob", "eve"]);
    // With this limit, thirty logins may wait. So the flood overflows the login queue, but leaves
    // connections free.
    let server = secrets.server("USERS --max-connections 120");
    assert_eq!(server.ask("auth root root-word"), "auth_success");
    let (is_over, count) = (AtomicBool::new(false), AtomicU64::new(0));
    let log_in = |user: &str| {
        Talk::connect(server.address(), None, true).ask(&format!("AUTH {user} {user}-word"))
    };
    let replies = thread::scope(|scope| {
        let flood = scope.spawn(|| guess(server.address(), &is_over, &count));
        eventually("the flood is on", || {
            count.load(Ordering::Relaxed) > 150 || flood.is_finished()
        });
        let replies = ["root", "eve", "bob", "bob"].map(log_in);
        is_over.store(true, Ordering::Relaxed);
        assert!(flood.join().unwrap() > 0, "the queue was full");
        replies
    });
    assert_eq!(replies[..2], ["+OK"; 2], "one was right before, and one is another user");
    assert!(["+OK", TOO_MANY_CLIENTS].contains(&&*replies[2]), "it looks like the flood");
    assert_eq!(replies[3], "+OK");
}

/// Opens all eight connections that a port allows. Retries, because the ECS may briefly use one.
fn fill(address: SocketAddr, secrets: Option<&Secrets>) -> [Talk; 8] {
    let connect = || {
        let mut talk = Talk::connect(address, secrets, true);
        (talk.ask("PING") == "+PONG").then_some(talk)
    };
    [(); 8].map(|()| eventually_some("a place is free", connect))
}

/// Checks the refusals of a server that allows eight connections.
fn check_refusals(server: &Server, secrets: Option<&Secrets>) {
    let refusal = "error too many connections (limit 8)";
    let _taken = [server.address(), redis_address(server)].map(|address| fill(address, secrets));
    // These clients send nothing. The server waits for their first request, but that must not delay
    // others.
    let mut silent: Vec<_> =
        (0..20).map(|_| Talk::connect(server.address(), secrets, false)).collect();
    let mut without_tls = server.connect();
    let mut large = Talk::connect(server.address(), secrets, true);
    assert_eq!(large.ask(&format!("SET k {}", "v".repeat(1 << 20))), TOO_MANY_CLIENTS);
    assert_eq!(Talk::connect(server.address(), secrets, false).ask("ping"), refusal);
    assert_eq!(Talk::connect(redis_address(server), secrets, true).line(), TOO_MANY_CLIENTS);
    for talk in &mut silent {
        assert_eq!([talk.line(), talk.line()], [refusal, ""]);
    }
    assert_eq!(without_tls.line(), refusal);
}

#[test]
fn at_the_limit_of_connections_each_client_is_refused_in_its_own_protocol() {
    let (secrets, flags) = (Secrets::new(&[]), "--max-connections 8 --redis-port 0");
    check_refusals(&secrets.server(flags), None);
    check_refusals(&secrets.server(&format!("TLS {flags}")), Some(&secrets));
    let cluster = Setup::of(1).with_servers(&flags.split(' ').collect::<Vec<_>>()).start();
    check_refusals(&cluster.servers[0], None);
}
