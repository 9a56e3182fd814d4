//! Tests that a failed write stops the later writes of its pipeline, in any slot (R183).

use harness::resp::Resp;
use harness::{Cluster, Setup, eventually};

/// Returns a cluster in which one server has stopped, so that only that server's slots refuse
/// writes. Also returns a key in such a slot, a key in another slot, and the index of a running
/// server.
fn with_slots_that_lack_copies() -> (Cluster, String, String, usize) {
    let flags = ["--min-copies", "3", "--rejoin-grace-ms", "3600000"];
    let mut cluster = Setup::steady(5).with_ecs(&flags).start();
    let keys: Vec<_> = (0..100).map(|number| format!("key{number}")).collect();
    let stopped = cluster.members(&keys[0])[2];
    let pointer = keys.iter().find(|key| !cluster.members(key).contains(&stopped)).unwrap().clone();
    let asked = cluster.primary(&pointer);
    cluster.servers[stopped].terminate();
    let mut client = Resp::connect(cluster.servers[asked].address());
    eventually("only one of the keys is refused", || {
        client.words(&format!("SET {} v", keys[0])).starts_with("-NOREPLICAS")
            && client.last_of(&format!("SET {pointer} old")) == "+OK"
    });
    (cluster, keys[0].clone(), pointer, asked)
}

/// Sends requests in one write, and returns the first word of each reply.
fn first_words(client: &mut Resp, pipeline: &str) -> String {
    let requests: Vec<_> = pipeline.split(',').map(str::to_owned).collect();
    client.send_together(&requests);
    let first_word = |_| client.gist().split(' ').next().unwrap().to_owned();
    requests.iter().map(first_word).collect::<Vec<_>>().join(" ")
}

#[test]
fn no_write_or_message_follows_a_write_whose_slot_lacks_copies_r183() {
    let (cluster, data, pointer, asked) = with_slots_that_lack_copies();
    let client = &mut Resp::connect(cluster.servers[asked].address());
    for (pipeline, expected) in [
        ("SET <data> v,SET <pointer> new,GET <pointer>", "-NOREPLICAS -NOREPLICAS old"),
        ("SET <data> v,DEL <pointer>,PUBLISH news ready", "-NOREPLICAS -NOREPLICAS -NOREPLICAS"),
        ("MSET <data> v other v,PING,APPEND <pointer> v", "-NOREPLICAS +PONG -NOREPLICAS"),
        ("SET <data> v,MULTI,SET <pointer> new,EXEC", "-NOREPLICAS +OK +QUEUED -NOREPLICAS"),
        ("SET <data> v,FLUSHDB", "-NOREPLICAS -NOREPLICAS"),
        ("SET <pointer> old,SET <data> v,SET <pointer> new", "+OK -NOREPLICAS -NOREPLICAS"),
        // Redis also continues after this kind of error.
        ("INCR <pointer>,SET <pointer> old", "-ERR +OK"),
    ] {
        let pipeline = pipeline.replace("<data>", &data).replace("<pointer>", &pointer);
        assert_eq!(first_words(client, &pipeline), expected, "{pipeline}");
        assert_eq!(client.last_of(&format!("GET {pointer}")), "old", "{pipeline}");
    }

    // In the line protocol, a transaction is ordered with respect to all other requests.
    let mut line = cluster.servers[asked].connect();
    for (first, second, refusal) in [
        (format!("txn put {data} v"), format!("txn put {pointer} new"), "txn_error"),
        (format!("txn put {data} v"), format!("put {pointer} new"), "put_error"),
        (format!("put {data} v"), format!("txn put {pointer} new"), "txn_error"),
    ] {
        line.send(format!("{first}\n{second}\n"));
        line.line();
        let reply = line.line();
        assert!(reply.starts_with(refusal), "{first}, {second}: {reply}");
        assert_eq!(line.ask(&format!("put {pointer} old")), format!("put_update {pointer}"));
    }
}

#[test]
fn a_blocking_pop_does_not_restart_a_pipeline_whose_write_has_timed_out_r183() {
    let mut cluster = Cluster::steady(3);
    let dead = cluster.primary("data");
    let client = &mut Resp::connect(cluster.servers[(dead + 1) % 3].address());
    cluster.ecs.kill();
    cluster.servers[dead].kill();
    client.send_together(&["SET data v", "BLPOP jobs 0", "SET pointer v"].map(str::to_owned));
    let reply = client.gist();
    assert!(reply.starts_with('-'), "{reply}");
    let refusal = "-ERR the command was not executed: an earlier write of its pipeline has failed";
    assert_eq!([client.gist(), client.gist()], [refusal; 2]);
}
