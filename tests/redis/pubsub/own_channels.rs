//! Tests that a database can have its own channels, so that applications do not receive each
//! other's messages (R104).

use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually};

const SETTING: &str = "own-channels-databases";

fn client_of(server: &Server, database: u8) -> Resp {
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of(&format!("SELECT {database}")), "+OK");
    client
}

fn subscriber(server: &Server, database: u8, request: &str) -> Resp {
    let mut client = client_of(server, database);
    assert!(client.last_of(request).contains("subscribe"));
    client
}

fn separate(server: &Server, databases: &str) {
    assert_eq!(client_of(server, 0).ask(&["CONFIG", "SET", SETTING, databases]), b"+OK\r\n");
}

/// Returns a cluster of four servers, so that one of them has no copy of the setting.
fn cluster() -> Cluster {
    let cluster = Setup::of(4).with_servers(&["--sync=never"]).start();
    cluster.wait_until_settled();
    cluster
}

#[test]
fn messages_of_a_database_with_its_own_channels_reach_only_its_subscribers_r104() {
    let cluster = cluster();
    let server = |index: u8| &cluster.servers[usize::from(index)];
    let mut named = [0, 1, 2, 3].map(|it| subscriber(server(it), it, "SUBSCRIBE room"));
    let mut matching = [0, 1, 2, 3].map(|it| subscriber(server(3 - it), it, "PSUBSCRIBE ro*"));
    separate(server(0), "1,2");

    // Publishes in each possible way, at each server. A forwarded script runs at its key's primary.
    let script = "return redis.call('publish', 'room', ARGV[1])";
    for (database, hearers) in [(1, &[1][..]), (2, &[2]), (0, &[0, 3]), (3, &[0, 3])] {
        let count = 2 * hearers.len();
        let text = format!("from{database}");
        for server in &cluster.servers {
            let mut client = client_of(server, database);
            let publish = format!("PUBLISH room {text}");
            assert_eq!(client.last_of(&publish), format!(":{count}"));
            assert_eq!(
                client.last_of(&format!("MULTI,SET k v,{publish},EXEC")),
                format!("+OK :{count}")
            );
            assert_eq!(
                client.ask(&["EVAL", script, "1", "k", &text]),
                format!(":{count}\r\n").as_bytes()
            );
        }
        for &hearer in hearers {
            for _ in 0..3 * cluster.servers.len() {
                assert_eq!(named[hearer].gist(), format!("message room {text}"));
                assert_eq!(matching[hearer].gist(), format!("pmessage ro* room {text}"));
            }
        }
    }
    named.iter_mut().chain(&mut matching).for_each(|it| assert_eq!(it.last_of("PING"), "pong "));

    separate(server(1), "");
    cluster
        .servers
        .iter()
        .for_each(|it| assert_eq!(client_of(it, 1).last_of("PUBLISH room x"), ":8"));
}

#[test]
fn pubsub_queries_and_scripts_use_the_selected_database_and_events_reach_all_r104() {
    let server = Server::start(&["--sync=never"]);
    let _subscribers = [
        subscriber(&server, 1, "SUBSCRIBE one"),
        subscriber(&server, 1, "SSUBSCRIBE shard"),
        subscriber(&server, 1, "PSUBSCRIBE c*"),
        subscriber(&server, 0, "SUBSCRIBE zero"),
    ];
    separate(&server, "1");
    let mut client = client_of(&server, 0);
    for (requests, reply) in [
        ("CONFIG GET own-channels-databases", "own-channels-databases 1"),
        ("PUBSUB CHANNELS", "zero"),
        ("PUBSUB NUMPAT", ":0"),
        ("PUBSUB NUMSUB one zero", "one :0 zero :1"),
        ("SPUBLISH shard m", ":0"),
        ("MULTI,SELECT 1,PUBLISH one m,PUBLISH zero m,EXEC", "+OK :1 :0"),
        ("PUBSUB CHANNELS", "one"),
        ("PUBSUB NUMPAT", ":1"),
        ("PUBSUB SHARDCHANNELS", "shard"),
        ("SPUBLISH shard m", ":1"),
    ] {
        assert_eq!(client.last_of(requests), reply, "{requests}");
    }

    // From its 17th channel on, a script counts the receivers with a list of all subscriptions.
    let script = "local sum = 0 for _, database in ipairs{1, 0} do redis.call('select', database) \
                  for i = 1, 20 do sum = sum + redis.call('publish', 'c' .. i, 'm') end end return sum";
    assert_eq!(client.ask(&["EVAL", script, "0"]), b":20\r\n");

    let mut listener = subscriber(&server, 1, "SUBSCRIBE __keyevent@0__:set");
    client.last_of("CONFIG SET notify-keyspace-events EA,SELECT 0,SET k v");
    assert_eq!(listener.gist(), "message __keyevent@0__:set k");

    for list in ["16", "-1", "one", "1;2"] {
        let reply = client.words(&format!("CONFIG SET {SETTING} {list}"));
        assert!(reply.contains("expected numbers from 0 to 15"), "{list}: {reply}");
    }
}

#[test]
fn invalidations_and_changes_of_the_master_reach_a_database_with_its_own_channels_r104() {
    let mut cluster = cluster();
    separate(&cluster.servers[0], "1,2");
    let ask = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    let master = client_of(&cluster.servers[0], 0).last_of(ask);
    let is_master = |server: &Server| master.ends_with(&format!(" {}", server.address().port()));
    let old = cluster.servers.iter().position(is_master).unwrap();
    let server = &cluster.servers[(old + 1) % 4];

    // Clients often keep their connection for invalidations in a different database from their
    // keys.
    let mut listener = client_of(server, 2);
    let id = listener.number("CLIENT ID").unwrap();
    listener.last_of("SUBSCRIBE __redis__:invalidate");
    let mut reader = client_of(server, 1);
    reader.last_of(&format!("CLIENT TRACKING ON REDIRECT {id},GET k"));
    client_of(&cluster.servers[old], 1).last_of("SET k v");
    assert_eq!(listener.gist(), "message __redis__:invalidate k");

    let mut sentinel = subscriber(server, 1, "SUBSCRIBE +switch-master");
    // On a busy machine the master may have changed by now.
    let is_still_named = reader.last_of(ask) == master;
    cluster.servers[old].kill();
    if is_still_named {
        let start = format!("message +switch-master mymaster {master} ");
        eventually("the change is announced", || sentinel.gist().starts_with(&start));
    }
}

#[test]
fn a_server_that_restarts_or_joins_keeps_the_channels_apart_from_its_first_request_r104() {
    let mut cluster = cluster();
    separate(&cluster.servers[0], "1");
    let publish_at = |cluster: &Cluster, index: usize| {
        let server = &cluster.servers[index];
        let _other = subscriber(server, 0, "SUBSCRIBE room");
        assert_eq!(client_of(server, 1).last_of("PUBLISH room m"), ":0", "server {index}");
    };
    for index in 0..4 {
        cluster.servers[index].terminate();
        cluster.servers[index].start_again();
        publish_at(&cluster, index);
        cluster.wait_until_settled();
    }
    let joined = cluster.start_server(cluster.launch());
    eventually("it has a map", || {
        Resp::connect(cluster.servers[joined].address()).last_of("PING") == "+PONG"
    });
    publish_at(&cluster, joined);
}
