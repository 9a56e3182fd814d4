//! Tests that a user who is limited by `db=` cannot access other databases, even as an
//! administrator.

use harness::Server;
use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::secrets::Secrets;

fn user(server: &Server, name: &str) -> Resp {
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of(&format!("AUTH {name} {name}-word")), "+OK");
    client
}

#[test]
fn an_administrator_of_one_database_cannot_make_another_evictable_or_see_its_clients() {
    let secrets = Secrets::new(&["four read write admin db=4", "plain read write admin db=0-15"]);
    let server = secrets.server("USERS");
    let mut root = user(&server, "root");
    let password = add(&mut root, "shop", r#"{"kind":"store"}"#);
    let mut shop = log_in(server.address(), &password);
    assert_eq!(
        root.last_of("CONFIG SET notify-keyspace-events Ex,CACHE SET 1 0 noeviction,SELECT 1"),
        "+OK"
    );

    let mut four = user(&server, "four");
    for request in [
        "CACHE SET 1 1kb allkeys-lru",
        "CACHE RESET 1",
        "CACHE DURABILITY 1 relaxed",
        "CONFIG SET maxmemory-policy allkeys-lru",
        "CONFIG SET maxmemory 1kb",
        "CONFIG SET own-channels-databases 1",
        "CONFIG SET notify-keyspace-events Kg",
        "APP LIST",
    ] {
        assert!(four.last_of(request).starts_with("-NOPERM"), "{request}");
    }
    for request in [
        "CACHE SET 4 1gb allkeys-lru",
        "CONFIG SET maxmemory-policy noeviction",
        "CONFIG SET notify-keyspace-events ExKg",
    ] {
        assert_eq!(four.last_of(request), "+OK", "{request}");
    }
    assert!(!four.last_of("CACHE STATUS").contains("noeviction"));
    assert_eq!(four.last_of("CLIENT LIST").matches("id=").count(), 1);
    assert_eq!(four.last_of("CLIENT KILL TYPE normal"), ":0");

    // Permission for all shared databases still gives no access to an application's databases.
    let mut plain = user(&server, "plain");
    assert_eq!(shop.last_of("SET k 1"), "+OK");
    assert_eq!(plain.last_of("FLUSHALL"), "+OK");
    assert!(plain.last_of("APP USE shop").starts_with("-NOPERM"));
    assert_eq!(plain.last_of("CLIENT KILL USER shop"), ":0");
    assert_eq!(plain.last_of("MONITOR"), "+OK");
    assert_eq!(shop.last_of("GET k"), "1");
    assert_eq!(root.last_of("ECHO seen"), "seen");
    assert!(plain.gist().ends_with(r#""ECHO" "seen""#));
    assert!(root.last_of("CLIENT LIST").contains("db=16"));
}

#[test]
fn a_user_cannot_access_the_channels_of_a_database_that_it_may_not_use_r104() {
    let secrets = Secrets::new(&["two read write db=2"]);
    let server = secrets.server("USERS");
    let mut root = user(&server, "root");
    let mut early = user(&server, "two");
    assert_eq!(early.last_of("SUBSCRIBE room"), "subscribe room :1");
    assert_eq!(root.last_of("CONFIG SET own-channels-databases 0,PUBLISH room secret"), ":0");

    let mut two = user(&server, "two");
    let refusal = "NOPERM this user has no permissions to access database 0";
    for request in [
        "PUBLISH room x",
        "SUBSCRIBE room",
        "PSUBSCRIBE *",
        "SSUBSCRIBE room",
        "PUBSUB CHANNELS",
        "EVAL return(redis.call('publish','room','x')) 0",
    ] {
        assert!(two.words(request).contains(refusal), "{request}");
    }
    assert_eq!(two.last_of("SELECT 2,PUBLISH room x"), ":0");

    // The user receives the events of its own database without `SELECT`.
    assert_eq!(root.last_of("CONFIG SET notify-keyspace-events E$"), "+OK");
    assert_eq!(early.last_of("PSUBSCRIBE __key*"), "psubscribe __key* :2");
    assert_eq!(two.last_of("SET k 1"), "+OK");
    assert_eq!(early.gist(), "pmessage __key* __keyevent@2__:set k");
}
