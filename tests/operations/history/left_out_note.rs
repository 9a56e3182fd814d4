//! Tests that a command prints a note when it excludes a database from a history that is being
//! recorded.

use harness::Server;

use super::site::{FLAGS, FOLLOW, Site, stop};

#[test]
fn each_command_that_makes_a_relaxed_cache_notes_that_the_history_excludes_it() {
    let site = Site::new();
    let server = Server::start(&FLAGS);
    let check = |words: &str, subjects: &[&str]| {
        let ended = site.run(&server, words);
        let notes = ended.stderr.lines().filter(|line| line.contains("--with-caches"));
        let named = notes.filter_map(|line| line.split_once("note: ")?.1.split_once(" is "));
        assert_eq!(named.map(|(subject, _)| subject).collect::<Vec<_>>(), subjects, "{words}");
    };
    check("app add early --cache --maxmemory 10MiB", &[]);
    site.run(&server, "backup --to file");
    let recorder = site.record(&server, FOLLOW);
    site.restore_point(&server);

    check("app add pages --cache --maxmemory 10MiB", &["pages"]);
    check("app set pages --maxmemory 20MiB", &[]);
    check("app add sessions --cache --maxmemory 10MiB --durability synced", &[]);
    check("app set sessions --durability relaxed", &["sessions"]);
    check("app add shop --store --durability relaxed", &[]);
    check("app apply shop --maxmemory 10MiB --policy allkeys-lfu", &["shop"]);
    check("cache --database 3 --durability relaxed --policy volatile-lru", &[]);
    check("cache --database 3 --policy allkeys-lru", &["database 3"]);
    check("cache --database 4 --policy allkeys-lru", &[]);
    check("app add old --adopt 4 --durability relaxed", &["old"]);
    check("cache --database 5 --durability relaxed", &[]);
    check("cache --policy allkeys-random", &["database 5"]);
    check("restore --cluster file --app early --as again", &["again"]);
    stop(recorder);
}
