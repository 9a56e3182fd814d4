//! Tests that the memory which a server holds for all clients together fits within its limit (R78).

pub(crate) mod every_command;
mod mixed;
mod scripts;

use std::thread;
use std::time::Instant;

use harness::resp::Resp;
use harness::tool::kvclient;
use harness::{Launch, Server, Setup, eventually, eventually_some};

use crate::server::memory_limit::{Load, fill, info, is_full, peak_len, try_connect};

const MIB: usize = 1 << 20;

const LIMITED: [&str; 2] = ["--max-memory=128MiB", "--sync=never"];

fn under_rlimit() -> Launch {
    Launch::new(&["--sync=never"]).wrapped_by(&["prlimit", "--data=268435456"])
}

/// Opens `count` connections. This retries, because a server with little memory admits them
/// gradually.
fn clients_of(server: &Server, count: usize) -> Vec<Resp> {
    (0..count).map(|_| eventually_some("a place is free", || try_connect(server))).collect()
}

/// Runs `work` for all clients at once.
fn at_once(clients: &mut [Resp], work: impl Fn(usize, &mut Resp) + Sync) {
    thread::scope(|scope| {
        for (index, client) in clients.iter_mut().enumerate() {
            let work = &work;
            scope.spawn(move || work(index, client));
        }
    });
}

/// Checks that a server has never exceeded its memory limit, and still accepts a new client's
/// write.
fn assert_unharmed(server: &Server) {
    let limit_len = info(server, "max_memory_bytes");
    let peak_len = peak_len(server);
    assert!(peak_len < limit_len, "{} of {} MiB", peak_len / MIB, limit_len / MIB);
    let begun_at = Instant::now();
    eventually("a new client's write is taken", || {
        try_connect(server).is_some_and(|mut client| client.words("SET later v") == "+OK\r\n")
    });
    println!("peak {} MiB, a write after {:.1?}", peak_len / MIB, begun_at.elapsed());
}

/// Makes 30 clients each pipeline `first` and 128 reads of 200 KB, and checks the replies.
fn pipeline_large_reads(server: &Server, first: &str) {
    let value = "v".repeat(200_000);
    let mut clients = clients_of(server, 30);
    for key in 0..128 {
        assert_eq!(clients[0].ask(&["SET", &format!("s{key}"), &value]), b"+OK\r\n");
        assert_eq!(clients[0].ask(&["LPUSH", &format!("l{key}"), &value]), b":1\r\n");
    }
    for read in ["GET s@", "LINDEX l@ 0", "LMOVE l@ l@ LEFT LEFT"] {
        let reads = (0..128).map(|key| read.replace('@', &key.to_string()));
        let requests: Vec<_> = [first.to_owned()].into_iter().chain(reads).collect();
        let count = if read.starts_with("GET") { 30 } else { 8 };
        at_once(&mut clients[..count], |_, client| {
            client.send_together(&requests);
            assert!(client.reply().starts_with(b"+"));
            for _ in 0..128 {
                let reply = client.reply();
                assert_eq!(reply.len(), 200_011, "{read}: {:.99}", String::from_utf8_lossy(&reply));
            }
        });
    }
}

#[test]
fn thirty_pipelines_of_large_reads_after_a_write_crash_no_server_r78() {
    let server = under_rlimit().start();
    pipeline_large_reads(&server, "SET k v");
    assert_unharmed(&server);
}

#[test]
fn thirty_forwarded_pipelines_of_large_reads_crash_no_server_r78() {
    let setup = Setup::steady(3).with_ecs(&["--replicas=2"]);
    let cluster = (0..3).fold(setup, |it, index| it.with_launch(index, under_rlimit())).start();
    cluster.wait_until_settled();
    pipeline_large_reads(&cluster.servers[0], "PING");
    cluster.servers.iter().for_each(assert_unharmed);
}

#[test]
fn a_script_that_returns_one_text_400_times_is_refused_without_effect_r78() {
    let server = under_rlimit().start();
    let script = "redis.call('set', 'k', 'v') local text, all = string.rep('x', 1000000), {} \
                  for i = 1, 400 do all[i] = text end return all";
    let mut client = Resp::connect(server.address());
    let reply = String::from_utf8(client.ask(&["EVAL", script, "0"])).unwrap();
    assert!(reply.starts_with("-ERR the script needs too much memory"), "{reply:.99}");
    assert_eq!(client.number("EXISTS k"), Some(0));
    assert_unharmed(&server);
}

#[test]
fn forty_clients_list_100_000_keys_at_once_r78() {
    let cluster = Setup::steady(3).with_many_slots().with_servers(&LIMITED).start();
    cluster.wait_until_settled();
    let mut clients = clients_of(&cluster.servers[0], 40);
    for tag in 0..500 {
        let pairs: Vec<_> = (0..200).map(|key| format!("{{{tag}}}:key:{key} v")).collect();
        assert_eq!(clients[0].words(&format!("MSET {}", pairs.join(" "))), "+OK\r\n");
    }
    at_once(&mut clients, |_, client| assert!(client.words("KEYS *").starts_with("*100000\r\n")));
    assert_eq!(clients[0].words("FLUSHALL"), "+OK\r\n");
    drop(clients);
    cluster.servers.iter().for_each(assert_unharmed);
}

#[test]
fn clients_that_block_on_10_000_keys_are_refused_beyond_the_common_limit_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 100);
    at_once(&mut clients, |index, client| {
        let keys: Vec<_> = (0..10_000).map(|key| format!("{index}:{key}")).collect();
        let reply = client.words(&format!("BLPOP {} 2", keys.join(" ")));
        assert!(reply == "*-1\r\n" || reply.starts_with("-OOM"), "{reply}");
    });
    drop(clients);
    assert_eq!(info(&server, "client_memory_bytes"), 0);
    assert_unharmed(&server);
}

/// Returns the source of a library of about `len` bytes.
fn library(name: &str, len: usize) -> String {
    let comment = "x".repeat(len);
    let fields = format!(
        "function_name='{name}', callback=function(_, a) return a end, flags={{'no-writes'}}"
    );
    format!("#!lua name={name}\nredis.register_function{{{fields}}} --{comment}")
}

#[test]
fn thirty_clients_dump_8_mb_of_functions_at_once_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 30);
    for name in ["a", "b", "c", "d"] {
        // Retry, because in a debug build such a long source comes close to a script's time limit.
        eventually("the library is loaded", || {
            clients[0].send(&["FUNCTION", "LOAD", &library(name, 2_000_000)]);
            let reply = clients[0].gist();
            println!("{reply}");
            reply == name
        });
    }
    at_once(&mut clients, |_, client| assert!(client.ask(&["FUNCTION", "DUMP"]).len() > 8_000_000));
    assert_unharmed(&server);
}

#[test]
fn as_many_connections_as_are_admitted_read_30_kb_each_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 600);
    assert_eq!(clients[0].ask(&["SET", "k", &"v".repeat(30_000)]), b"+OK\r\n");
    clients.extend((600..3000).filter_map(|_| try_connect(&server)));
    assert!(clients.len() < 3000);
    let requests = vec!["GET k".to_owned(); 8];
    clients.iter_mut().for_each(|client| client.send_together(&requests));
    for client in &mut clients {
        requests.iter().for_each(|_| assert_eq!(client.reply().len(), 30_010));
    }
    drop(clients);
    assert_unharmed(&server);
}

#[test]
fn subscribers_that_do_not_read_are_disconnected_and_one_that_reads_stays_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 22);
    for (channel, client) in clients[1..].iter_mut().enumerate() {
        client.words(&format!("SUBSCRIBE {channel}"));
    }
    let message = "m".repeat(50_000);
    for _ in 0..400 {
        for channel in 0..21 {
            clients[0].ask(&["PUBLISH", &channel.to_string(), &message]);
        }
        assert!(clients[1].reply().len() > message.len());
    }
    assert!(clients[0].words("PUBSUB NUMSUB 0").ends_with(":1\r\n"));
    drop(clients);
    assert_unharmed(&server);
}

#[test]
fn forty_monitors_that_do_not_read_crash_no_server_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 41);
    clients[1..].iter_mut().for_each(|client| assert_eq!(client.words("MONITOR"), "+OK\r\n"));
    let value = "v".repeat(MIB);
    for _ in 0..200 {
        assert!(clients[0].ask(&["ECHO", &value]).len() > MIB);
    }
    assert_unharmed(&server);
}

#[test]
fn clients_that_read_late_get_every_confirmation_of_long_commands_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 8);
    // The confirmations of all clients total 50 MB, and would take several times as much in a
    // queue.
    let count = 200_000;
    let request: Vec<_> = ["UNSUBSCRIBE"].into_iter().chain(vec!["c"; count]).collect();
    at_once(&mut clients, |_, client| client.send(&request));
    at_once(&mut clients, |_, client| {
        for _ in 0..count {
            assert_eq!(client.reply(), b"*3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n");
        }
    });
    assert_unharmed(&server);
}

#[test]
fn a_pipeline_of_transactions_that_unsubscribe_waits_for_its_reader_r78() {
    let server = Server::start(&LIMITED);
    let mut client = Resp::connect(server.address());
    assert_eq!(client.ask(&["SET", "k", &"v".repeat(2 * MIB)]), b"+OK\r\n");
    let transaction = ["MULTI", "GET k", "UNSUBSCRIBE", "EXEC"].map(str::to_owned);
    client.send_together(&Vec::from_iter(transaction.into_iter().cycle().take(4 * 150)));
    for _ in 0..150 {
        let replies = [(); 4].map(|()| client.reply());
        assert!(replies[3].starts_with(b"*2\r\n$2097152\r\n"));
    }
    assert_unharmed(&server);
}

#[test]
fn a_full_cluster_that_never_syncs_restarts_within_its_limit_and_is_emptied_r78() {
    let flags = ["--max-memory=64MiB", "--sync=never"];
    let mut cluster = Setup::steady(3).with_many_slots().with_servers(&flags).start();
    cluster.wait_until_settled();
    eventually("a server stays full", || {
        fill(&cluster.servers[0], Load::SmallKeys);
        cluster.servers.iter().any(is_full)
    });
    let health = kvclient(&cluster.servers[0], &["cluster", "health"]);
    assert!(!health.stderr.contains("because the disk"), "{health:?}");

    // Loading a library must be refused at once. If it counted as a drain (a request that frees
    // space), it would be stored, or would wait ten seconds for space.
    let mut client = Resp::connect(cluster.servers[0].address());
    let reply = client.ask(&["FUNCTION", "LOAD", &library("a", 10)]);
    let has_room = || !cluster.servers.iter().any(is_full);
    assert!(reply.starts_with(b"-OOM") || has_room(), "{}", reply.escape_ascii());

    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start_again);
    cluster.wait_until_settled();
    let mut client = Resp::connect(cluster.servers[0].address());
    assert_eq!(client.words("FLUSHALL"), "+OK\r\n");
    eventually("no server is full", || !cluster.servers.iter().any(is_full));
    cluster.servers.iter().for_each(assert_unharmed);
}

#[test]
fn requests_of_very_many_arguments_wait_for_each_other_or_are_refused_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 12);
    let request = |count| [vec!["EXISTS"], vec!["k"; count]].concat();
    at_once(&mut clients, |_, client| assert_eq!(client.ask(&request(200_000)), b":0\r\n"));
    clients[0].send_bytes(b"*900000\r\n");
    assert!(clients[0].reply().starts_with(b"-OOM this request needs more memory"));
    assert_unharmed(&server);
}

#[test]
fn a_long_command_that_blocks_holds_up_no_large_write_r78() {
    let server = Server::start(&LIMITED);
    let mut clients = clients_of(&server, 2);
    let keys = vec!["k".repeat(200); 200].join(" ");
    clients[0].send_together(&[format!("BLPOP {keys} 0")]);
    eventually("it blocks", || clients[1].words("INFO clients").contains("blocked_clients:1"));
    // This request exceeds the limit of all input together, so it needs the turn that only one such
    // request gets at a time.
    assert_eq!(clients[1].ask(&["SET", "large", &"v".repeat(12 * MIB)]), b"+OK\r\n");
}

#[test]
fn a_client_s_own_input_leaves_memory_for_its_transaction_and_its_script_r78() {
    let server = Server::start(&["--max-memory=64MiB", "--sync=never"]);
    let mut client = Resp::connect(server.address());
    let value = "v".repeat(2_500_000);
    assert_eq!(client.ask(&["EVAL", "return #ARGV[1]", "0", &value]), b":2500000\r\n");
    client.words("MULTI");
    assert_eq!(client.ask(&["SET", "k", &value]), b"+QUEUED\r\n");
    assert_eq!(client.words("EXEC"), "*1\r\n+OK\r\n");
}

#[test]
fn a_line_client_s_large_puts_wait_for_each_other_and_one_that_never_fits_is_refused_r78() {
    let server = Server::start(&["--max-memory=64MiB", "--sync=never"]);
    let reply = server.ask(&format!("put huge {}", "v".repeat(5 * MIB)));
    assert_eq!(reply, "error request needs more memory than --max-memory leaves");

    // Two of these do not fit at once.
    let mut line = server.connect();
    let value = "v".repeat(3 * MIB);
    line.send(String::from_iter((0..20).map(|key| format!("put {key} {value}\n"))));
    for key in 0..20 {
        assert_eq!(line.line(), format!("put_success {key}"));
    }
    assert_unharmed(&server);
}
