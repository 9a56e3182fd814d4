//! Tests that a connection's commands take effect in order (R30), and what that costs a pipeline.

use std::thread;

use harness::resp::Resp;
use harness::{Cluster, Server, Setup, figure};

use crate::redis::groups::together;

/// The databases of [`cluster_of`].
const SPREAD: u8 = 0;
const PINNED: u8 = 1;
const RELAXED: u8 = 2;

fn cluster_of(server_count: usize) -> Cluster {
    let cluster = Setup::steady(server_count).with_ecs(&[&format!("--pin={PINNED}")]).start();
    let relax = format!("CONFIG SET relaxed-databases {RELAXED}");
    assert_eq!(connect(&cluster.servers[0], SPREAD).words(&relax), "+OK\r\n");
    cluster
}

fn connect(server: &Server, database: u8) -> Resp {
    let mut connection = Resp::connect(server.address());
    assert_eq!(connection.words(&format!("SELECT {database}")), "+OK\r\n");
    connection
}

/// Returns by how much `work` increases the named counters of `info`, summed over all servers.
fn counter_increases<const N: usize>(
    cluster: &Cluster,
    names: [&str; N],
    work: impl FnOnce(),
) -> [u64; N] {
    let sums = || {
        let infos: Vec<_> = cluster.servers.iter().map(|server| server.ask("info")).collect();
        names.map(|name| infos.iter().map(|info| figure(info, name)).sum::<u64>())
    };
    let before = sums();
    work();
    let after = sums();
    std::array::from_fn(|index| after[index] - before[index])
}

/// Sets `key:0`, `key:1` and so on to their numbers, in one pipeline.
fn set_keys(connection: &mut Resp, count: usize) {
    let sets: Vec<_> = (0..count).map(|number| format!("SET key:{number} {number}")).collect();
    assert_eq!(together(connection, &sets), vec!["+OK\r\n"; count]);
}

/// Returns the number in the reply to a `GET`, or 0 if the key has no value.
fn number_in(reply: &str) -> usize {
    assert!(reply.starts_with('$'), "{reply:?}");
    reply.lines().nth(1).map_or(0, |digits| digits.parse().unwrap())
}

/// One client repeatedly sets a chain of keys, from the first to the last. Other clients read them
/// from the last to the first, so no key may have an older value than one that was read before it.
fn assert_chain_is_in_order(cluster: &Cluster, database: u8, key_count: usize) {
    let keys: Vec<_> = (0..key_count).map(|index| format!("chain:{key_count}:{index}")).collect();
    let gets: Vec<_> = keys.iter().rev().map(|key| format!("GET {key}")).collect();
    let write_chains = || {
        let mut writer = connect(&cluster.servers[0], database);
        for number in 1..=20 {
            let sets: Vec<_> = keys.iter().map(|key| format!("SET {key} {number}")).collect();
            assert_eq!(together(&mut writer, &sets), vec!["+OK\r\n"; key_count]);
        }
    };
    let mut readers: Vec<_> = cluster.servers.iter().map(|it| connect(it, database)).collect();
    thread::scope(|scope| {
        let writing = scope.spawn(write_chains);
        while !writing.is_finished() {
            for reader in &mut readers {
                let seen: Vec<_> = together(reader, &gets).iter().map(|it| number_in(it)).collect();
                assert!(seen.is_sorted(), "database {database}: {seen:?}");
            }
        }
    });
}

#[test]
fn nobody_sees_a_pointer_before_its_data_in_any_kind_of_database_r30() {
    for server_count in [3, 6] {
        let cluster = cluster_of(server_count);
        for database in [SPREAD, PINNED, RELAXED] {
            // Two writes execute one after the other. Twelve share a commit, and their reads are
            // one snapshot. Test both paths.
            for key_count in [2, 12] {
                assert_chain_is_in_order(&cluster, database, key_count);
            }
        }
    }
}

#[test]
fn a_spread_pipeline_shares_one_commit_and_a_pinned_or_relaxed_one_needs_no_vote_r68() {
    let cluster = cluster_of(3);
    let costs = |database| {
        let mut connection = connect(&cluster.servers[0], database);
        counter_increases(
            &cluster,
            ["groups", "group_members", "votes_cast", "transactions_committed"],
            || set_keys(&mut connection, 100),
        )
    };
    // Pinned and relaxed writes share batches at the primaries, which count as groups. So check
    // only votes and transactions.
    assert_eq!(costs(PINNED)[2..], [0, 0]);
    assert_eq!(costs(RELAXED)[2..], [0, 0]);
    let [group_count, member_count, ..] = costs(SPREAD);
    assert_eq!([group_count, member_count], [1, 100]);
}

#[test]
fn reads_of_other_servers_keys_are_one_snapshot_without_a_request_for_each_r151() {
    let cluster = cluster_of(6);
    for database in [SPREAD, RELAXED] {
        let mut connection = connect(&cluster.servers[0], database);
        set_keys(&mut connection, 100);
        let gets: Vec<_> = (0..100).map(|number| format!("GET key:{number}")).collect();
        let [forwarded_count, vote_count] =
            counter_increases(&cluster, ["requests_forwarded", "votes_cast"], || {
                let replies = together(&mut connection, &gets);
                assert!(replies.iter().map(|reply| number_in(reply)).eq(0..100), "{replies:?}");
            });
        // Without the snapshot, half of the reads would be forwarded. Allow a few, because servers
        // also forward reads of their own.
        assert!(forwarded_count < 20, "database {database}: {forwarded_count} requests");
        assert_eq!(vote_count, 0, "database {database}");
    }
}

#[test]
fn reads_of_large_values_fall_back_from_the_snapshot_and_keep_their_order_r151() {
    let cluster = cluster_of(6);
    let mut connection = connect(&cluster.servers[0], SPREAD);
    let value_of = |number: usize| number.to_string().repeat(if number < 10 { 1 } else { 40_000 });
    for number in 0..30 {
        assert_eq!(
            connection.ask(&["SET", &format!("key:{number}"), &value_of(number)]),
            b"+OK\r\n"
        );
    }
    let gets: Vec<_> = (0..30).map(|number| format!("GET key:{number}")).collect();
    for (number, reply) in together(&mut connection, &gets).iter().enumerate() {
        assert!(reply.lines().nth(1) == Some(&value_of(number)), "{number}: {reply:.80}");
    }
}
