//! Tests that a restore point is refused if it lacks the keys of a database that has since stopped
//! being a cache (R131).

use std::fs;

use harness::Server;

use super::site::{FLAGS, FOLLOW, Site, execute, stop, time_of};

#[test]
fn a_cache_that_has_become_a_queue_is_never_restored_without_its_jobs_r131() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let login = format!("AUTH {}", site.add(server, "mail --cache --maxmemory 9MiB"));
    let jobs: String = (0..100).map(|number| format!(" {number}")).collect();
    execute(server, &format!("SET text plain, {login}, RPUSH jobs{jobs}"));
    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    site.run(server, "app set mail --durability synced --policy volatile-lru");
    site.restore_point(server);
    stop(recorder);
    assert!(site.log().contains("a database is no cache any more"), "{}", site.log());

    let job_count =
        |target: &Server| execute(target, &format!("{login}, LLEN jobs")).pop().unwrap();
    let restored = site.files(".moment").into_iter().map(|file| {
        let target = &Server::start(&FLAGS);
        let said = site.run(target, &format!("restore past --at {}", time_of(&file))).stderr;
        (said.contains("the settings of the cache mail"), job_count(target))
    });
    let mut restored: Vec<_> = restored.collect();
    restored.dedup();
    assert_eq!(restored, [(true, ":0\r\n".to_owned()), (false, ":100\r\n".to_owned())]);

    // With the newest base damaged, the older one is used instead, and it lacks the jobs.
    fs::write(site.path("past").join(site.files(".base").pop().unwrap()), "damage").unwrap();
    let target = &Server::start(&FLAGS);
    let lack = "this restore point lacks the keys of the application mail";
    site.fails(target, "restore past", 1, &["nothing was restored", lack]);
    site.fails(target, "verify past --newest", 1, &[lack]);
    assert_eq!(execute(target, "DBSIZE"), [":0\r\n"]);
    site.run(target, "restore past --database 0");
    let said = site.run(target, "restore past --keep-existing --accept-risks").stderr;
    assert!(said.contains(&format!("warning: {lack}")), "{said}");
    assert_eq!(job_count(target), ":0\r\n");
}
