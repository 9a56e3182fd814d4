//! Tests a server whose disk cannot hold a pinned database. The server must get all other copies,
//! and must not fill up (R115).

use std::fs;

use harness::cluster::SLOT_COUNT;
use harness::disk::{Mount, SMALL_DISK_FLAGS, SMALL_DISK_LEN};
use harness::resp::Resp;
use harness::{Cluster, Launch, Setup, eventually, figure, is_root, kvclient, skip};

const MIB: usize = 1 << 20;

fn small_disk() -> Option<Mount> {
    if !is_root() {
        skip("mounting a small disk needs root");
        return None;
    }
    Some(Mount::memory(SMALL_DISK_LEN))
}

/// Starts a cluster with `mib_count` MiB in the pinned database 1, and some keys in database 0.
fn start_filled(setup: Setup, mib_count: usize) -> Cluster {
    let setup = setup.with_servers(&["--sync=never"]);
    let cluster = setup.with_ecs(&["--pin=1", "--rejoin-grace-ms=1000"]).start();
    await_puts(&cluster);
    let mut client = pinned_client(&cluster);
    let value = vec![b'v'; MIB];
    for number in 0..mib_count {
        let key = format!("large{number}");
        eventually("it is stored", || client.ask(&[b"SET", key.as_bytes(), &value]) == b"+OK\r\n");
    }
    eventually("the ECS knows its size", || {
        cluster.status().pinned[0].bytes >= (mib_count * MIB / 32 * 31) as u64
    });
    cluster
}

fn pinned_client(cluster: &Cluster) -> Resp {
    let mut client = Resp::connect(cluster.servers[0].address());
    assert_eq!(client.last_of("SELECT 1"), "+OK");
    client
}

/// Waits until database 0 has accepted puts in all slots.
fn await_puts(cluster: &Cluster) {
    let mut client = Resp::connect(cluster.servers[0].address());
    for number in 0..100 {
        let request = format!("APPEND key{number} more");
        eventually("a put is taken", || client.last_of(&request).starts_with(':'));
    }
}

/// Waits until only the pinned database lacks a copy, and is reported as waiting for free space.
fn await_shortage(cluster: &Cluster) {
    eventually("all other slots have their copies", || {
        let status = cluster.status();
        let slot = status.pinned[0].slot;
        status.slots.complete == usize::from(SLOT_COUNT) - 1
            && status.slots.with_learner == 0
            && status.shortages.iter().map(|it| &it.slots).eq([&vec![(slot, slot)]])
    });
}

#[test]
fn a_replacement_gets_no_copy_that_its_disk_cannot_hold_until_it_fits_r115() {
    let Some(disk) = small_disk() else { return };
    let mut cluster = start_filled(Setup::of(3), SMALL_DISK_LEN / MIB);
    cluster.servers[2].kill();
    let launch = Launch::new(&SMALL_DISK_FLAGS).on(&disk.path().join("data"));
    let small = cluster.start_server(launch.with_flags(["--standby".to_owned()]));
    let address = cluster.servers[small].address();
    eventually("the old server is off the ring, and the new one is seen", || {
        let status = cluster.status();
        let is_new = |it: &cluster::coordinator::ServerStatus| it.address == address.to_string();
        status.ring_server_count() == 2 && status.servers.iter().any(|it| is_new(it) && it.is_seen)
    });
    let ask = |words: &[&str]| kvclient(&cluster.servers[0], &[&["cluster"], words].concat());
    let slot = cluster.status().pinned[0].slot;
    let warning = format!("{address} has no space for slot {slot} (pinned database 1)");
    let plan = ask(&["plan", "join", &address.to_string()]).succeeded();
    assert!(plan.stdout.contains(&warning), "{plan:?}");

    cluster.order("join", address);
    await_shortage(&cluster);
    for verb in ["status", "plan"] {
        let shown = ask(&[verb]).succeeded();
        assert!(shown.stdout.contains(&warning), "{shown:?}");
    }
    assert_eq!(ask(&["health"]).code(), 1);
    await_puts(&cluster);
    let server = &cluster.servers[small];
    assert!(figure(&server.ask("info"), "disk_bytes") < MIB as u64);
    assert!(!server.log().contains("disk full"), "{}", server.log());

    let keys: String = (4..SMALL_DISK_LEN / MIB).map(|it| format!(" large{it}")).collect();
    assert_eq!(pinned_client(&cluster).last_of(&format!("DEL{keys}")), ":44");
    cluster.wait_until_level();
    assert_eq!(cluster.status().shortages, []);
}

#[test]
fn a_copy_that_runs_out_of_room_is_dropped_so_that_other_databases_take_puts_r115() {
    let Some(disk) = small_disk() else { return };
    let mut cluster = start_filled(Setup::steady(2).with_servers(&["--move-rate=1MiB"]), 30);
    let small = cluster.start_server(Launch::new(&SMALL_DISK_FLAGS).on(&disk.path().join("data")));
    let own = |name| usize::try_from(figure(&cluster.servers[small].ask("info"), name)).unwrap();
    eventually("the copy is under way", || own("live_bytes") >= 4 * MIB);

    // Another program fills all free space except the reserve.
    let filler = disk.path().join("filler");
    fs::write(&filler, vec![1; own("disk_free_bytes") + MIB / 2]).unwrap();
    eventually("the unfinished copy is gone", || {
        own("live_bytes") < MIB && own("disk_free_bytes") > MIB
    });
    await_shortage(&cluster);
    await_puts(&cluster);

    fs::remove_file(filler).unwrap();
    eventually("the copy begins again", || own("live_bytes") >= MIB);
}
