//! Tests pub/sub across servers, with slow subscribers, failures and users. `replies/pubsub.txt`
//! tests the replies.

mod own_channels;

use std::fs::{self, File};
use std::process::Stdio;
use std::thread;
use std::time::Instant;

use rustix::process::Signal;

use harness::resp::Resp;
use harness::secrets::{Secrets, until_logged};
use harness::shim::Shim;
use harness::tool::Group;
use harness::{Cluster, Server, Setup, eventually, has_command, run, skip};

const NO_SYNC: [&str; 2] = ["--sync", "never"];

fn cluster() -> Cluster {
    Setup::of(3).with_servers(&NO_SYNC).start()
}

fn subscriber(server: &Server, request: &str) -> Resp {
    let mut client = Resp::connect(server.address());
    let reply = client.last_of(request);
    assert!(reply.contains("subscribe"), "{reply}");
    client
}

#[test]
fn each_publishers_messages_reach_all_servers_in_order_and_are_counted() {
    const COUNT: usize = 600;
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let mut all: Vec<_> = cluster.running().map(|it| subscriber(it, "SUBSCRIBE c")).collect();
    thread::scope(|scope| {
        for (name, server) in cluster.running().enumerate() {
            scope.spawn(move || {
                // Every tenth message is published in a transaction over several slots.
                let request = |n| match n % 10 {
                    0 => format!("MULTI,SET a{n} v,SET b{n} v,PUBLISH c {name}:{n},EXEC"),
                    _ => format!("PUBLISH c {name}:{n}"),
                };
                let requests: Vec<_> = (0..COUNT).map(request).collect();
                Resp::connect(server.address()).last_of(&requests.join(","));
            });
        }
    });
    for subscriber in &mut all {
        let mut next = [0; 3];
        for _ in 0..3 * COUNT {
            let message = subscriber.gist();
            let (name, n) = message.strip_prefix("message c ").unwrap().split_once(':').unwrap();
            let next = &mut next[name.parse::<usize>().unwrap()];
            assert_eq!(n, next.to_string());
            *next += 1;
        }
        assert_eq!(subscriber.last_of("PING"), "pong ");
    }
    let _others = [1, 2].map(|at| subscriber(&cluster.servers[at], "PSUBSCRIBE c*,SSUBSCRIBE s"));
    let mut client = Resp::connect(cluster.servers[0].address());
    for (requests, reply) in [
        ("PUBLISH c m", ":5"),
        ("SPUBLISH s m", ":2"),
        ("MULTI,INCR k,PUBLISH c m,EXEC", ":1 :5"),
        ("PUBSUB NUMSUB c d", "c :3 d :0"),
        ("PUBSUB CHANNELS", "c"),
        ("PUBSUB NUMPAT", ":1"),
        ("PUBSUB SHARDCHANNELS", "s"),
        ("PUBSUB SHARDNUMSUB s", "s :2"),
    ] {
        assert_eq!(client.last_of(requests), reply, "{requests}");
    }
    assert!(client.words("INFO stats").contains("pubsub_channels:1\r\npubsub_patterns:0"));
    assert!(client.words("CLIENT LIST TYPE pubsub").contains(" flags=P db=0 sub=1 psub=0 ssub=0 "));
    assert_eq!(client.number("CLIENT KILL TYPE pubsub"), Some(1));
    eventually("it is unsubscribed", || client.last_of("PUBSUB NUMSUB c") == "c :2");
}

#[test]
fn a_message_is_sent_only_after_the_sync_and_not_if_its_script_is_undone_r56() {
    let shim = Shim::new();
    let server = shim.launch().with_flags(["--max-script-ms=200".into()]).start();
    let (mut listener, mut client) =
        (subscriber(&server, "SUBSCRIBE c"), Resp::connect(server.address()));
    let endless = "redis.call('publish', 'c', 'undone') while true do end";
    assert!(client.ask(&["EVAL", endless, "0"]).starts_with(b"-ERR"));
    for requests in ["MULTI,SET k v,PUBLISH c done,EXEC", "SET k v,PUBLISH c done"] {
        let requests: Vec<_> = requests.split(',').map(str::to_owned).collect();
        shim.delay_syncs(500);
        let sent_at = Instant::now();
        client.send_together(&requests);
        assert_eq!(listener.gist(), "message c done");
        assert!(sent_at.elapsed().as_millis() >= 500, "it has not waited for the sync");
        requests.iter().for_each(|_| _ = client.reply());
    }
}

#[test]
fn a_message_is_sent_once_although_the_primary_of_its_transaction_dies() {
    const COUNT: usize = 400;
    let mut cluster = cluster();
    let primary = cluster.primary("k");
    let own = cluster.servers[(primary + 1) % 3].address();
    let mut listener = subscriber(&cluster.servers[(primary + 2) % 3], "SUBSCRIBE k");
    let publisher = thread::spawn(move || {
        let mut client = Resp::connect(own);
        let script = "redis.call('publish', 'k', redis.call('incr', 'k')) return 1";
        let replies = (0..COUNT).map(|_| client.ask(&["EVAL", script, "1", "k"]));
        replies.filter(|reply| reply == b":1\r\n").count()
    });
    (1..=50).for_each(|n| assert_eq!(listener.gist(), format!("message k {n}")));
    cluster.servers[primary].kill();
    let count = publisher.join().unwrap();
    (51..=count).for_each(|n| assert_eq!(listener.gist(), format!("message k {n}")));
    assert_eq!(listener.last_of("PING"), "pong ");
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_and_blocks_nobody() {
    let server = Server::start(&NO_SYNC);
    let [_slow, mut fast] = [(); 2].map(|()| subscriber(&server, "SUBSCRIBE c"));
    let (mut client, payload) = (Resp::connect(server.address()), "m".repeat(1 << 20));
    let mut publish = || {
        let reply = client.ask(&["PUBLISH", "c", &payload]);
        assert!(fast.reply().len() > payload.len());
        reply
    };
    // The limit is 32 MiB, on top of what the kernel's buffers hold.
    let count = (0..100).take_while(|_| publish() == b":2\r\n").count();
    assert!((33..100).contains(&count), "{count}");
    eventually("it is logged", || server.log().contains("too many messages wait for it"));
}

#[test]
fn a_hung_server_loses_no_message_below_the_limit_and_drops_its_subscribers_above_it_r56() {
    // The long rejoin timeout keeps the hung server from being replaced.
    let cluster =
        Setup::of(3).with_servers(&NO_SYNC).with_ecs(&["--rejoin-grace-ms", "600000"]).start();
    let [own, other, hung] = &cluster.servers[..] else { unreachable!() };
    let (mut steady, mut paused) =
        (subscriber(other, "SUBSCRIBE c"), subscriber(hung, "SUBSCRIBE c"));
    let mut client = Resp::connect(own.address());
    assert_eq!(client.last_of("PUBLISH c 0"), ":2");
    hung.pause();
    // If each of these requests waited for the hung server, the test would take minutes.
    (1..500).for_each(|n| assert_ne!(client.last_of(&format!("PUBLISH c {n}")), ":2"));
    hung.signal(Signal::CONT);
    for listener in [&mut steady, &mut paused] {
        (0..500).for_each(|n| assert_eq!(listener.gist(), format!("message c {n}")));
    }
    hung.pause();
    let payload = "m".repeat(1 << 20);
    (0..66).for_each(|_| assert_eq!(client.ask(&["PUBLISH", "other", &payload]), b":0\r\n"));
    until_logged(hung, "disconnected 1 subscribers", || hung.signal(Signal::CONT));
    assert!(paused.try_reply().is_err());
    assert_eq!(steady.last_of("PING"), "pong ");
}

#[test]
fn subscribers_stay_when_another_server_dies_and_get_its_messages_when_it_is_back() {
    let mut cluster = cluster();
    let mut listener = subscriber(&cluster.servers[0], "SUBSCRIBE c");
    let publish = |server: &Server| Resp::connect(server.address()).last_of("PUBLISH c m");
    assert_eq!(publish(&cluster.servers[2]), ":1");
    cluster.servers[2].kill();
    assert_eq!(publish(&cluster.servers[1]), ":1");
    cluster.servers[2].start_again();
    assert_eq!(publish(&cluster.servers[2]), ":1");
    (0..3).for_each(|_| assert_eq!(listener.gist(), "message c m"));
}

#[test]
fn a_user_has_the_same_permissions_for_a_channel_as_for_the_key_of_that_name() {
    const REFUSED: &str = "-NOPERM this user has no permissions to access one of the";
    let secrets = Secrets::new(&["shop read=cart: write=cart:", "reader read"]);
    let server = secrets.server("USERS");
    let login = |user| {
        let mut client = Resp::connect(server.address());
        assert_eq!(client.last_of(&format!("AUTH {user} {user}-word")), "+OK");
        client
    };
    let (mut shop, mut reader, mut listener) = (login("shop"), login("reader"), login("shop"));
    for requests in [
        "PUBLISH other m",
        "SPUBLISH other m",
        "SUBSCRIBE cart:1 other",
        "SSUBSCRIBE other",
        "PSUBSCRIBE cart*",
        "PSUBSCRIBE car?:*",
        "PUBSUB NUMSUB other",
    ] {
        assert!(shop.last_of(requests).starts_with(REFUSED), "{requests}");
    }
    assert!(shop.last_of("MULTI,PUBLISH other m,EXEC").starts_with("-EXECABORT"));
    let script = "return redis.call('publish', ARGV[1], 'm')";
    assert!(shop.ask(&["EVAL", script, "0", "other"]).starts_with(REFUSED.as_bytes()));
    assert!(reader.last_of("PUBLISH cart:1 m").starts_with(REFUSED));
    assert_eq!(reader.last_of("SUBSCRIBE other,SUBSCRIBE cart:2"), "subscribe cart:2 :2");
    assert_eq!(shop.last_of("PUBSUB CHANNELS"), "cart:2");
    assert_eq!(listener.last_of("PSUBSCRIBE cart:*"), "psubscribe cart:* :1");
    assert_eq!(shop.ask(&["EVAL", script, "0", "cart:1"]), b":1\r\n");
    assert_eq!(listener.gist(), "pmessage cart:* cart:1 m");

    secrets.edit_users(|text| text.replace("read=cart:", "read=basket:"));
    eventually("it gets no more", || shop.last_of("PUBLISH cart:1 m") == ":0");
    while listener.try_reply().is_ok() {}
    eventually("its pattern has gone with it", || shop.last_of("PUBSUB NUMPAT") == ":0");
}

#[test]
fn messages_and_permissions_cross_a_cluster_with_tls_and_users() {
    if !has_command("redis-cli") {
        return skip("`redis-cli` is needed");
    }
    let secrets = Secrets::new(&["shop read=cart: write=cart:"]);
    let setup = Setup::steady(3).with_all(secrets.flags("TLS USERS SECRET")).with_servers(&NO_SYNC);
    let cluster = setup.with_clients(secrets.config()).start();
    let cli = |server: &Server, words: &str| {
        let login = "--tls --cacert certs/ca.pem --user shop --pass shop-word";
        secrets.command(&format!("redis-cli -p {} {login} {words}", server.address().port()))
    };
    let heard = File::create(secrets.path("heard")).unwrap();
    let mut listener = cli(&cluster.servers[0], "subscribe cart:news");
    let _listener = Group::spawn(listener.stdout(heard).stderr(Stdio::null()));
    let heard = || fs::read_to_string(secrets.path("heard")).unwrap();
    eventually("it has subscribed", || heard().contains("subscribe"));
    for server in cluster.running() {
        let said = |words: &str| run(&mut cli(server, words)).stdout;
        assert_eq!(said("publish cart:news plain"), "1\n");
        // At two of the servers, the script is forwarded to a server that does not know its user.
        let script = "eval redis.call('publish',ARGV[1],'scripted')return(1) 1 cart:1";
        assert!(said(&format!("{script} secret")).contains("NOPERM"));
        assert_eq!(said(&format!("{script} cart:news")), "1\n");
    }
    let all = "message\ncart:news\nplain\nmessage\ncart:news\nscripted\n".repeat(3);
    eventually("it has heard all", || heard() == format!("subscribe\ncart:news\n1\n{all}"));
}

#[test]
fn a_subscriber_never_counts_as_idle_and_channel_names_have_a_length_limit() {
    let server =
        Server::start(&["--sync", "never", "--idle-timeout-s", "1", "--max-key-bytes", "8"]);
    let mut listener = subscriber(&server, "SUBSCRIBE 12345678");
    let mut idle = Resp::connect(server.address());
    for request in ["SUBSCRIBE 123456789", "PSUBSCRIBE 12345678*", "PUBLISH 123456789 m"] {
        assert_eq!(idle.last_of(request), "-ERR a channel or pattern has at most 8 bytes");
    }
    assert!(idle.try_reply().is_err());
    assert_eq!(listener.last_of("PING"), "pong ");
}
