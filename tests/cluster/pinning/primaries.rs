//! Tests that the primary of a pinned database moves to the server that receives its writes (R196).

use std::time::{Duration, Instant};

use harness::resp::Resp;
use harness::{Cluster, eventually};

use super::{client_of, pinned, sum_of};

/// The length of four rounds in which the ECS counts writes. A change of the primary needs two.
const FOUR_ROUNDS: Duration = Duration::from_secs(12);

/// The number of writes in one pipeline. With this many, even a busy machine reaches the rate that
/// wins a round.
const DEPTH: usize = 50;

fn hand_over_count(cluster: &Cluster) -> usize {
    cluster.ecs.log().matches("handed over").count()
}

/// Increments a counter through each client in turn, and checks that no write is lost or repeated.
fn write_in_turn(clients: &mut [Resp], count: &mut usize) {
    for client in clients {
        client.send_together(&vec!["INCR counter".to_owned(); DEPTH]);
        for _ in 0..DEPTH {
            *count += 1;
            assert_eq!(client.gist(), format!(":{count}"));
        }
    }
}

/// Writes through these servers until `condition` holds.
fn write_until(cluster: &Cluster, indexes: &[usize], mut condition: impl FnMut() -> bool) {
    let mut clients: Vec<_> =
        indexes.iter().map(|it| client_of(&cluster.servers[*it], 0)).collect();
    clients[0].last_of("DEL counter");
    let mut count = 0;
    eventually("the writes have had their effect", || {
        write_in_turn(&mut clients, &mut count);
        condition()
    });
}

#[test]
fn clients_at_all_servers_cause_no_hand_over_and_clients_at_one_cause_one_r196() {
    let mut cluster = pinned(3, "0");
    let first = cluster.primary("any");
    let busy = (first + 1) % 3;
    let count_before = hand_over_count(&cluster);

    let begun_at = Instant::now();
    write_until(&cluster, &[0, 1, 2], || begun_at.elapsed() > FOUR_ROUNDS);
    assert_eq!((cluster.primary("any"), hand_over_count(&cluster)), (first, count_before));

    write_until(&cluster, &[busy], || cluster.primary("any") == busy);
    cluster.wait_until_settled();
    // Allow a few forwarded requests, because servers also forward some reads of their own.
    eventually("the writes are no longer forwarded", || {
        let forwarded_before = sum_of(&cluster, "requests_forwarded");
        write_until(&cluster, &[busy], || true);
        sum_of(&cluster, "requests_forwarded") - forwarded_before < DEPTH as u64
    });
    assert_eq!((cluster.primary("any"), hand_over_count(&cluster)), (busy, count_before + 1));

    // The map keeps the preferred primary through restarts, even without any writes.
    cluster.ecs.kill();
    cluster.ecs.start_again();
    cluster.wait_until_settled();
    assert!(cluster.servers[busy].terminate().success());
    assert_ne!(cluster.primary("any"), busy);
    cluster.servers[busy].start_again();
    cluster.wait_until_settled();
    assert_eq!(cluster.primary("any"), busy);
}
