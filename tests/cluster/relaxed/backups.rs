//! Tests that a backup of a busy relaxed database is a consistent snapshot too.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Server, eventually, kvclient};

use super::{CACHE, Site};

#[test]
fn a_backup_has_every_relaxed_write_that_was_answered_before_it_and_no_gap_r146() {
    let site = Site::start();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup").to_string_lossy().into_owned();
    // With slow syncs, some slot always has writes that are answered but not committed.
    site.delay_syncs(50);
    let answered_count = AtomicUsize::new(0);
    let is_done = AtomicBool::new(false);
    let (earlier_count, saved) = thread::scope(|scope| {
        scope.spawn(|| {
            let client = &mut site.client(0, CACHE);
            for number in (0..).take_while(|_| !is_done.load(Relaxed)) {
                assert_eq!(client.last_of(&format!("SET key{number} v")), "+OK");
                answered_count.store(number + 1, Relaxed);
            }
        });
        eventually("the client writes", || answered_count.load(Relaxed) >= 50);
        let earlier_count = answered_count.load(Relaxed);
        let saved = kvclient(&site.cluster.servers[1], &["backup", "--to", &file]);
        is_done.store(true, Relaxed);
        (earlier_count, saved)
    });
    let saved = saved.succeeded();
    assert!(!saved.stderr.contains("not a snapshot"), "{}", saved.stderr);

    let target = Server::start(&[]);
    kvclient_succeeds(&target, &["restore", "--cluster", &file]);
    let client = &mut Resp::connect(target.address());
    client.words(&format!("SELECT {CACHE}"));
    let restored_count = usize::try_from(client.number("DBSIZE").unwrap()).unwrap();
    assert!(restored_count >= earlier_count, "{restored_count} of {earlier_count}");
    for number in 0..restored_count {
        assert_eq!(client.number(&format!("EXISTS key{number}")), Some(1), "{number}");
    }
}
