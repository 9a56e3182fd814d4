//! Tests migrations from a Redis Cluster whose primaries change meanwhile, or whose certificate
//! lacks their addresses.

use super::events::Migration;
use super::{Redis, Running, ask, kvclient, standalone};
use harness::cluster::free_address;
use harness::secrets::Secrets;
use harness::{eventually, folder, has_command, peer, skip};
use std::net::SocketAddr;
use std::path::Path;

/// Starts two nodes, of which the first has all hash slots and 100 keys.
fn two_nodes(program: &Path) -> [Redis; 2] {
    let buses = [(); 2].map(|()| free_address().port());
    let mut nodes = buses.map(|bus| {
        let flags =
            format!("--cluster-enabled yes --cluster-port {bus} --notify-keyspace-events EA");
        Redis::of(program, &flags, folder())
    });
    let second = nodes[1].address;
    nodes[0].write("CLUSTER ADDSLOTSRANGE 0 16383");
    nodes[0].write(&format!("CLUSTER MEET {} {} {}", second.ip(), second.port(), buses[1]));
    for node in &mut nodes {
        eventually("the cluster serves", || {
            let info = node.connection.words("CLUSTER INFO");
            let is_known = !node.connection.words("CLUSTER NODES").contains("handshake");
            info.contains("cluster_state:ok") && info.contains("known_nodes:2") && is_known
        });
    }
    set_all(&mut nodes, "old");
    nodes
}

/// Sets each of the keys at the node that owns it.
fn set_all(nodes: &mut [Redis], value: &str) {
    for key in 0..100 {
        let request = format!("SET {key} {value}");
        eventually("a node takes the key", || {
            nodes.iter_mut().any(|node| node.connection.last_of(&request) == "+OK")
        });
    }
}

fn wait_for_all(target: SocketAddr, value: &str) {
    let request = (0..100).fold("MGET".to_owned(), |words, key| format!("{words} {key}"));
    eventually("all changes are copied", || ask(target, &request) == [value; 100].join(" "));
}

#[test]
fn a_planned_failover_is_followed_and_an_unplanned_one_makes_the_lag_unknown_r86() {
    if !has_command("redis-server") {
        return skip("the source is Debian's package redis-server");
    }
    let mut nodes = two_nodes("redis-server".as_ref());
    let id = nodes[0].connection.last_of("CLUSTER MYID");
    nodes[1].write(&format!("CLUSTER REPLICATE {id}"));
    let wait_for = |node: &mut Redis, state: &str| {
        eventually(state, || node.connection.words("INFO replication").contains(state));
    };
    wait_for(&mut nodes[1], "master_link_status:up");
    let server = standalone();
    let target = server.address();
    let follower = Migration { nodes: &[nodes[0].address], target, options: "" }.follow();

    eventually("the replica takes over", || {
        nodes[1].connection.words("CLUSTER FAILOVER");
        nodes[1].connection.words("INFO replication").contains("role:master")
    });
    wait_for(&mut nodes[0], "master_link_status:up");
    set_all(&mut nodes, "new");
    wait_for_all(target, "new");
    follower.wait_for_lag("0 keys");

    // Nothing proves that the new primary has the last writes of the one that was lost.
    let [mut first, second] = nodes;
    drop(second);
    first.write("CLUSTER FAILOVER TAKEOVER");
    follower.wait_for_lag("not known, because the source may have lost data");
}

#[test]
fn slots_that_valkey_moves_without_any_event_are_followed_r111() {
    let Some(program) = peer("valkey9") else { return };
    let mut nodes = two_nodes(&program);
    let server = standalone();
    let addresses = nodes.each_ref().map(|node| node.address);
    let way = Migration { nodes: &addresses, target: server.address(), options: "" };
    let follower = way.follow();
    let id = nodes[1].connection.last_of("CLUSTER MYID");
    nodes[0].write(&format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 8000 NODE {id}"));
    // The key `b` is in hash slot 3300.
    eventually("the slots have moved", || nodes[0].connection.words("GET b").starts_with("-MOVED"));
    eventually("the new primary knows", || nodes[1].connection.words("GET b") == "$-1\r\n");

    // Only the new primary gets writes, so the follower receives no events and is never redirected.
    let mut moved = (0..100).collect::<Vec<_>>();
    moved.retain(|key| nodes[1].connection.last_of(&format!("SET {key} new")) == "+OK");
    assert!(moved.len() > 25);
    way.wait_until_equal();
    follower.wait_for_lag("0 keys");
    way.finish();
}

#[test]
fn nodes_that_are_announced_by_address_may_have_the_certificate_of_the_named_host() {
    let secrets = Secrets::new(&[]);
    secrets.self_sign_as("localhost", (-1, 1), false);
    let [port, bus] = [(); 2].map(|()| free_address().port());
    let [ca, cert, key] =
        ["certs/ca.pem", "certs/server.pem", "certs/server.key"].map(|name| secrets.path(name));
    let flags = format!(
        "--cluster-enabled yes --cluster-port {bus} --cluster-announce-ip 127.0.0.1 --notify-keyspace-events EA
        --tls-cluster yes --tls-port {port} --tls-cert-file {cert} --tls-key-file {key} --tls-ca-cert-file {ca} --tls-auth-clients no"
    );
    let Some(mut node) = Redis::start(&flags) else { return };
    node.write("CLUSTER ADDSLOTSRANGE 0 16383");
    eventually("the cluster serves", || node.connection.last_of("SET a 1") == "+OK");
    let server = standalone();
    let start = |words: &str, host: &str| {
        let words = format!("{words} rediss://{host}:{port} --redis-tls-ca {ca}");
        Running::start(&mut kvclient(server.address(), &words))
    };
    start("import --follow", "127.0.0.1").ends(1, "its certificate");
    let _follower = start("import --follow", "localhost").says("caught up");
    start("import --finish", "localhost").ends(0, "finished");
    assert_eq!(ask(server.address(), "GET a"), "1");
}
