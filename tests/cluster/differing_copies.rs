//! Tests that copies which differ are reported as a fault until they are equal again, and that
//! `cluster discard` resolves the difference.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use bitcask::{SlotId, Write};
use cluster::SlotCopy;
use cluster::coordinator::Difference;
use harness::binaries::binary;
use harness::cluster::SLOT_COUNT;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{
    Cluster, Launch, Server, Setup, eventually, eventually_some, kvclient, records, run,
};

use super::damage::slot_of;
use super::known_data::{Data, Round, is_contested};
use super::old_images::{Imaged, LONG_GRACE, ONE_COPY, RESTORED, SHORT_GRACE};

/// A flag that makes servers continuously scrub (check their files) and compare their copies.
pub(crate) const SCRUBS: [&str; 1] = ["--scrub-interval-s=2"];

const METRICS: [&str; 1] = ["--metrics-port=0"];

/// The number of contested slots, which are written both on the old image and on the other servers.
const CONTESTED_COUNT: usize = SLOT_COUNT as usize / 2;

/// A key that has a value after every round of writes.
const VICTIM: &str = "key4";

/// Restarts `server` on a folder in which `key` is deleted, but all checksums are valid.
pub(crate) fn lose_key(server: &mut Server, key: &str) {
    assert_eq!(server.terminate().code(), Some(0));
    let store = records::open(server.dir()).unwrap();
    let mut slots = SlotId::all().filter(|slot| store.has_slot(*slot));
    let (slot, entry) = slots
        .find_map(|slot| Some((slot, store.entry(slot, key.as_bytes())?)))
        .expect("the folder has the key");
    store.repair(&Write::delete(slot, entry.lsn, key.as_bytes())).unwrap();
    store.close().unwrap();
    drop(store);
    server.start_again();
}

/// Returns the number of differing copies from the metric that the alert uses.
fn differing_copy_count(cluster: &Cluster) -> usize {
    let metrics = get(site_of(&cluster.ecs, "monitors"), "/metrics").1;
    let sample =
        metrics.lines().find_map(|it| it.strip_prefix("ringcask_cluster_differing_copies "));
    sample.unwrap_or_else(|| panic!("{metrics}")).parse().unwrap()
}

/// Asserts that health, status and metrics all report differing copies, and that `server` is named
/// as one side of the difference.
fn assert_difference_reported(cluster: &Cluster, server: &Server) {
    // The exit code is 2 until all slots are served.
    let health = eventually_some("all slots are served", || {
        Some(kvclient(server, &["cluster", "health"])).filter(|health| health.code() != 2)
    });
    assert!(
        health.code() == 1 && health.stderr.contains(" differs from the primary "),
        "{health:?}"
    );
    assert!(health.stderr.contains(&server.address().to_string()), "{health:?}");
    let status = kvclient_succeeds(server, &["cluster", "status"]).stdout;
    let is_advice = |line: &str| line.starts_with('!') && line.contains("cluster discard");
    assert!(status.lines().any(is_advice), "{status}");
    assert!(differing_copy_count(cluster) > 0);
}

/// Discards the copies of `server`, and waits until it has set them aside.
fn discard(server: &Server) {
    let address = server.address().to_string();
    // A server that has given other slots away may already have a set-aside folder. Delete it, as
    // an operator would.
    let before = folders_aside(server);
    let asked = kvclient(server, &["cluster", "discard", &address]);
    assert!(asked.code() == 1 && asked.stderr.contains("nothing was done"), "{asked:?}");
    assert_eq!(folders_aside(server), before);
    before.iter().for_each(|folder| fs::remove_dir_all(folder).unwrap());
    kvclient_succeeds(server, &["cluster", "discard", "--yes", &address]);
    eventually("the files are set aside", || !folders_aside(server).is_empty());
}

fn folders_aside(server: &Server) -> Vec<PathBuf> {
    let paths = fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    let is_aside = |path: &PathBuf| {
        let time = path.file_name().unwrap().to_str().unwrap().strip_prefix("aside-");
        time.is_some_and(|time| time.parse::<u64>().is_ok())
    };
    paths.filter(is_aside).collect()
}

/// Returns the only folder that `server` has set aside, after `kvclient verify` has accepted it.
fn verified_aside(server: &Server) -> PathBuf {
    let [folder] = <[PathBuf; 1]>::try_from(folders_aside(server)).unwrap();
    run(Command::new(binary("kvclient")).arg("verify").arg(&folder)).succeeded();
    folder
}

/// Asserts that the folder which `server` has set aside contains `data` in the discarded slots.
fn assert_kept_aside(server: &Server, data: &Data, is_discarded: impl Fn(u16) -> bool) {
    let store = records::open(&verified_aside(server)).unwrap();
    data.assert_strings_in(&store, |slot| is_discarded(slot.index()));
}

/// Waits until both other servers differ from the restored one in the contested slots, and all
/// other slots have their ideal members.
fn wait_for_both_sides(cluster: &Cluster) {
    let restored = cluster.servers[RESTORED].address().to_string();
    eventually("only the contested slots differ", || {
        let status = cluster.status();
        let has_share = |server: &Server| {
            let address = server.address().to_string();
            status.servers.iter().any(|it| it.address == address && it.is_seen && it.owned > 0)
        };
        let is_expected =
            |it: &Difference| it.primary_address == restored && it.slot_count == CONTESTED_COUNT;
        status.differences.len() == 2
            && status.differences.iter().all(is_expected)
            && status.slots.complete == usize::from(SLOT_COUNT) - CONTESTED_COUNT
            && cluster.running().all(has_share)
    });
    assert_difference_reported(cluster, &cluster.servers[RESTORED]);
}

/// Returns a cluster in which a server has accepted writes on an old disk image, and the data that
/// the cluster then serves. The difference has survived a restart of all processes, and a fourth
/// server has joined.
fn cluster_with_two_sides() -> (Imaged, Data) {
    let setup = Setup::of(3).with_ecs(&SHORT_GRACE).with_ecs(&ONE_COPY).with_ecs(&METRICS);
    let mut imaged = Imaged::start(setup);
    imaged.serve_image_alone();
    let rival = imaged.old.write(Round::Rival, &imaged.cluster.servers[RESTORED]);
    imaged.start_others();
    wait_for_both_sides(&imaged.cluster);

    imaged.cluster.ecs.kill();
    imaged.kill_all();
    // Use a long rejoin timeout, so that no server is taken off the ring, even when all stop at the
    // end of the test.
    let launch = Launch::new(&[METRICS[0], LONG_GRACE[0], ONE_COPY[0]]).of("ecs");
    let ecs = &mut imaged.cluster.ecs;
    ecs.start_again_as(launch.at(ecs.given_address()));
    assert_eq!(differing_copy_count(&imaged.cluster), 2 * CONTESTED_COUNT);
    imaged.start_others();
    wait_for_both_sides(&imaged.cluster);

    let cluster = &mut imaged.cluster;
    let fourth = cluster.start_server(Launch::new(&[]));
    wait_for_both_sides(cluster);
    let fourth = &cluster.servers[fourth];
    let served = imaged.new.with_contested_slots_of(&rival);
    served.assert_served(fourth);
    let verified = kvclient(fourth, &["cluster", "verify"]);
    assert!(verified.code() == 1 && verified.stderr.contains("cluster discard"), "{verified:?}");
    let reply = fourth.ask("copies");
    let copies: Vec<SlotCopy> = serde_json::from_str(reply.split_once(' ').unwrap().1).unwrap();
    assert!(!copies.iter().any(|copy| is_contested(copy.slot)), "{reply}");
    (imaged, served)
}

#[test]
fn an_old_image_that_has_taken_writes_differs_until_it_is_discarded_r103() {
    let (mut imaged, served) = cluster_with_two_sides();
    discard(&imaged.cluster.servers[RESTORED]);
    imaged.new.assert_in_all_copies(&mut imaged.cluster);
    assert_eq!(differing_copy_count(&imaged.cluster), 0);
    assert_kept_aside(&imaged.cluster.servers[RESTORED], &served, is_contested);
}

#[test]
fn an_old_image_that_has_taken_writes_differs_until_both_others_are_discarded_r103() {
    let (mut imaged, served) = cluster_with_two_sides();
    let cluster = &mut imaged.cluster;
    discard(&cluster.servers[1]);
    assert_difference_reported(cluster, &cluster.servers[2]);
    discard(&cluster.servers[2]);
    served.assert_in_all_copies(cluster);
    for server in &cluster.servers[1..3] {
        assert_kept_aside(server, &imaged.new, is_contested);
    }
}

/// Returns a cluster in which a scheduled scrub has found that one server lacks [`VICTIM`]. Also
/// returns the correct data and that server's index. `rank` selects the server among the key's
/// members, where 0 is the primary.
fn cluster_with_a_silent_difference(rank: usize) -> (Cluster, Data, usize) {
    let mut cluster = Setup::of(3).with_ecs(&METRICS).with_servers(&SCRUBS).start();
    let old = Data::default().write(Round::Old, &cluster.servers[0]);
    let data = old.write(Round::New, &cluster.servers[0]);
    cluster.wait_until_level();
    assert_eq!(differing_copy_count(&cluster), 0);
    let wrong = cluster.members(VICTIM)[rank];
    lose_key(&mut cluster.servers[wrong], VICTIM);
    eventually("a comparison finds it", || !cluster.status().differences.is_empty());
    assert_difference_reported(&cluster, &cluster.servers[wrong]);
    (cluster, data, wrong)
}

#[test]
fn a_scheduled_scrub_finds_a_copy_that_differs_and_a_discard_replaces_it_r102() {
    for rank in [0, 1] {
        let (mut cluster, data, wrong) = cluster_with_a_silent_difference(rank);
        discard(&cluster.servers[wrong]);
        data.assert_in_all_copies(&mut cluster);
        assert_eq!(differing_copy_count(&cluster), 0);
        let lacking = data.without(VICTIM);
        assert_kept_aside(&cluster.servers[wrong], &lacking, |slot| slot == slot_of(VICTIM));
    }
}

#[test]
fn a_difference_that_a_scrub_has_found_outlasts_restarts_and_ends_when_its_key_is_written_r102() {
    let (mut cluster, data, wrong) = cluster_with_a_silent_difference(1);
    cluster.ecs.kill();
    cluster.servers.iter().for_each(Server::pause);
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.ecs.start_again();
    assert!(differing_copy_count(&cluster) > 0);
    // Turn scrubs off, so that only the difference recorded in the map makes the servers compare
    // again.
    let launch = cluster.launch().with_flags(["--scrub-interval-s=0".to_owned()]);
    cluster.servers.iter_mut().for_each(|server| server.start_again_as(launch.clone()));
    assert_difference_reported(&cluster, &cluster.servers[wrong]);

    let mut client = Resp::connect(cluster.servers[wrong].address());
    eventually("the key is written", || client.last_of("SET key4 10004") == "+OK");
    data.assert_in_all_copies(&mut cluster);
    assert_eq!(differing_copy_count(&cluster), 0);
    assert!(cluster.servers.iter().all(|server| folders_aside(server).is_empty()));
}

#[test]
fn a_standalone_server_serves_the_discarded_values_from_the_set_aside_folder_r103() {
    // A standalone server finds keys only in a store with the default number of slots.
    let mut cluster = Setup::of(2).with_whole_ring().with_ecs(&["--replicas=2"]).start();
    let elements: String = (0..300).map(|number| format!(" element{number}")).collect();
    let mut client = Resp::connect(cluster.servers[0].address());
    for request in ["SET lost value", &format!("RPUSH list{elements}")] {
        eventually(request, || !client.last_of(request).starts_with("-TRYAGAIN"));
    }
    lose_key(&mut cluster.servers[1], "lost");
    cluster.wait_until_level();
    eventually("the difference is marked", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]);
        !cluster.status().differences.is_empty()
    });
    // The operator makes a mistake, and discards the copy that still has the key.
    discard(&cluster.servers[0]);
    kvclient(&cluster.servers[0], &["cluster", "health", "--settled", "--wait", "150"]).succeeded();
    eventually("the key is gone", || client.last_of("GET lost") == "$-1");

    let standalone = Launch::new(&[]).on(&verified_aside(&cluster.servers[0])).start();
    let mut aside = Resp::connect(standalone.address());
    assert_eq!(aside.last_of("GET lost"), "value");
    assert_eq!(aside.last_of("LRANGE list 0 -1"), elements.trim_start());
    // The set-aside folder shares its files with the server's own folder, so a write here must not
    // change them.
    assert_eq!(aside.last_of("SET lost other"), "+OK");
    eventually("all copies are whole and equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
}
