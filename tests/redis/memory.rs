//! Tests the servers' memory use. A short Redis request can ask for a large value, and memory must
//! not grow with the number of such requests.

use std::fs;

use harness::resp::Resp;
use harness::{Server, Setup, eventually, figure};

const MIB: usize = 1 << 20;

/// Flags that leave memory for one large reply.
const LITTLE_MEMORY: [&str; 2] = ["--buffer-bytes", "1MiB"];

/// Calls `check` with a standalone server, with the primary of `k`, with a replica, and with a
/// server that has no copy. `check` also gets all servers involved.
fn at_each_kind_of_server(check: impl Fn(&str, &Server, &[Server])) {
    let alone = [Server::start(&LITTLE_MEMORY)];
    check("alone", &alone[0], &alone);
    let cluster = Setup::steady(4).with_servers(&LITTLE_MEMORY).start();
    cluster.wait_until_settled();
    let members = cluster.members("k");
    let other = (0..4).find(|index| !members.contains(index)).unwrap();
    for (place, index) in [("primary", members[0]), ("backup", members[1]), ("no copy", other)] {
        check(place, &cluster.servers[index], &cluster.servers);
    }
}

/// Gives `k` a value of `len` bytes, and returns the reply to `GET k`.
fn store(server: &Server, len: usize) -> Vec<u8> {
    let value = "v".repeat(len);
    assert_eq!(Resp::connect(server.address()).ask(&["SET", "k", &value]), b"+OK\r\n");
    format!("${len}\r\n{value}\r\n").into_bytes()
}

/// Returns the peak resident memory of the server's process.
fn peak_len(server: &Server) -> usize {
    let path = format!("/proc/{}/status", server.pid().as_raw_nonzero());
    let status = fs::read_to_string(path).unwrap();
    let kib = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    kib.parse::<usize>().unwrap() * 1024
}

#[test]
fn a_pipeline_does_not_hold_all_its_large_values_in_memory() {
    const COUNT: usize = 100;
    at_each_kind_of_server(|place, server, all| {
        let expected = store(server, MIB);
        let mut connection = Resp::connect(server.address());
        for request in ["GET k", "GETEX k", "SET k other NX GET"] {
            let before: Vec<_> = all.iter().map(peak_len).collect();
            // In a cluster, every request after a write goes through the router.
            let mut requests = vec![request.to_owned(); COUNT];
            requests.insert(0, "SET first 1".to_owned());
            connection.send_together(&requests);
            assert_eq!(connection.reply(), b"+OK\r\n");
            assert!((0..COUNT).all(|_| connection.reply() == expected), "{place}: {request}");
            for (server, before) in all.iter().zip(before) {
                let grown_mib = peak_len(server).saturating_sub(before) / MIB;
                assert!(grown_mib < COUNT / 2, "{place}: {request} took {grown_mib} MiB");
            }
        }
    });
}

#[test]
fn a_pipeline_rewrites_large_values_in_order() {
    const LEN: usize = 300_000;
    const COUNT: usize = 100;
    at_each_kind_of_server(|place, server, _| {
        store(server, LEN);
        let mut connection = Resp::connect(server.address());
        let mut requests = vec!["APPEND k x".to_owned(); COUNT];
        requests.extend(["SET k 1", "INCR k"].map(str::to_owned));
        connection.send_together(&requests);
        let lens = (1..=COUNT).map(|count| format!(":{}\r\n", LEN + count));
        for expected in lens.chain(["+OK\r\n", ":2\r\n"].map(str::to_owned)) {
            assert_eq!(String::from_utf8_lossy(&connection.reply()), expected, "{place}");
        }
    });
}

#[test]
fn a_long_mget_in_a_cluster_ends_when_its_client_is_gone() {
    let cluster = Setup::steady(2).start();
    let server = &cluster.servers[0];
    store(server, MIB);
    let (mut gone, mut other) = (Resp::connect(server.address()), Resp::connect(server.address()));
    gone.send_together(&[format!("MGET{}", " k".repeat(500_000))]);
    eventually("the reply has begun", || figure(&server.ask("info"), "reply_bytes") > 0);
    drop(gone);
    eventually("one client is left", || other.words("CLIENT LIST").matches(" addr=").count() == 1);
}

#[test]
fn large_replies_wait_for_memory_while_small_ones_pass() {
    let requests: [(&[&str], &str); 4] = [
        (&["GET", "k"], ""),
        (&["GETEX", "k"], ""),
        (&["MGET", "k"], "*1\r\n"),
        (&["EVAL", "return redis.call('get', KEYS[1])", "1", "k"], ""),
    ];
    at_each_kind_of_server(|place, server, _| {
        let value = store(server, MIB);
        let waiting_count = || figure(&server.ask("info"), "reply_waiting");
        for (request, head) in requests {
            // These clients ask for more than their socket buffers hold, and do not read.
            let mut slow = [(); 2].map(|()| Resp::connect(server.address()));
            slow.iter_mut().for_each(|connection| (0..64).for_each(|_| connection.send(request)));
            eventually(&format!("{place}: {request:?} waits"), || waiting_count() == 1);
            let mut other = Resp::connect(server.address());
            assert_eq!(other.words("GET none"), "$-1\r\n");
            eventually("one of them still waits", || waiting_count() == 1);
            drop(slow);
            assert!(
                other.ask(request) == [head.as_bytes(), &value].concat(),
                "{place}: {request:?}"
            );
            eventually("all memory is given back", || {
                waiting_count() == 0 && figure(&server.ask("info"), "reply_bytes") == 0
            });
        }
    });
}

#[test]
fn a_list_of_twice_its_servers_memory_is_searched_trimmed_and_deleted_r53() {
    const COUNT: usize = 200;
    let server = Server::start(&["--sync", "never", "--cache-bytes", "8MiB"]);
    let mut client = Resp::connect(server.address());
    let element = "e".repeat(MIB);
    for count in 1..=COUNT {
        assert_eq!(client.ask(&["RPUSH", "list", &element]), format!(":{count}\r\n").as_bytes());
    }
    assert_eq!(client.number("RPUSH list end"), Some(201));
    assert_eq!(client.number("LPOS list end"), Some(200));
    assert_eq!(client.words("LTRIM list 100 -1"), "+OK\r\n");
    assert_eq!(client.number("LREM list 0 end"), Some(1));
    assert_eq!(client.number("DEL list"), Some(1));
    eventually("its pages are swept", || figure(&server.ask("info"), "pages") == 0);
    assert!(peak_len(&server) < COUNT * MIB / 2, "{} MiB", peak_len(&server) / MIB);
}
