//! Tests what a relaxed database keeps when its servers are killed, and when they lose power.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use cluster::coordinator::Health;
use harness::disk::Mount;
use harness::resp::Resp;
use harness::{Server, eventually, has_command, is_root, kvclient, skip};

use super::{CACHE, Site};

#[test]
fn killing_all_servers_loses_no_relaxed_write_r139() {
    let mut site = Site::start();
    let writes: Vec<_> = (0..50).map(|number| format!("SET key{number} {number}")).collect();
    site.answer_without_syncs(&mut site.client(0, CACHE), &writes);
    site.cluster.servers.iter_mut().for_each(Server::kill);
    site.hold_syncs(false);
    site.cluster.servers.iter_mut().for_each(Server::start_again);
    site.cluster.wait_until_level();
    let client = &mut site.client(1, CACHE);
    for number in 0..50 {
        assert_eq!(client.last_of(&format!("GET key{number}")), number.to_string());
    }
}

#[test]
fn waitaof_confirms_no_write_from_before_a_new_term_r145() {
    let mut site = Site::start();
    let client = &mut site.client(0, CACHE);
    assert_eq!(client.last_of("SET key value"), "+OK");
    site.cluster.servers[1].kill();
    site.cluster.servers[1].start_again();
    site.cluster.wait_until_level();
    for _ in 0..2 {
        assert_eq!(client.last_of("WAITAOF 1 2 0"), ":0 :0");
    }
    eventually("a later write is confirmed", || {
        client.last_of("SET key value,WAITAOF 1 2 0") == ":1 :2"
    });
}

/// A client that writes numbered keys of one slot, one at a time.
struct Writer {
    database: u8,
    tag: String,
    acknowledged_count: AtomicU64,
}

impl Writer {
    fn key(&self, number: u64) -> String {
        format!("{{{}}}{number}", self.tag)
    }

    fn write_until_killed(&self, mut client: Resp) {
        for number in 0.. {
            if !client.try_ask(&["SET", &self.key(number), "v"]).is_ok_and(|it| it == b"+OK\r\n") {
                return;
            }
            self.acknowledged_count.store(number + 1, Relaxed);
        }
    }

    /// Asserts that the stored keys are a prefix of the writes. Returns how many acknowledged
    /// writes were lost.
    fn lost_count(&self, client: &mut Resp) -> u64 {
        let acknowledged_count = self.acknowledged_count.load(Relaxed);
        let mut exists = |number| client.last_of(&format!("EXISTS {}", self.key(number)));
        let found: Vec<String> = (0..=acknowledged_count).map(&mut exists).collect();
        let kept_count = found.iter().take_while(|reply| *reply == ":1").count();
        assert!(found[kept_count..].iter().all(|reply| reply == ":0"), "{}: {found:?}", self.tag);
        acknowledged_count.saturating_sub(kept_count as u64)
    }
}

/// Cuts the power of all servers under load. Returns how many relaxed writes were lost.
fn cut_power_under_load(site: &mut Site, disk: &Mount, round: usize) -> u64 {
    // Two slots get a synced writer in addition to the relaxed one.
    let tags_of = |database, count| (0..count).map(move |tag| (database, format!("{round}-{tag}")));
    let writer = |(database, tag)| Writer { database, tag, acknowledged_count: 0.into() };
    let writers: Vec<_> = tags_of(CACHE, 6).chain(tags_of(1, 2)).map(writer).collect();
    site.delay_syncs(50);
    thread::scope(|scope| {
        for (index, writer) in writers.iter().enumerate() {
            let client = site.client(index % 3, writer.database);
            scope.spawn(|| writer.write_until_killed(client));
        }
        eventually("all writers have written", || {
            writers.iter().all(|writer| writer.acknowledged_count.load(Relaxed) >= 10)
        });
        site.cluster.servers.iter().for_each(Server::pause);
        disk.cut_power(|| site.cluster.servers.iter_mut().for_each(Server::kill));
    });

    site.delay_syncs(0);
    site.cluster.servers.iter_mut().for_each(Server::start_again);
    site.cluster.wait_until_level();
    let mut relaxed_lost_count = 0;
    for writer in &writers {
        let lost_count = writer.lost_count(&mut site.client(0, writer.database));
        assert!(lost_count == 0 || writer.database == CACHE, "a synced write is lost");
        relaxed_lost_count += lost_count;
    }
    relaxed_lost_count
}

#[test]
fn a_power_cut_of_all_servers_takes_only_the_last_relaxed_writes_and_raises_no_alarm_r140() {
    if !is_root() || !has_command("mkfs.xfs") || !has_command("xfs_io") {
        return skip("cutting a file system off needs root, mkfs.xfs and xfs_io");
    }
    let disk = Mount::xfs();
    let mut site = Site::start_in(Some(&disk.path()));
    // Repeat until a power cut loses a write, because otherwise the test proves nothing.
    let has_lost = (0..10).any(|round| cut_power_under_load(&mut site, &disk, round) > 0);
    assert!(has_lost, "no cut has met an unsynced write");

    let servers = &site.cluster.servers;
    eventually("the copies are equal", || {
        kvclient(&servers[0], &["cluster", "verify"]).code() == 0
    });
    eventually("the cluster is healthy", || site.cluster.status().health() == Health::Good);
    assert_eq!(site.cluster.status().differences.len(), 0);
    for server in servers {
        let log = server.log();
        let is_alarm = |line: &&str| line.contains(" ERROR ") || line.contains("aside");
        assert_eq!(log.lines().find(is_alarm), None);
    }
}
