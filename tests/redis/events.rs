//! Tests keyspace notifications across servers, through restarts and failures, and with users. The
//! differential test covers the events of each command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::shim::Shim;
use harness::{Cluster, Server, Setup, eventually, figure};

const NO_SYNC: [&str; 2] = ["--sync", "never"];
const GET: &str = "CONFIG GET notify-keyspace-events";

fn ask(server: &Server, requests: &str) -> String {
    Resp::connect(server.address()).last_of(requests)
}

fn switch(server: &Server, letters: &str) {
    let request = format!("CONFIG SET notify-keyspace-events {letters}");
    eventually("the setting is confirmed", || ask(server, &request) == "+OK");
}

fn subscriber(server: &Server, requests: &str) -> Resp {
    let mut client = Resp::connect(server.address());
    let reply = client.last_of(requests);
    assert!(reply.contains("subscribe"), "{reply}");
    client
}

/// Returns a cluster in which all servers have the latest map, so that a new setting takes effect
/// without a gap in the events.
fn settled(setup: Setup) -> Cluster {
    let cluster = setup.with_servers(&NO_SYNC).start();
    eventually("all have the map", || {
        let version = cluster.status().version.0;
        cluster
            .running()
            .all(|server| figure(&cluster.ask(server, "info"), "map_version") == version)
    });
    cluster
}

/// Asserts that the next keyspace messages are these keys' events. Only the order within each key
/// is checked.
fn assert_hears(subscriber: &mut Resp, expected: &[(&str, &str)]) {
    let expected: BTreeMap<_, Vec<_>> = expected
        .iter()
        .map(|(key, events)| ((*key).to_owned(), events.split(' ').map(str::to_owned).collect()))
        .collect();
    let mut heard = BTreeMap::<_, Vec<_>>::new();
    for _ in expected.values().flatten() {
        let message = subscriber.gist();
        let (key, event) = message.rsplit_once('@').unwrap().1.split_once(' ').unwrap();
        heard.entry(key.replace("__", "")).or_default().push(event.to_owned());
    }
    assert_eq!(heard, expected);
}

#[test]
fn a_subscriber_at_any_server_gets_each_write_once_on_every_execution_path_r70() {
    let standalone = Server::start(&[]);
    let cluster = settled(Setup::steady(4));
    for servers in [std::slice::from_ref(&standalone), &cluster.servers] {
        switch(&servers[0], "KAn");
        let mut all: Vec<_> =
            servers.iter().map(|it| subscriber(it, "PSUBSCRIBE __key*__:*")).collect();
        let requests = [
            "SET a 1 EX 900,INCR a,SETNX a 2,LPUSH a x",
            "MULTI,RPUSH l x,RENAME a b,LPOP l,EXEC",
            "EVAL redis.call('sadd','s',1) 0",
            "XADD x 1 f v,XGROUP CREATE x g 0,XREADGROUP GROUP g a STREAMS x >",
            "XGROUP CREATECONSUMER x g a,XGROUP CREATECONSUMER x g b",
            "SELECT 3,HSET h f v,MOVE h 0",
        ];
        for (requests, server) in requests.iter().zip(servers.iter().cycle()) {
            match requests.strip_prefix("EVAL") {
                Some(_) => Resp::connect(server.address()).words(requests),
                None => ask(server, requests),
            };
        }
        for line in ["put p 1", "delete p", "txn put t 1 put u 1"] {
            eventually(line, || servers.iter().any(|server| server.ask(line).contains("_success")));
        }
        // These concurrent transactions are executed in groups.
        thread::scope(|scope| {
            for server in servers.iter().cycle().take(12) {
                scope.spawn(|| ask(server, &["MULTI,LPUSH q x,INCR n,EXEC"; 5].join(",")));
            }
        });
        for subscriber in &mut all {
            assert_hears(
                subscriber,
                &[
                    ("0:a", "new set expire incrby rename_from"),
                    ("0:b", "new rename_to"),
                    ("0:l", "new rpush lpop del"),
                    ("0:s", "new sadd"),
                    ("0:x", "new xadd xgroup-create xgroup-createconsumer xgroup-createconsumer"),
                    ("3:h", "new hset move_from"),
                    ("0:h", "new move_to"),
                    ("0:p", "new set del"),
                    ("0:t", "new set"),
                    ("0:u", "new set"),
                    ("0:q", &format!("new{}", " lpush".repeat(60))),
                    ("0:n", &format!("new{}", " incrby".repeat(60))),
                ],
            );
            assert_eq!(subscriber.last_of("PING"), "pong ");
        }
    }
}

#[test]
fn event_classes_can_be_switched_under_load_without_disconnecting_a_subscriber_r70() {
    const WRITER_COUNT: usize = 6;
    let cluster = settled(Setup::steady(3));
    switch(&cluster.servers[0], "K$");
    let mut listener = subscriber(&cluster.servers[1], "PSUBSCRIBE __keyspace@0__:*");
    let is_over = AtomicBool::new(false);
    let write = |index: usize| {
        let mut client = Resp::connect(cluster.servers[index % 3].address());
        let mut count = 0_usize;
        while count == 0 || !is_over.load(Relaxed) {
            let requests = format!("MULTI,SET key{index} v,LPUSH list x,LPOP list,EXEC");
            count += usize::from(client.last_of(&requests) == "+OK :1 x");
        }
        count
    };
    let set_count: usize = thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITER_COUNT).map(|it| scope.spawn(move || write(it))).collect();
        for (server, letters) in cluster.servers.iter().cycle().zip(["KA", "K$"].repeat(20)) {
            switch(server, letters);
        }
        is_over.store(true, Relaxed);
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });

    // The events of one key arrive in order, so once this `set` has arrived, no earlier event of
    // the list is still in transit.
    assert_eq!(ask(&cluster.servers[0], "SET list mark"), "+OK");
    for _ in 0..=set_count {
        while !listener.gist().ends_with(" set") {}
    }
    // Events of disabled classes reach nobody.
    assert_eq!(ask(&cluster.servers[2], "DEL list,LPUSH list x,SET list v"), "+OK");
    assert_hears(&mut listener, &[("0:list", "set")]);
}

#[test]
fn each_expiry_of_a_counter_that_is_always_being_written_is_announced_r71() {
    let cluster = settled(Setup::steady(3));
    switch(&cluster.servers[0], "Kx");
    let mut listener = subscriber(&cluster.servers[1], "SUBSCRIBE __keyspace@0__:n");
    let life_count = AtomicUsize::new(0);
    thread::scope(|scope| {
        for server in cluster.servers.iter().cycle().take(9) {
            scope.spawn(|| {
                let mut client = Resp::connect(server.address());
                while life_count.load(Relaxed) < 10 {
                    if client.last_of("INCR n") == ":1" {
                        assert_eq!(client.last_of("PEXPIRE n 30"), ":1");
                        life_count.fetch_add(1, Relaxed);
                    }
                }
            });
        }
    });
    let expected = vec!["expired"; life_count.into_inner()].join(" ");
    assert_hears(&mut listener, &[("0:n", &expected)]);
    assert_eq!(listener.last_of("PING"), "pong ");
}

#[test]
fn keys_that_expire_together_are_each_announced_once_without_a_read_r71() {
    const COUNT: usize = 3000;
    let standalone = Server::start(&NO_SYNC);
    let cluster = settled(Setup::steady(3));
    for server in [&standalone, &cluster.servers[0]] {
        switch(server, "Ex");
        let mut listener = subscriber(server, "SUBSCRIBE __keyevent@1__:expired");
        // One slot gets more keys than one expiry step handles. There is also a collection, which
        // the sweeper may reach first.
        let mut keys: BTreeSet<_> = (0..COUNT).map(|n| format!("{{one}}{n}")).collect();
        keys.extend((0..100).map(|n| n.to_string()));
        let sets: Vec<_> = keys.iter().map(|key| format!("SET {key} v PX 500")).collect();
        ask(server, &format!("SELECT 1,SET stays v EX 900,{}", sets.join(",")));
        ask(server, &format!("SELECT 1,RPUSH list{},PEXPIRE list 1", " element".repeat(500)));
        keys.insert("list".into());
        while !keys.is_empty() {
            let message = listener.gist();
            assert!(keys.remove(message.rsplit(' ').next().unwrap()), "{message}");
        }
        // A write may replace the expired value before the periodic expiry finds it. The event must
        // still be sent.
        for write in ["SET k new", "INCR k", "MSET k 1 other 1"] {
            ask(server, "SELECT 1,SET k old PX 1");
            eventually("it has expired", || ask(server, "SELECT 1,EXISTS k") == ":0");
            ask(server, &format!("SELECT 1,{write}"));
            assert_eq!(listener.gist(), "message __keyevent@1__:expired k");
        }
        assert_eq!(listener.last_of("PING"), "pong ");
        assert_eq!(ask(server, "SELECT 1,DBSIZE"), ":3");
    }
}

#[test]
fn expired_fields_are_removed_and_announced_without_a_read_r73() {
    let standalone = Server::start(&NO_SYNC);
    let cluster = settled(Setup::steady(3));
    for server in [&standalone, &cluster.servers[0]] {
        // Expires more fields than one request removes, while notifications are off.
        let fields: Vec<_> = (0..1000).map(|n| format!("f{n}")).collect();
        ask(server, &format!("SELECT 1,HSET large {} v stays v", fields.join(" v ")));
        let usage = || ask(server, "SELECT 1,MEMORY USAGE large")[1..].parse::<u64>().unwrap();
        assert!(usage() > 10_000);
        ask(server, &format!("SELECT 1,HPEXPIRE large 1 FIELDS 1000 {}", fields.join(" ")));
        eventually("the pages are gone", || usage() < 1000);
        assert_eq!(ask(server, "SELECT 1,HKEYS large"), "stays");

        switch(server, "KA");
        let mut listener = subscriber(server, "PSUBSCRIBE __keyspace@0__:*");
        ask(server, "HSET some a 1 b 2,HPEXPIRE some 1 FIELDS 1 a");
        ask(server, "HSET all a 1,HPEXPIRE all 1 FIELDS 1 a");
        ask(server, "HSET key a 1,HEXPIRE key 900 FIELDS 1 a,PEXPIRE key 1");
        assert_hears(
            &mut listener,
            &[
                ("0:some", "hset hexpire hexpired"),
                ("0:all", "hset hexpire hexpired del"),
                ("0:key", "hset hexpire expire expired"),
            ],
        );
        assert_eq!(listener.last_of("PING"), "pong ");
    }
}

#[test]
fn a_dead_primary_disconnects_only_event_subscribers_and_learns_the_setting_later_r70() {
    let mut cluster = settled(Setup::of(3));
    switch(&cluster.servers[0], "E$");
    let mut of_events = subscriber(&cluster.servers[0], "SUBSCRIBE __keyevent@0__:set");
    let mut other = subscriber(&cluster.servers[0], "PSUBSCRIBE news*");
    cluster.servers[1].kill();
    assert!(of_events.next_frame(|_| None).is_ok_and(|frame| frame.is_none()));
    assert_eq!(other.last_of("PING"), "pong ");

    switch(&cluster.servers[2], "Kg");
    cluster.servers[1].start_again();
    eventually("it has the setting", || ask(&cluster.servers[1], GET).ends_with(" gK"));
}

#[test]
fn a_standalone_server_keeps_the_setting_and_announces_only_what_is_synced_r70() {
    let shim = Shim::new();
    let mut server = shim.launch().start();
    switch(&server, "KA");
    server.kill();
    server.start_again();
    assert_eq!(ask(&server, GET), "notify-keyspace-events AK");
    let mut listener = subscriber(&server, "PSUBSCRIBE __keyspace@0__:*");
    shim.delay_syncs(500);
    let sent_at = Instant::now();
    let mut client = Resp::connect(server.address());
    client.send(&["SET", "k", "v"]);
    assert_hears(&mut listener, &[("0:k", "set")]);
    assert!(sent_at.elapsed() >= Duration::from_millis(500));
    shim.delay_syncs(0);

    // A write of this many keys is voted on in parts (R69).
    let pairs: String = (0..17_000).map(|n| format!(" {n} v")).collect();
    assert_eq!(ask(&server, &format!("MSET{pairs}")), "+OK");
    assert_eq!((0..17_000).map(|_| listener.gist()).collect::<BTreeSet<_>>().len(), 17_000);
}

#[test]
fn a_user_gets_only_the_events_of_its_own_keys_and_databases_in_a_cluster_with_tls() {
    let secrets = Secrets::new(&["shop read=cart: db=1"]);
    let setup = Setup::steady(2).with_all(secrets.flags("TLS USERS SECRET"));
    let cluster = settled(setup.with_clients(secrets.config()));
    let tls = tls::Connector::new(secrets.path("certs/ca.pem"), None).unwrap();
    let login = |server: &Server, user: &str| {
        let mut client = Resp::open_encrypted(server.address(), &tls).unwrap();
        assert_eq!(client.last_of(&format!("AUTH {user} {user}-word")), "+OK");
        client
    };
    let mut root = login(&cluster.servers[0], "root");
    let mut shop = login(&cluster.servers[1], "shop");
    let request = "CONFIG SET notify-keyspace-events E$";
    assert!(shop.last_of(request).starts_with("-NOPERM"));
    eventually("the setting is confirmed", || root.last_of(request) == "+OK");
    assert_eq!(shop.last_of("PSUBSCRIBE __keyevent@*"), "psubscribe __keyevent@* :1");
    // A common hash tag keeps the events in order.
    root.last_of("SELECT 2,SET cart:{a} v,SELECT 1,SET secret:{a} v,SET cart:{a} v");
    assert_eq!(shop.gist(), "pmessage __keyevent@* __keyevent@1__:set cart:{a}");
}

#[test]
fn config_set_refuses_other_settings_and_names_their_flag() {
    let server = Server::start(&NO_SYNC);
    for (pairs, why) in [
        ("appendfsync always", "start kvserver with --sync instead"),
        ("notify-keyspace-events KA hz 5", "'hz') - only maxmemory, maxmemory-policy,"),
        ("notify-keyspace-events KQ", "Invalid event class"),
        ("notify-keyspace-events Km", "'m' is not supported"),
    ] {
        let reply = ask(&server, &format!("CONFIG SET {pairs}"));
        assert!(reply.starts_with("-ERR CONFIG SET failed") && reply.contains(why), "{reply}");
    }
    assert_eq!(ask(&server, GET), "notify-keyspace-events ");
}
