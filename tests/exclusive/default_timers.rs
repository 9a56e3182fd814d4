//! Tests a large request, a backlog and many clients with the default timeouts. Most other tests of
//! these loads use longer timeouts, which would hide work that stalls a server until it is replaced
//! (P9).

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Cluster, Setup};

use super::large_requests::{use_many_keys, use_many_pages};
use crate::cluster::liveness::assert_nobody_accused;
use crate::redis::groups::together;
use crate::redis::large_requests::assert_numbers;
use crate::redis::sweeps::await_pages;

fn connect(cluster: &Cluster, index: usize) -> Resp {
    Resp::connect(cluster.servers[index % cluster.servers.len()].address())
}

#[test]
fn thousands_of_keys_and_tens_of_megabytes_in_one_request_get_no_server_removed_r62() {
    // A debug build needs several times as long for a script.
    let cluster = Setup::of(3).with_servers(&["--max-script-ms", "30000"]).start();
    use_many_keys(&mut connect(&cluster, 0));
    use_many_pages(&mut connect(&cluster, 0));
    assert_nobody_accused(&cluster);
}

#[test]
fn building_and_draining_a_backlog_of_20_000_jobs_gets_no_server_removed_r55() {
    const BATCH_COUNT: usize = 40;
    const JOB_COUNT: usize = 500;
    let cluster = Cluster::of(3);
    let jobs = |batch: usize| {
        let numbers = batch * JOB_COUNT..(batch + 1) * JOB_COUNT;
        numbers.map(|number| format!("{number:0400}")).collect::<Vec<_>>().join(" ")
    };
    let mut producer = connect(&cluster, 0);
    for batch in 0..BATCH_COUNT {
        let length = producer.last_of(&format!("RPUSH queue {}", jobs(batch)));
        assert_eq!(length, format!(":{}", (batch + 1) * JOB_COUNT));
    }
    // Pop half of the jobs, and then trim the others off with one command.
    for batch in 0..BATCH_COUNT / 2 {
        let taken = connect(&cluster, batch).last_of(&format!("LPOP queue {JOB_COUNT}"));
        assert!(taken == jobs(batch), "batch {batch}: {taken:.100}");
    }
    assert_eq!(producer.last_of("LTRIM queue -1 -1"), "+OK");
    assert_numbers(&mut producer, &[("LLEN queue", 1), ("DEL queue", 1)]);
    await_pages(&cluster.servers, 0);
    assert_nobody_accused(&cluster);
}

#[test]
fn three_hundred_concurrent_producers_are_each_served_once_and_get_no_server_removed_r66() {
    let cluster = Cluster::of(3);
    let mut clients: Vec<_> = (0..300).map(|index| connect(&cluster, index)).collect();
    for client in &mut clients {
        together(client, &["MULTI", "SADD queues q", "LPUSH queue:a job"]);
    }
    for client in &mut clients {
        client.send(&["EXEC"]);
    }
    let length = |client: &mut Resp| {
        let reply = client.gist();
        reply.rsplit(':').next().unwrap().parse::<u32>().expect(&reply)
    };
    assert_eq!(BTreeSet::from_iter(clients.iter_mut().map(length)), (1..=300).collect());
    assert_nobody_accused(&cluster);
}
