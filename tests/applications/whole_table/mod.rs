//! Tests that no command lets an application see or change anything of another application (R122).
//!
//! Two applications and the clients without an application use the same names for keys, channels,
//! scripts and functions, with different contents. The first application sends each line of
//! `examples.txt` in three ways: alone, in `MULTI` and in a script. It does so at both servers of a
//! cluster without replicas. **A new command needs a line in that file.**

mod neighbours;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use harness::Cluster;
use harness::applications::{add, add_password, log_in};
use harness::resp::Resp;
use neighbours::{Listeners, Neighbour, ask_all, library, seed};

use super::{add_store, forwarding_cluster, pin};

/// Words that occur only in the neighbours' keys, values, names, channels and code. A reply that
/// contains one is a leak.
const MARKERS: [&str; 2] = ["OTHERMARK", "PLAINMARK"];

type Request = Vec<Vec<u8>>;

/// A line of `examples.txt`.
struct Example {
    line: &'static str,
    /// The first word of the expected error, if the example must fail.
    error: Option<&'static str>,
    requests: Vec<Vec<&'static str>>,
}

fn examples() -> Vec<Example> {
    let lines = include_str!("examples.txt").lines();
    let parse = |line: &'static str| {
        let (error, rest) = match line.strip_prefix('!').and_then(|it| it.split_once(' ')) {
            Some((error, rest)) => (Some(error), rest),
            None => (None, line),
        };
        let requests = rest.split(" ; ").map(|request| request.split(' ').collect()).collect();
        Example { line, error, requests }
    };
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(parse).collect()
}

fn words(text: &str) -> Request {
    text.split(' ').map(|word| word.as_bytes().to_vec()).collect()
}

/// Returns the bytes of a reply that is a bulk string.
fn bulk(reply: &[u8]) -> Vec<u8> {
    let Ok(Some((resp::Reply::Bulk(bytes), _))) = resp::read_reply(reply) else {
        panic!("{} is no string", reply.escape_ascii());
    };
    bytes.to_vec()
}

/// The application that sends the examples.
struct Sender {
    password: String,
    server: SocketAddr,
    dump: Vec<u8>,
    libraries: Vec<u8>,
}

impl Sender {
    fn new(server: SocketAddr, password: String) -> Self {
        let mut client = log_in(server, &password);
        assert_eq!(client.last_of("SET s OWN"), "+OK");
        client.ask(&["FUNCTION", "LOAD", &library("OWN")]);
        let dump = bulk(&client.ask(&["DUMP", "s"]));
        let libraries = bulk(&client.ask(&["FUNCTION", "DUMP"]));
        Self { password, server, dump, libraries }
    }

    /// Returns an example's requests, with its placeholders filled in so that they target
    /// `neighbour`.
    fn requests_of(&self, example: &Example, neighbour: &Neighbour) -> Vec<Request> {
        let fill_in = |word: &&str| match *word {
            "$PASSWORD" => self.password.clone().into_bytes(),
            "$ID" => neighbour.blocked_id.clone().into_bytes(),
            "$ADDRESS" => neighbour.blocked_address.to_string().into_bytes(),
            "$SHA" => neighbour.script_sha.clone().into_bytes(),
            "$LIBRARY" => library("OWN").into_bytes(),
            "$LIBRARIES" => self.libraries.clone(),
            "$DUMP" => self.dump.clone(),
            "$EMPTY" => Vec::new(),
            word => word.as_bytes().to_vec(),
        };
        example.requests.iter().map(|request| request.iter().map(fill_in).collect()).collect()
    }

    /// Resets the application's keys, and sends `requests` on a new connection. Returns all
    /// replies.
    fn send(&self, server: SocketAddr, requests: &[Request]) -> Vec<String> {
        let mut client = log_in(server, &self.password);
        let seeded = ask_all(&mut client, &seed("OWN"));
        assert!(!seeded.iter().any(|reply| reply.starts_with('-')), "{seeded:?}");
        send_all(client, requests)
    }
}

/// Sends `requests` and `QUIT` in one write. Returns all replies.
fn send_all(mut client: Resp, requests: &[Request]) -> Vec<String> {
    let mut bytes = Vec::new();
    for request in requests.iter().chain([&words("QUIT")]) {
        resp::write_request(&mut bytes, request.iter().map(Vec::as_slice));
    }
    client.send_bytes(&bytes);
    let replies = std::iter::from_fn(|| client.try_reply().ok());
    replies.map(|reply| String::from_utf8_lossy(&reply).into_owned()).collect()
}

fn in_transaction(requests: &[Request]) -> Vec<Request> {
    [&[words("MULTI"), words("GET n")], requests, &[words("EXEC")]].concat()
}

/// Wraps each request in a script. The script declares a key, so that one of the servers forwards
/// it.
fn in_scripts(requests: &[Request]) -> Vec<Request> {
    let head = words("EVAL redis.call('get',KEYS[1])return(redis.pcall(unpack(ARGV))) 1 n");
    requests.iter().map(|request| [&head[..], request].concat()).collect()
}

fn assert_no_marker(text: &str, what: &str) {
    assert!(!MARKERS.iter().any(|marker| text.contains(marker)), "`{what}` has got {text}");
}

/// Sends an example alone, in a transaction and in scripts, and checks the replies.
fn send_example(example: &Example, requests: &[Request], sender: &Sender, server: SocketAddr) {
    let line = example.line;
    let alone = sender.send(server, requests);
    let error = alone.iter().find_map(|reply| reply.strip_prefix('-')?.split(' ').next());
    assert_eq!(error, example.error, "`{line}` has got {alone:?}");
    let is_misspelled =
        |it: &String| it.starts_with("-ERR unknown") || it.starts_with("-ERR wrong");
    assert!(!alone.iter().any(is_misspelled), "`{line}` has got {alone:?}");

    let queued = sender.send(server, &in_transaction(requests));
    let scripted = sender.send(server, &in_scripts(requests));
    for reply in [alone, queued, scripted].concat() {
        assert_no_marker(&reply, line);
        // This error would mean that the command forgot to translate a database number.
        assert!(!reply.contains("no permissions to access"), "`{line}` has got {reply}");
    }
}

fn send_whole_table(cluster: &Cluster, password: String) {
    let addresses: Vec<_> = cluster.servers.iter().map(harness::Server::address).collect();
    let others_password = add_store(&cluster.servers[0], "other");
    let mut neighbours = [
        Neighbour::new(addresses[0], Some(&others_password), MARKERS[0]),
        Neighbour::new(addresses[1], None, MARKERS[1]),
    ];
    let mut admin = Resp::connect(addresses[0]);
    let sender = Sender::new(addresses[0], password);
    let applications = admin.words("APP LIST");

    // The neighbours' activity must reach none of the sender's listeners.
    let connect = || log_in(sender.server, &sender.password);
    let mut client = connect();
    assert_eq!(client.last_of("CONFIG SET notify-keyspace-events KA"), "+OK");
    let mut listeners = Listeners::new(connect, "OWN");
    let mut monitor = connect();
    assert_eq!(monitor.last_of("MONITOR"), "+OK");
    neighbours.iter_mut().for_each(Neighbour::make_noise);
    assert_eq!(listeners.heard(&mut client), [""; 0]);
    assert!(monitor.gist().contains(r#"] "SPUBLISH" "room" "last10"#));
    drop((listeners, monitor));

    for example in examples() {
        // An example that refers to a neighbour is sent once for each neighbour.
        let mut aimed: Vec<_> =
            neighbours.iter().map(|it| sender.requests_of(&example, it)).collect();
        aimed.dedup();
        for (requests, server) in
            aimed.iter().flat_map(|it| addresses.iter().map(move |at| (it, at)))
        {
            send_example(&example, requests, &sender, *server);
        }
        neighbours.iter_mut().for_each(|neighbour| neighbour.assert_unchanged(example.line));
    }
    neighbours.iter_mut().for_each(Neighbour::assert_undisturbed);
    assert_eq!(admin.words("APP LIST"), applications);
}

/// Returns the commands in `names` that no example sends. A subcommand is written as
/// `COMMAND|SUBCOMMAND`.
pub(crate) fn unsent(mut names: Vec<String>) -> Vec<String> {
    let mut sent = BTreeSet::new();
    for request in examples().iter().flat_map(|example| &example.requests) {
        sent.extend([request[0].to_owned(), request[..request.len().min(2)].join("|")]);
    }
    names.retain(|name| !sent.contains(name));
    names
}

/// Returns the options of the sending application. It allows cluster clients, because only those
/// can use all commands.
fn options(kind: &str) -> String {
    format!(r#"{{"kind":"{kind}","database_count":2,"has_cluster_clients":true}}"#)
}

#[test]
fn no_command_of_a_spread_application_reaches_another_r122() {
    let cluster = forwarding_cluster();
    let password = add(&mut Resp::connect(cluster.servers[0].address()), "own", &options("store"));
    send_whole_table(&cluster, password);
}

#[test]
fn no_command_of_a_pinned_application_reaches_another_r122() {
    let cluster = forwarding_cluster();
    let mut admin = Resp::connect(cluster.servers[0].address());
    assert!(admin.words(&format!("APP RESERVE own {}", options("queue"))).contains("[16,17]"));
    [16, 17].into_iter().for_each(|database| pin(&cluster, database));
    send_whole_table(&cluster, add_password(&mut admin, "own"));
}

/// Here the only neighbour is the application itself with its normal password, so the reader sees
/// the same keys.
#[test]
fn no_command_changes_anything_with_a_read_only_password_r161() {
    let cluster = forwarding_cluster();
    let addresses: Vec<_> = cluster.servers.iter().map(harness::Server::address).collect();
    let mut admin = Resp::connect(addresses[0]);
    let password = add(&mut admin, "own", &options("store"));
    let mut sender = Sender::new(addresses[0], password.clone());
    assert_eq!(log_in(addresses[0], &password).last_of("FUNCTION FLUSH"), "+OK");
    let mut owner = Neighbour::new(addresses[0], Some(&password), MARKERS[0]);
    sender.password = access::application_password::generate().unwrap();
    let digest = access::application_password::digest(sender.password.as_bytes());
    assert_eq!(admin.last_of(&format!("APP READONLY own {digest}")), "+OK");
    let applications = admin.words("APP LIST");

    let mut refused_count = 0;
    for example in examples() {
        let requests = sender.requests_of(&example, &owner);
        for server in &addresses {
            for requests in [requests.clone(), in_transaction(&requests), in_scripts(&requests)] {
                let replies = send_all(log_in(*server, &sender.password), &requests);
                refused_count += usize::from(replies.iter().any(|it| it.starts_with("-NOPERM")));
            }
        }
        owner.assert_unchanged(example.line);
        // On a busy machine the reader's own commands are slow too, and may push the owner's entry
        // out of the slow log.
        if !owner.client.last_of("SLOWLOG GET -1").contains("2e6") {
            assert!(owner.client.number("SLOWLOG LEN") >= Some(128), "{}", example.line);
            neighbours::log_slow_script(&mut owner.client, MARKERS[0]);
        }
    }
    owner.assert_undisturbed();
    assert_eq!(admin.words("APP LIST"), applications);
    assert!(refused_count > 500, "{refused_count}");
}
