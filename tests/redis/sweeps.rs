//! Tests that the pages of a deleted collection are swept, and that their disk space is reclaimed
//! (R54).

use std::fs;

use harness::disk::{Mount, SMALL_DISK_FLAGS, SMALL_DISK_LEN};
use harness::resp::Resp;
use harness::{Cluster, Launch, Server, eventually, figure, folder, is_root, kvclient, skip};

/// Makes a list with a page for each element.
pub(crate) fn push(connection: &mut Resp, key: &str, count: usize) {
    let element = "e".repeat(1000);
    let words = [&["RPUSH", key][..], &vec![&*element; count]].concat();
    let reply = connection.ask(&words);
    assert!(reply.starts_with(b":"), "{}", reply.escape_ascii());
}

fn figures(servers: &[Server], name: &str) -> Vec<u64> {
    servers.iter().map(|server| figure(&server.ask("info"), name)).collect()
}

/// Waits until the servers, which all hold every slot, have the same number of pages. Returns that
/// number.
pub(crate) fn page_count(servers: &[Server]) -> u64 {
    eventually("all copies are equal", || {
        figures(servers, "pages").windows(2).all(|it| it[0] == it[1])
    });
    figures(servers, "pages")[0]
}

pub(crate) fn await_pages(servers: &[Server], count: u64) {
    eventually("pages are swept", || figures(servers, "pages").iter().all(|it| *it == count));
}

#[test]
fn pages_are_swept_however_their_head_is_removed_and_those_of_live_collections_stay_r54() {
    let (mut alone, mut cluster) = ([Server::start(&[])], Cluster::steady(3));
    for servers in [&mut alone[..], &mut cluster.servers] {
        let mut connection = Resp::connect(servers[0].address());
        assert_eq!(connection.words("SELECT 1"), "+OK\r\n");
        push(&mut connection, "{t}old", 30);
        assert_eq!(connection.words("RENAME {t}old {t}kept"), "+OK\r\n");
        let (kept_count, kept) = (page_count(servers), connection.words("LRANGE {t}kept 0 -1"));
        for (key, end) in
            [("{t}a", "DEL {t}a"), ("b", "PEXPIRE b 300"), ("c", "SET c v"), ("d", "DEL d")]
        {
            push(&mut connection, key, 450);
            assert!(!connection.words(end).starts_with('-'));
        }
        assert_eq!(connection.number("RPUSH d small"), Some(1));
        await_pages(servers, kept_count);
        eventually("they are counted", || {
            figures(servers, "pages_swept").iter().sum::<u64>() > 4 * 450
        });
        assert_eq!(connection.words("LRANGE {t}kept 0 -1"), kept);
        assert_eq!(figures(servers, "keys"), vec![3; servers.len()]);
        assert_eq!(connection.number("DEL {t}kept"), Some(1));
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        await_pages(servers, 0);
    }
}

#[test]
fn pages_that_a_trim_detaches_are_swept_even_after_a_rename_and_a_crash_r64() {
    let (mut alone, mut cluster) = ([Server::start(&[])], Cluster::steady(3));
    for servers in [&mut alone[..], &mut cluster.servers] {
        let mut connection = Resp::connect(servers[0].address());
        assert_eq!(connection.words("SELECT 1"), "+OK\r\n");
        push(&mut connection, "{t}old", 1200);
        let kept = connection.words("LRANGE {t}old 0 9");
        assert_eq!(connection.words("LTRIM {t}old 0 9"), "+OK\r\n");
        assert_eq!(connection.words("RENAME {t}old {t}new"), "+OK\r\n");
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        // Ten leaves and their anchor.
        await_pages(servers, 11);
        let mut connection = Resp::connect(servers[0].address());
        assert_eq!(connection.words("SELECT 1"), "+OK\r\n");
        eventually("it is served", || connection.words("LRANGE {t}new 0 -1") == kept);
    }
}

#[test]
fn pages_are_swept_after_a_flush_clears_their_slots_r54() {
    let servers = [Server::start(&["--sync", "never"])];
    let mut connection = Resp::connect(servers[0].address());
    push(&mut connection, "list", 30);
    for part in 0..51 {
        let pairs: String = (0..1000).map(|key| format!(" {part}-{key} v")).collect();
        assert_eq!(connection.words(&format!("MSET{pairs}")), "+OK\r\n");
    }
    assert_eq!(connection.words("FLUSHALL"), "+OK\r\n");
    assert!(figures(&servers, "tombstones")[0] < 100, "the slots were cleared");
    await_pages(&servers, 0);
}

#[test]
fn a_deleted_list_that_has_filled_the_disk_gives_its_space_back_r54() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disk = Mount::memory(SMALL_DISK_LEN);
    let servers = [Launch::new(&SMALL_DISK_FLAGS).on(&disk.path().join("data")).start()];
    let mut connection = Resp::connect(servers[0].address());
    let element = "e".repeat(1000);
    let words = [&["RPUSH", "list"][..], &[&*element; 200]].concat();
    eventually("the disk is full", || connection.ask(&words).starts_with(b"-"));
    assert!(figures(&servers, "live_bytes")[0] > 30 << 20);
    assert_eq!(connection.number("DEL list"), Some(1));
    await_pages(&servers, 0);
    eventually("merges free the space", || figures(&servers, "disk_bytes")[0] < 8 << 20);
    eventually("it takes writes", || connection.ask(&words).starts_with(b":"));
}

#[test]
fn a_clusters_backup_has_the_pages_and_the_format_for_them() {
    let (cluster, home) = (Cluster::steady(3), folder());
    let mut connection = Resp::connect(cluster.servers[0].address());
    push(&mut connection, "list", 30);
    let (count, backup) = (page_count(&cluster.servers), home.path().to_str().unwrap());
    kvclient(&cluster.servers[0], &["backup", "--cluster", backup]).succeeded();
    let verified = kvclient(&cluster.servers[0], &["verify", backup]).succeeded();
    assert_eq!(verified.stdout.matches("no damage").count(), 3);
    for address in cluster.addresses() {
        let copy = home.path().join(address.replace(':', "-"));
        assert!(fs::read(copy.join("MANIFEST")).unwrap().starts_with(b"RCMANIB\n"));
        let (store, _) = bitcask::Store::open(&copy, bitcask::Config::default()).unwrap();
        assert_eq!(store.page_count() as u64, count);
    }
}
