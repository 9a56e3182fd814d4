//! Tests that an application has one eviction rule (its limit and policy), which the rules of
//! shared databases do not affect (R156).

use harness::eventually;

use super::{Site, fill, write};

/// Makes the shared databases a tiny cache, and waits until keys have been evicted from database 9.
fn squeeze(site: &Site) {
    let plain = &mut site.plain();
    write(plain, "SELECT 9");
    fill(plain, 200, 1000);
    write(plain, "CONFIG SET maxmemory 10kb maxmemory-policy allkeys-lru");
    eventually("the plain cache is evicted", || plain.number("DBSIZE") < Some(20));
}

#[test]
fn the_shared_policy_never_reaches_an_adopted_queue_r156() {
    let site = Site::cluster();
    let mail = &mut site.log_in(&site.add("mail --queue --adopt 4"));
    site.run("app set mail --databases 2");
    for database in 0..2 {
        write(mail, &format!("SELECT {database}"));
        fill(mail, 500, 100);
    }
    squeeze(&site);
    assert_eq!([mail.last_of("SELECT 0,DBSIZE"), mail.last_of("SELECT 1,DBSIZE")], [":500"; 2]);
    assert_eq!(mail.last_of("SET more v"), "+OK");
    assert!(site.plain().words("CACHE SET 4 1 allkeys-lru").contains("the rule of mail"));
}

#[test]
fn a_cache_and_a_queue_are_adopted_together_only_with_a_policy_r156() {
    let site = Site::cluster();
    write(&mut site.plain(), "CACHE SET 3 5mb allkeys-lru, CACHE SET 4 2mb noeviction");
    for kind in ["", " --cache", " --maxmemory 1MiB"] {
        site.refuses(&format!("app add both --adopt 3,4{kind}"), "two applications, or choose");
    }
    site.add("both --adopt 3,4 --policy noeviction");
    assert_eq!(site.entry("both")["max_bytes"], 7 << 20);
    site.run("app set both --maxmemory 1MiB");
    assert_eq!(site.entry("both")["policy"], "noeviction");
}

#[test]
fn a_restore_into_an_empty_cluster_sets_the_settings_of_shared_databases_r156() {
    let source = Site::cluster();
    source.run("cluster pin 4");
    let plain = &mut source.plain();
    write(plain, "CACHE SET 4 50kb noeviction, CACHE DURABILITY 2 relaxed");
    write(plain, "CONFIG SET maxmemory 5mb maxmemory-policy allkeys-lfu");
    write(plain, "CONFIG SET own-channels-databases 3 notify-keyspace-events Kx, SELECT 4");
    // The queue is far over its limit.
    fill(plain, 300, 1000);
    let folders = source.path("folders");
    source.run(&format!("backup --cluster {}", folders.display()));
    source.run("backup --to file");

    let settings_of = |site: &Site| {
        let plain = &mut site.plain();
        let config = plain.last_of("CONFIG GET maxmemory* own-* relaxed-* notify-*");
        (config, plain.last_of("CACHE STATUS").contains(":4 :51200 noeviction"))
    };
    for (target, backup) in [(Site::cluster(), source.path("file")), (Site::standalone(), folders)]
    {
        target.run(&format!("restore --cluster {}", backup.display()));
        assert_eq!(settings_of(&target), (settings_of(&source).0, true));
        assert_eq!(target.plain().last_of("SELECT 4,DBSIZE"), ":300");
        assert!(target.cluster.is_none() || target.pinned() == [4]);
    }
}

#[test]
fn a_restore_keeps_a_shared_database_setting_that_an_operator_has_chosen_r156() {
    let source = Site::standalone();
    write(&mut source.plain(), "CACHE SET 4 1mb noeviction, CACHE SET 5 1mb noeviction, SET k v");
    source.run("backup --to file");
    let target = Site::standalone();
    write(&mut target.plain(), "CACHE SET 4 2mb noeviction");
    let said = target.run(&format!("restore --cluster {}", source.path("file").display())).stderr;
    assert!(said.contains("`CACHE SET 4 1048576 noeviction` changes it"), "{said}");
    let status = target.plain().last_of("CACHE STATUS");
    assert!(status.contains(":4 :2097152") && status.contains(":5 :1048576"), "{status}");
}
