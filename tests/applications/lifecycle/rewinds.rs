//! Tests `restore --rewind`, which returns a running application to a restore point (R159, R160).

use std::fs::{self, File};

use std::time::{SystemTime, UNIX_EPOCH};

use harness::eventually;
use harness::tool::Group;

use super::{Site, fill, load_library, push_during, pushed, write};
use crate::applications::cli::crashes::is_killed_after;

/// Stores keys of all types in two of an application's databases, and loads a function library.
fn seed(site: &Site, password: &str) {
    let shop = &mut site.log_in(password);
    fill(shop, 1000, 20);
    write(shop, "HSET h f v, ZADD z 1 a, XADD x 1-1 f v, XGROUP CREATE x g 0, SET soon v EX 9000");
    write(shop, "SELECT 1, SADD set a b");
    load_library(shop, "good");
}

/// Damages the data and replaces the library, as a bad deployment might.
fn spoil(site: &Site, password: &str) {
    let shop = &mut site.log_in(password);
    write(shop, "SET k1 bad, DEL h, RPUSH bad-jobs a b, SELECT 1, SADD set c");
    load_library(shop, "bad");
}

#[test]
fn a_bad_deployment_is_rewound_under_load_and_the_swap_back_has_every_write_r159() {
    let site = Site::cluster();
    let password = site.add("shop --queue --databases 2");
    let neighbours = site.add("mail --store");
    seed(&site, &password);
    site.run("backup --to file");
    let model = Site::standalone();
    model.run(&format!("restore --cluster {} --app shop", site.path("file").display()));
    spoil(&site, &password);
    site.refuses("restore --cluster file --app shop --rewind", "--yes does it without asking");

    let listener = &mut site.log_in(&neighbours);
    let mut counts = Vec::new();
    let neighbours_counts = push_during(&site, &neighbours, || {
        let rewind = || drop(site.run("restore --cluster file --app shop --rewind --yes"));
        counts = push_during(&site, &password, rewind);
    });
    assert_eq!(pushed(listener, 0), Vec::from_iter(0..neighbours_counts[0]));

    let shop = &mut site.log_in(&password);
    let later: Vec<_> = (0..3).map(|index| pushed(shop, index)).collect();
    write(shop, "DEL log:0 log:1 log:2");
    site.run(&format!("compare redis://shop:{password}@{} --app shop", model.address(0)));
    assert_eq!(shop.last_of("FCALL who 0"), "good");
    assert_eq!(site.entry("shop")["form"], "pinned");

    site.run("app swap shop shop-before");
    let shop = &mut site.log_in(&password);
    assert_eq!([shop.last_of("GET k1"), shop.last_of("FCALL who 0")], ["bad", "bad"]);
    for (index, later) in later.into_iter().enumerate() {
        assert_eq!([pushed(shop, index), later].concat(), Vec::from_iter(0..counts[index]));
    }
    assert_eq!(site.entry("shop-before")["is_closed"], true);
}

#[test]
fn a_rewind_that_is_killed_at_any_step_and_repeated_leaves_one_sibling_r160() {
    let site = Site::standalone();
    let password = site.add("shop --store --databases 2");
    seed(&site, &password);
    site.run("backup --to file");
    let rewind =
        format!("restore --cluster {} --app shop --rewind --yes", site.path("file").display());
    for step in 0.. {
        spoil(&site, &password);
        let is_killed = is_killed_after(step, site.address(0), &rewind);
        if !site.entry("shop")["work"].is_null() || site.names().len() == 1 {
            site.run(&rewind);
        }
        assert_eq!(site.names(), ["shop", "shop-before"]);
        assert_eq!(site.log_in(&password).last_of("DBSIZE"), ":1004");
        assert_eq!(site.plain().last_of("APP USE shop-before,LLEN bad-jobs"), ":2");
        site.run("app remove shop-before --yes");
        if !is_killed {
            assert!(step >= 10, "{step}");
            break;
        }
    }
}

#[test]
fn app_open_abandons_a_rewind_and_no_backup_contains_its_unfinished_sibling_r160() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    write(&mut site.log_in(&password), "SET k v");
    let task = r#"{"rewind":{"moment":{"time_ms":5,"at":null},"database_count":1}}"#;
    assert!(site.plain().ask(&["APP", "BEGIN", "shop", task]).starts_with(b"$"));
    site.run("backup --to file");
    assert!(!site.run("verify file").stdout.contains("shop-before"));
    for words in [
        "restore --cluster file --app shop --rewind --yes",
        "restore --cluster file --app shop --replace",
        "app remove shop --yes",
        "app set shop --databases 2",
        "--app shop-before put k v",
    ] {
        site.refuses(words, "a rewind of shop is under way");
    }
    site.run("app open shop");
    assert_eq!(site.names(), ["shop"]);
    assert_eq!(site.log_in(&password).last_of("GET k"), "v");
}

#[test]
fn a_rewind_to_a_restore_point_is_refused_if_the_history_lacks_the_keys_r159() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    let kept = site.add("kept --cache --policy noeviction");
    write(&mut site.log_in(&site.add("pages --cache")), "SET k v");
    for password in [&password, &kept] {
        write(&mut site.log_in(password), "SET k good");
    }
    let log = File::create(site.path("log")).unwrap();
    let _recorder = Group::spawn(site.command("backup --to past --follow --every 1s").stderr(log));
    eventually("there is a moment", || {
        fs::read_to_string(site.path("log")).unwrap().contains("can be restored")
    });
    // This test gives `--at` in whole seconds, so wait until the next second has passed.
    let second = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let at_s = second() + 1;
    eventually("the time has passed", || second() > at_s);
    let at = format!("{:02}:{:02}:{:02}", at_s / 3600 % 24, at_s / 60 % 60, at_s % 60);

    for (name, password) in [("shop", &password), ("kept", &kept)] {
        write(&mut site.log_in(password), "SET k bad, SET more bad");
        let mut rewind = site.command(&format!(
            "restore --cluster past --at {at} --app {name} --rewind --yes --json"
        ));
        let printed = harness::run(rewind.env("TZ", "UTC")).succeeded().stdout;
        let json: serde_json::Value = serde_json::from_str(&printed).unwrap();
        assert_eq!(json["sibling"], format!("{name}-before"));
        assert_eq!(site.log_in(password).last_of("MGET k more"), "good $-1");
    }
    site.refuses("restore --cluster past --app pages --rewind --yes", "a rewind would empty it");
}

#[test]
fn a_rewind_or_swap_is_refused_if_the_new_limit_or_policy_would_lose_keys_r159() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    fill(&mut site.log_in(&password), 1000, 1000);
    site.run("backup --to file");
    let rewind = "restore --cluster file --app shop --rewind --yes";
    site.run("app set shop --policy volatile-lru");
    site.refuses(rewind, "may evict keys that it kept");
    site.run("app set shop --policy noeviction --maxmemory 100KiB");
    site.refuses(rewind, "so it would refuse writes");
    assert_eq!(site.names(), ["shop"]);
    site.add("small --store --maxmemory 1KiB");
    site.refuses("app swap small shop", "small would get");
    site.run(&format!("{rewind} --accept-risks"));
}
