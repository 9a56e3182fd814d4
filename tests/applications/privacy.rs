//! Tests that an application sees a Redis of its own, with its own database numbers, events,
//! scripts and settings (R121, R122).

use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::{Server, eventually};

use super::{add_store, assert_closed, forwarding_cluster, pin};

fn subscriber(server: &Server, password: &str, request: &str) -> Resp {
    let mut client = log_in(server.address(), password);
    assert!(client.last_of(request).contains("subscribe"));
    client
}

#[test]
fn an_application_sees_a_standalone_redis_with_its_own_numbers_and_limit_r121() {
    let cluster = forwarding_cluster();
    let password = add_store(&cluster.servers[0], "shop");
    for server in &cluster.servers {
        let mut client = log_in(server.address(), &password);
        let mut monitor = log_in(server.address(), &password);
        assert_eq!(monitor.last_of("MONITOR"), "+OK");
        assert_eq!(client.last_of("SELECT 1,SET k v"), "+OK");
        assert!(monitor.gist().contains(" [0 ") && monitor.gist().contains(" [1 "));
        assert!(client.last_of("CLIENT INFO").contains(" db=1 "));
        let keyspace = "# Keyspace db1:keys=1,expires=0,avg_ttl=0 ";
        eventually("the key is counted", || client.last_of("INFO keyspace") == keyspace);
        let info = client.last_of("INFO");
        for field in ["redis_mode:standalone", "cluster_enabled:0", "maxmemory:1073741824"] {
            assert!(info.contains(field), "{info}");
        }
        assert!(client.last_of("CLUSTER INFO").contains("cluster support disabled"));
        assert_eq!(client.last_of("CONFIG GET databases"), "databases 2");
        let refusal = client.last_of("CONFIG SET maxmemory-policy allkeys-lru");
        assert!(refusal.contains("kvclient app set shop --policy"), "{refusal}");
        assert!(client.last_of("SELECT 2").starts_with("-ERR DB index is out of range; "));
        assert!(server.log().contains("`kvclient app set shop --databases 3` adds it"));

        let mut plain = Resp::connect(server.address());
        assert_eq!(plain.last_of("INFO keyspace"), "# Keyspace ");
        assert_eq!(plain.last_of("SELECT 17"), "-ERR DB index is out of range");
        assert_eq!(plain.last_of("FLUSHALL"), "+OK");
        assert_eq!(client.last_of("SELECT 1,GET k"), "v");
    }
}

#[test]
fn a_subscriber_without_select_hears_its_application_in_every_database_r122() {
    let cluster = forwarding_cluster();
    let password = add_store(&cluster.servers[0], "chat");
    let mut listener = subscriber(&cluster.servers[0], &password, "SUBSCRIBE room");
    for server in &cluster.servers {
        let mut client = log_in(server.address(), &password);
        assert_eq!(client.last_of("SELECT 1,PUBLISH room hello"), ":1");
        assert_eq!(listener.gist(), "message room hello");
    }
}

#[test]
fn each_subscriber_gets_the_event_classes_and_database_numbers_of_its_own_application_r122() {
    let cluster = forwarding_cluster();
    let [first, second] = [&cluster.servers[0], &cluster.servers[1]];
    let mut plain = Resp::connect(first.address());
    assert_eq!(plain.last_of("CONFIG SET notify-keyspace-events Eg"), "+OK");
    let mut plain_listener = Resp::connect(second.address());
    plain_listener.last_of("PSUBSCRIBE __key*");
    let mut all = [("lists", "Kl"), ("strings", "E$")].map(|(name, letters)| {
        let password = add_store(first, name);
        let mut client = log_in(first.address(), &password);
        assert_eq!(client.last_of(&format!("CONFIG SET notify-keyspace-events {letters}")), "+OK");
        (client, subscriber(second, &password, "PSUBSCRIBE __key*"))
    });
    assert_eq!(plain.last_of("CONFIG GET notify*"), "notify-keyspace-events gE");
    assert_eq!(all[0].0.last_of("CONFIG GET notify*"), "notify-keyspace-events lK");

    // The events of one key arrive in order. So a listener's next message shows that it has not
    // received the events that are not meant for it.
    let writes = "SELECT 1,SET k 1,DEL k,RPUSH k 1,DEL k";
    for _ in 0..2 {
        for client in all.iter_mut().map(|(client, _)| client).chain([&mut plain]) {
            assert_eq!(client.last_of(writes), ":1");
        }
        assert_eq!(all[0].1.gist(), "pmessage __key* __keyspace@1__:k rpush");
        assert_eq!(all[1].1.gist(), "pmessage __key* __keyevent@1__:set k");
        for _ in 0..2 {
            assert_eq!(plain_listener.gist(), "pmessage __key* __keyevent@1__:del k");
        }
    }

    // The applications' events do not depend on the setting of the shared databases.
    assert_eq!(plain.ask(&["CONFIG", "SET", "notify-keyspace-events", ""]), b"+OK\r\n");
    assert_eq!(all[1].0.last_of("SET later 1"), "+OK");
    assert_eq!(all[1].1.gist(), "pmessage __key* __keyevent@1__:set later");
}

#[test]
fn a_large_flush_or_placement_change_invalidates_no_cache_or_watch_of_a_neighbour_r122() {
    let cluster = forwarding_cluster();
    let server = &cluster.servers[0];
    let [noisy, quiet] = ["noisy", "quiet"].map(|name| add_store(server, name));
    let [mut noisy_cache, mut quiet_cache] = [&noisy, &quiet].map(|password| {
        let mut client = log_in(cluster.servers[1].address(), password);
        assert_eq!(client.last_of("SET watched 1"), "+OK");
        assert_eq!(client.last_of("HELLO 3,CLIENT TRACKING ON,GET k,WATCH watched"), "+OK");
        client
    });

    // With this many keys, a flush writes one record for each slot instead of one for each key.
    let mut writer = log_in(server.address(), &noisy);
    let fill = "for i = 1, 10001 do redis.call('set', '{tag}' .. i, '') end";
    assert_eq!(writer.ask(&["EVAL", fill, "1", "{tag}"]), b"$-1\r\n");
    assert_eq!(writer.last_of("FLUSHALL,DBSIZE"), ":0");
    while noisy_cache.gist() != "invalidate _" {}
    pin(&cluster, 16);
    assert_eq!(log_in(cluster.servers[1].address(), &noisy).last_of("SET k 2"), "+OK");

    assert_eq!(quiet_cache.last_of("MULTI,PING,EXEC"), "+PONG");
    assert_eq!(log_in(server.address(), &quiet).last_of("SET k 2"), "+OK");
    assert_eq!(quiet_cache.gist(), "invalidate k");
}

#[test]
fn functions_and_loaded_scripts_are_private_to_an_application_at_all_servers_r122() {
    let cluster = forwarding_cluster();
    let password = add_store(&cluster.servers[0], "shop");
    let [mut here, mut there] = [0, 1].map(|it| log_in(cluster.servers[it].address(), &password));
    let sha = here.last_of("SCRIPT LOAD return(7)");
    assert_eq!(there.last_of(&format!("EVALSHA {sha} 0")), ":7");
    let mut plain = Resp::connect(cluster.servers[1].address());
    assert_eq!(plain.last_of(&format!("SCRIPT FLUSH,SCRIPT EXISTS {sha}")), ":0");
    assert_eq!(there.last_of(&format!("SCRIPT EXISTS {sha}")), ":1");

    let library = |name: &str, len: usize| {
        let comment = "-".repeat(len);
        format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 1 end) {comment}"
        )
    };
    assert_eq!(here.ask(&["FUNCTION", "LOAD", &library("a", 1000 << 10)]), b"$1\r\na\r\n");
    assert_eq!(there.last_of("FCALL a 0"), ":1");
    assert_eq!(plain.last_of("FCALL a 0"), "-ERR Function not found");
    let refusal = there.ask(&["FUNCTION", "LOAD", &library("b", 24 << 10)]);
    assert_eq!(refusal, b"-ERR all libraries have at most 1048576 bytes together\r\n");
}

#[test]
fn adopted_databases_keep_their_keys_functions_and_old_clients_r127() {
    let server = Server::start(&[]);
    let mut old = Resp::connect(server.address());
    old.ask(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nredis.register_function('f', function() return 1 end)",
    ]);
    assert_eq!(old.last_of("SELECT 3,SET k three,SELECT 4,SET k four"), "+OK");
    let mut old_listener = Resp::connect(server.address());
    assert_eq!(old_listener.last_of("SELECT 3,SUBSCRIBE room"), "subscribe room :1");

    let password = add(&mut Resp::connect(server.address()), "shop", r#"{"adopted":[4,3]}"#);
    let mut new = log_in(server.address(), &password);
    assert_eq!([new.last_of("GET k"), new.last_of("SELECT 1,GET k")], ["four", "three"]);
    assert_eq!(new.last_of("FCALL f 0"), ":1");
    assert_eq!(new.last_of("CONFIG GET maxmemory"), "maxmemory 0");

    // The adopted databases' old clients and the application's clients share their channels.
    // Clients of other databases no longer reach them.
    let mut new_listener = subscriber(&server, &password, "SUBSCRIBE room");
    assert_eq!(Resp::connect(server.address()).last_of("PUBLISH room shared"), ":0");
    for (client, text) in [(&mut old, "old"), (&mut new, "new")] {
        assert_eq!(client.last_of(&format!("PUBLISH room {text}")), ":2");
        for listener in [&mut old_listener, &mut new_listener] {
            assert_eq!(listener.gist(), format!("message room {text}"));
        }
    }
}

#[test]
fn open_connections_see_an_added_database_and_are_closed_when_one_is_removed_r126() {
    let server = Server::start(&[]);
    let mut admin = Resp::connect(server.address());
    let password = add(&mut admin, "shop", r#"{"kind":"store","event_letters":"E$"}"#);
    let mut client = log_in(server.address(), &password);
    let mut listener = subscriber(&server, &password, "PSUBSCRIBE __key*");
    let set_count = |admin: &mut Resp, count: u8| {
        let options = format!(r#"{{"database_count":{count}}}"#);
        admin.words(&format!("APP RESERVE shop {options}"));
        admin.words(&format!("APP SET shop {options}"))
    };
    assert!(set_count(&mut admin, 2).contains(r#""databases":[16,17],"reserved":[]"#));
    assert_eq!(client.last_of("SELECT 1,SET k 1"), "+OK");
    assert_eq!(listener.gist(), "pmessage __key* __keyevent@1__:set k");

    assert_eq!(set_count(&mut admin, 1), "-ERR database 1 of shop has keys; flush it first\r\n");
    assert_eq!(client.last_of("FLUSHDB"), "+OK");
    assert!(set_count(&mut admin, 1).contains(r#""databases":[16],"reserved":[]"#));
    assert_closed(&mut client);
}
