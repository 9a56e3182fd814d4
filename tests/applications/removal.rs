//! Tests that a removed application leaves nothing behind for the next owner of its name or its
//! databases (R126).

use harness::applications::{add, log_in};
use harness::resp::Resp;
use harness::{Server, eventually};

use super::{assert_closed, forwarding_cluster};

/// Adds applications until only one database is free.
fn fill_all_but_one(admin: &mut Resp) {
    for (name, count) in [("a", 16), ("b", 16), ("c", 15)] {
        add(admin, name, &format!(r#"{{"kind":"store","database_count":{count}}}"#));
    }
}

#[test]
fn the_next_owner_of_a_database_finds_nothing_and_loses_nothing_r126() {
    let cluster = forwarding_cluster();
    let [here, there] = [0, 1].map(|index| cluster.servers[index].address());
    let mut admin = Resp::connect(here);
    fill_all_but_one(&mut admin);
    let old = add(&mut admin, "shop", r#"{"kind":"store","event_letters":"KA"}"#);
    let mut client = log_in(there, &old);
    client.ask(&["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)"]);
    let sha = client.last_of("SET k 1,HSET h f 1,SCRIPT LOAD return(1)");
    let mut worker = log_in(there, &old);
    worker.send(&["BLPOP", "jobs", "0"]);
    eventually("the worker waits", || client.last_of("CLIENT LIST").contains("flags=b"));

    // A client keeps writing until its connection is closed.
    let writer = std::thread::spawn(move || {
        (0..)
            .take_while(|count| client.try_ask(&["SET", &format!("k{count}"), "1"]).is_ok())
            .count()
    });
    assert_eq!(admin.last_of("APP REMOVE shop"), "+OK");
    assert_eq!(admin.last_of("APP REMOVE shop"), "-ERR there is no application shop");

    let new = add(&mut admin, "shop", r#"{"kind":"store"}"#);
    assert!(admin.words("APP LIST").contains(r#""databases":[63]"#));
    writer.join().unwrap();
    let mut next = log_in(there, &new);
    for (request, reply) in [
        ("DBSIZE", ":0"),
        ("FUNCTION LIST", ""),
        (&format!("SCRIPT EXISTS {sha}"), ":0"),
        ("CONFIG GET notify*", "notify-keyspace-events "),
        ("RPUSH jobs 1", ":1"),
    ] {
        assert_eq!(next.last_of(request), reply, "{request}");
    }
    assert_closed(&mut worker);
    assert_eq!(next.last_of("LLEN jobs"), ":1");
}

#[test]
fn bad_names_and_options_are_refused_with_their_cause() {
    let server = Server::start(&[]);
    let mut admin = Resp::connect(server.address());
    for (name, options, cause) in [
        ("Shop", r#"{"kind":"store"}"#, "small letters"),
        ("default", r#"{"kind":"store"}"#, "no application can be called default"),
        ("mymaster", r#"{"kind":"store"}"#, "a master for Sentinel clients"),
        ("shop", "{}", "needs a kind"),
        ("shop", r#"{"kind":"store","colour":1}"#, "unknown field `colour`"),
        ("shop", r#"{"kind":"store","database_count":0}"#, "1 to 16 databases"),
        ("shop", r#"{"kind":"store","event_letters":"q"}"#, "Invalid event class"),
        ("shop", r#"{"adopted":[16]}"#, "cannot adopt database 16"),
    ] {
        let refusal = admin.words(&format!("APP RESERVE {name} {options}"));
        assert!(refusal.starts_with("-ERR") && refusal.contains(cause), "{refusal}");
    }
    assert_eq!(admin.last_of("APP LIST"), "[]");
}
