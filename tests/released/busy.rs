//! Tests opening the folders of released clusters that were killed during transactions and a join
//! (R155).
//!
//! `make_busy.py` wrote these folders. Their file `transfers` lists what the clients sent. Today's
//! servers must have every acknowledged transfer, and every other transfer either completely or not
//! at all.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bitcask::SlotId;
use bitcask::reserved::PREFIX;
use harness::binaries::top;
use harness::copies::{assert_equal, wait_until_tidy};
use harness::resp::Resp;
use harness::{Cluster, Launch, Server, eventually, figure, kvclient, records};

use super::types::ask;
use super::{RELEASED, copy_of, ecs_on, server_folders, start_servers, wait_for_format_level};

/// A line of the file `transfers`.
struct Transfer {
    client: i64,
    from: i64,
    to: i64,
    amount: i64,
    was_acknowledged: bool,
}

impl Transfer {
    fn parse(line: &str) -> Self {
        let words: Vec<_> = line.split(' ').collect();
        let [client, from, to, amount] = [0, 1, 2, 3].map(|index| words[index].parse().unwrap());
        Self { client, from, to, amount, was_acknowledged: words[4] == "acknowledged" }
    }
}

/// Returns the busy folders of the releases from the first with transactions up to 0.1.14.
pub(super) fn busy_folders() -> impl Iterator<Item = PathBuf> {
    RELEASED[2..6].iter().map(|commit| top().join("tests/released").join(commit).join("busy"))
}

/// Returns the number in a key, or 0 if the key does not exist.
fn number_in(client: &mut Resp, key: &str) -> i64 {
    let reply = String::from_utf8(ask(client, &format!("GET {key}"))).unwrap();
    if reply == "$-1\r\n" {
        return 0;
    }
    reply.lines().nth(1).and_then(|it| it.parse().ok()).expect(&reply)
}

/// Asserts that `server` has the balances that follow from the transfers in `folder`.
pub(super) fn assert_transfers(folder: &Path, server: &Server) {
    let lines = fs::read_to_string(folder.join("transfers")).unwrap();
    let mut by_client = BTreeMap::<_, Vec<_>>::new();
    for transfer in lines.lines().map(Transfer::parse) {
        by_client.entry(transfer.client).or_default().push(transfer);
    }

    let connection = &mut Resp::connect(server.address());
    let mut balances = BTreeMap::new();
    for (client, transfers) in by_client {
        let done_count = usize::try_from(number_in(connection, &format!("count{client}"))).unwrap();
        assert!(done_count <= transfers.len(), "{folder:?}: client {client} has sent fewer");
        for (index, transfer) in transfers.iter().enumerate() {
            let is_done = index < done_count;
            assert!(is_done || !transfer.was_acknowledged, "{folder:?}: {client} has lost {index}");
            let amount = if is_done { transfer.amount } else { 0 };
            *balances.entry(transfer.from).or_insert(0) -= amount;
            *balances.entry(transfer.to).or_insert(0) += amount;
        }
    }
    assert!(balances.len() > 20, "only {} accounts", balances.len());
    for (account, balance) in balances {
        let key = format!("account{account}");
        assert_eq!(number_in(connection, &key), balance, "{folder:?}: {key}");
    }
}

/// Returns the number of transaction votes in the folder of a stopped server.
fn vote_count(folder: &Path) -> usize {
    // Works on a copy, because opening a folder may change it.
    let copy = copy_of(folder);
    let store = records::open(copy.path()).unwrap();
    let slots = SlotId::all().filter(|slot| store.has_slot(*slot));
    let names = slots.flat_map(|slot| records::read(&store, slot).unwrap().into_keys());
    names.filter(|name| matches!(name.strip_prefix(&PREFIX), Some([b'v', ..]))).count()
}

fn wait_until_votes_end(cluster: &Cluster) {
    eventually("no vote is open", || {
        cluster.running().all(|server| figure(&server.ask("info"), "votes_open") == 0)
    });
}

#[test]
fn a_cluster_that_was_killed_during_transactions_and_a_join_opens_intact_r155() {
    for folder in busy_folders() {
        let copy = copy_of(&folder);
        let servers = server_folders(copy.path());
        assert!(servers.iter().any(|server| vote_count(server) > 0), "{folder:?} has no vote");
        let mut cluster = ecs_on(copy.path()).start_only();
        assert!(cluster.status().slots.with_learner > 0, "{folder:?} has no learner");

        start_servers(&mut cluster, &servers);
        wait_for_format_level(&cluster);
        assert_transfers(&folder, &cluster.servers[0]);
        cluster.wait_until_level();
        wait_until_votes_end(&cluster);
        assert_transfers(&folder, &cluster.servers[3]);
        cluster.running().for_each(wait_until_tidy);
        assert_equal(&mut cluster);
    }
}

#[test]
fn the_copies_of_a_released_ring_without_zones_are_spread_over_its_new_zones() {
    let folder = busy_folders().next().unwrap();
    let copy = copy_of(&folder);
    let mut cluster = ecs_on(copy.path()).start_only();
    for (server, zone) in server_folders(copy.path()).iter().zip(["east", "east", "east", "west"]) {
        cluster.start_server(Launch::new(&["--zone", zone]).on(server));
    }
    wait_for_format_level(&cluster);
    cluster.wait_until_level();
    let zones = cluster.status().zones;
    assert!(zones.iter().any(|zone| zone.name == "east" && zone.slots_at_risk > 0), "{zones:?}");

    let server = &cluster.servers[0];
    eventually("the sizes are known", || kvclient(server, &["cluster", "spread"]).code() == 0);
    eventually("the west has all slots", || {
        cluster.status().zones.iter().all(|zone| zone.slots_at_risk == 0)
    });
    assert_transfers(&folder, server);
}
