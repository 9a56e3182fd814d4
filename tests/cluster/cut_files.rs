//! Tests a server whose newest data file has lost synced bytes. The server must notice the loss,
//! and no client may get an older value (R99).

use std::fs;
use std::path::PathBuf;

use harness::cluster::Setup;
use harness::resp::Resp;
use harness::{Cluster, Launch, Server, copies, eventually, kvclient};

/// A flag that prevents merges, so that all records stay in one file.
pub(crate) const NO_MERGES: &str = "--merge-dead-percent=90";

pub(crate) const CUT_LEN: u64 = 64 << 10;

const KEY_COUNT: usize = 3_000;

/// How many requests are sent before their replies are read.
const PIPELINE_COUNT: usize = 250;

fn value(age: &str, number: usize) -> String {
    format!("{age}-{number:060}")
}

/// Returns the reply that a read of a key must get after [`fill`].
fn expected(number: usize) -> String {
    match number % 6 {
        0 => "$-1".to_owned(),
        1 | 2 => value("newer", number),
        _ => value("first", number),
    }
}

fn ask_all(server: &Server, requests: &[String]) -> Vec<String> {
    let mut redis = Resp::connect(server.address());
    let mut replies = Vec::new();
    for part in requests.chunks(PIPELINE_COUNT) {
        redis.send_together(part);
        replies.extend(part.iter().map(|_| redis.gist()));
    }
    replies
}

/// Writes the keys, and then overwrites a third of them and deletes a sixth. Finally writes a list
/// that is stored in pages.
pub(crate) fn fill(server: &Server) {
    let set = |age, number| format!("SET key{number} {}", value(age, number));
    let mut requests: Vec<_> = (0..KEY_COUNT).map(|number| set("first", number)).collect();
    requests.extend((0..KEY_COUNT).filter_map(|number| match number % 6 {
        0 => Some(format!("DEL key{number}")),
        1 | 2 => Some(set("newer", number)),
        _ => None,
    }));
    requests.push(format!("RPUSH list {}", elements()));
    let replies = ask_all(server, &requests);
    assert_eq!(replies.iter().find(|reply| reply.starts_with('-')), None);
}

fn elements() -> String {
    (0..200).map(|number| value("element", number)).collect::<Vec<_>>().join(" ")
}

/// Reads all keys until the server answers for each, and fails at the first wrong answer.
fn assert_right(server: &Server) {
    let mut requests: Vec<_> = (0..KEY_COUNT).map(|number| format!("GET key{number}")).collect();
    requests.push("LRANGE list 0 -1".to_owned());
    eventually("all keys are served", || {
        let replies = ask_all(server, &requests);
        let right = (0..KEY_COUNT).map(expected).chain([elements()]);
        for ((request, reply), right) in requests.iter().zip(&replies).zip(right) {
            assert!(*reply == right || reply.starts_with('-'), "{request}: {reply}");
        }
        !replies.iter().any(|reply| reply.starts_with('-'))
    });
}

fn newest_file(server: &Server) -> PathBuf {
    let paths = fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == "data")).max().unwrap()
}

/// Truncates the newest data file of a stopped server by up to `cut_len` bytes.
pub(crate) fn cut(server: &Server, cut_len: u64) {
    let file = fs::File::options().write(true).open(newest_file(server)).unwrap();
    let len = file.metadata().unwrap().len();
    assert!(len > 2 * CUT_LEN, "the newest file has only {len} bytes");
    file.set_len(len.saturating_sub(cut_len)).unwrap();
}

/// Kills a server once its file `SYNCED`, which records how much was synced, covers everything that
/// it has written.
pub(crate) fn kill_when_sync_is_recorded(server: &mut Server) {
    let newest = newest_file(server);
    let id: u32 = newest.file_stem().unwrap().to_str().unwrap().parse().unwrap();
    let len = fs::metadata(newest).unwrap().len();
    eventually("the sync is noted", || {
        let note = fs::read(server.dir().join("SYNCED")).unwrap();
        // Compare the file id too, because `SYNCED` may still refer to an earlier, longer file.
        note[65..69] == id.to_le_bytes()
            && u64::from_le_bytes(note[69..77].try_into().unwrap()) >= len
    });
    server.kill();
}

/// Asserts that a server refuses to start on the folder of `ended`, because records are lost.
/// Returns the id to pass to `--accept-loss`.
pub(crate) fn refused_loss(launch: Launch, ended: &Server) -> String {
    let mut refused = launch.on(ended.dir()).start_refused();
    assert_eq!(refused.ended().code(), Some(1));
    let log = refused.log();
    assert!(log.contains("records are lost"), "{log}");
    let (_, rest) = log.rsplit_once("--accept-loss ").expect(&log);
    rest.split_whitespace().next().unwrap().to_owned()
}

/// Returns the launch options of a standalone server that accepts the loss with this id.
pub(crate) fn accepting(id: &str) -> Launch {
    Launch::new(&[NO_MERGES, "--accept-loss", id])
}

fn wait_until_healthy(cluster: &Cluster) {
    cluster.wait_until_settled();
    eventually("no server has damage", || {
        let is_whole = |info: String| {
            info.contains(" damaged_records 0 ") && info.contains(" damage_unnamed no ")
        };
        cluster.running().all(|server| is_whole(server.ask("info")))
    });
    kvclient(&cluster.servers[0], &["cluster", "health", "--wait", "120"]).succeeded();
}

fn filled(setup: Setup) -> Cluster {
    let cluster = setup.with_servers(&[NO_MERGES]).start();
    fill(&cluster.servers[0]);
    cluster
}

/// Restarts the first server after its file was truncated, and then replaces the disks of the
/// others in turn. Checks that all values stay right.
fn assert_recovers(mut cluster: Cluster) {
    cluster.servers[0].start_again();
    assert!(cluster.servers[0].log().contains("synced records are missing"));
    assert_right(&cluster.servers[0]);
    wait_until_healthy(&cluster);
    assert_right(&cluster.servers[0]);
    eventually("the mark of the damage is gone", || {
        !cluster.servers[0].dir().join("UNVERIFIED").exists()
    });

    for index in [1, 2] {
        let address = cluster.servers[index].address();
        cluster.servers[index].terminate();
        fs::remove_dir_all(cluster.servers[index].dir()).unwrap();
        cluster.order("leave", address);
        cluster.servers[index].start_again();
        wait_until_healthy(&cluster);
    }
    cluster.servers.iter().for_each(assert_right);
    copies::assert_equal(&mut cluster);
}

#[test]
fn all_copies_are_right_after_64_kib_are_cut_off_and_the_good_disks_are_replaced_r99() {
    let mut cluster = filled(Setup::of(3));
    cluster.servers[0].terminate();
    cut(&cluster.servers[0], CUT_LEN);
    assert_recovers(cluster);
}

#[test]
fn all_copies_are_right_after_a_file_is_emptied_and_the_good_disks_are_replaced_r99() {
    let mut cluster = filled(Setup::of(3));
    cluster.servers[0].terminate();
    cut(&cluster.servers[0], u64::MAX);
    assert_recovers(cluster);
}

#[test]
fn a_primary_whose_file_is_cut_after_a_kill_serves_no_older_value_r99() {
    let mut cluster = filled(Setup::steady(3));
    kill_when_sync_is_recorded(&mut cluster.servers[0]);
    cut(&cluster.servers[0], CUT_LEN);
    assert_recovers(cluster);
}
