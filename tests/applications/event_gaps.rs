//! Tests that a gap in keyspace events disconnects only the subscribers that it affects (R164).

use std::collections::BTreeSet;
use std::thread;

use harness::Server;
use harness::applications::log_in;
use harness::resp::Resp;

use super::{add_store, assert_closed, forwarding_cluster};

/// Sets an application's `notify-keyspace-events` to `letters`, and returns a client of it that
/// subscribes to `event`.
fn subscriber(server: &Server, password: &str, letters: &str, event: &str) -> Resp {
    let mut client = log_in(server.address(), password);
    assert_eq!(client.last_of(&format!("CONFIG SET notify-keyspace-events {letters}")), "+OK");
    assert!(client.last_of(&format!("SUBSCRIBE __keyevent@0__:{event}")).contains("subscribe"));
    client
}

/// Returns a client that has cached the key `cached`.
fn cache(server: &Server, password: &str) -> Resp {
    let mut client = log_in(server.address(), password);
    assert_eq!(client.last_of("HELLO 3,CLIENT TRACKING ON,GET cached"), "_");
    client
}

#[test]
fn a_subscriber_misses_nothing_while_another_application_enables_new_key_events_r164() {
    let cluster = forwarding_cluster();
    let first = &cluster.servers[0];
    let [noisy, quiet] = ["noisy", "quiet"].map(|name| add_store(first, name));
    let mut subscribers: Vec<_> =
        cluster.servers.iter().map(|server| subscriber(server, &quiet, "E$", "set")).collect();
    let mut cache = cache(&cluster.servers[1], &quiet);

    // The classes of events that a write reports are fixed when it begins. These writes are slow,
    // so that some are in progress whenever the setting changes.
    let script = "for i = 1, 3000000 do end redis.call('set', KEYS[1], 1)";
    let mut keys = BTreeSet::new();
    thread::scope(|scope| {
        let mut writers: Vec<_> =
            cluster.servers.iter().map(|server| log_in(server.address(), &quiet)).collect();
        let mut write = || {
            for writer in &mut writers {
                let key = format!("k{}", keys.len());
                writer.send(&["EVAL", script, "1", &key]);
                keys.insert(key);
            }
            writers.iter_mut().for_each(|writer| assert_eq!(writer.reply(), b"$-1\r\n"));
        };
        write();
        let mut neighbour = log_in(first.address(), &noisy);
        let switching =
            scope.spawn(move || neighbour.last_of("CONFIG SET notify-keyspace-events En"));
        while !switching.is_finished() {
            write();
        }
        assert_eq!(switching.join().unwrap(), "+OK");
    });
    let messages: BTreeSet<_> =
        keys.iter().map(|key| format!("message __keyevent@0__:set {key}")).collect();
    for subscriber in &mut subscribers {
        assert_eq!(keys.iter().map(|_| subscriber.gist()).collect::<BTreeSet<_>>(), messages);
    }
    assert_eq!(log_in(first.address(), &quiet).last_of("SET cached 1"), "+OK");
    assert_eq!(cache.gist(), "invalidate cached");
}

#[test]
fn too_many_events_disconnect_only_the_subscribers_and_caches_of_their_database_r164() {
    let cluster = forwarding_cluster();
    let [first, second] = [&cluster.servers[0], &cluster.servers[1]];
    let [noisy, quiet] = ["noisy", "quiet"].map(|name| add_store(first, name));
    let mut ended = vec![cache(second, &noisy)];
    ended.extend([first, second].map(|server| subscriber(server, &noisy, "E$", "set")));
    let mut kept = [first, second].map(|server| subscriber(server, &quiet, "E$", "set"));
    let mut kept_cache = cache(second, &quiet);

    // Together, the events of this key exceed 16 MiB.
    let script = "for i = 1, 18000 do redis.call('set', KEYS[1], i) end";
    let reply = log_in(first.address(), &noisy).ask(&["EVAL", script, "1", &"k".repeat(1000)]);
    assert_eq!(String::from_utf8_lossy(&reply), "$-1\r\n");
    ended.iter_mut().for_each(assert_closed);

    assert_eq!(log_in(first.address(), &quiet).last_of("SET cached 1"), "+OK");
    for subscriber in &mut kept {
        assert_eq!(subscriber.gist(), "message __keyevent@0__:set cached");
    }
    assert_eq!(kept_cache.gist(), "invalidate cached");
}
