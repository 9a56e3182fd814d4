//! Tests that every application can be rewound (returned to a restore point), however few databases
//! are free (R185).

use std::process::Command;

use harness::binaries::binary;
use harness::run;

use super::{Site, fill, load_library, write};
use crate::applications::cli::crashes::{is_killed_after, proxy_with_closing_reply};

/// Adds other applications beside `shop`, one for each number of databases in `counts`.
fn add_neighbours(site: &Site, counts: &[u8]) {
    for (index, count) in counts.iter().enumerate() {
        site.add(&format!("other{index} --store --databases {count}"));
    }
}

fn databases_of(site: &Site, name: &str) -> Vec<u8> {
    serde_json::from_value(site.entry(name)["databases"].clone()).unwrap()
}

#[test]
fn unused_databases_need_no_spare_counterparts_in_a_rewind_or_in_the_swap_back_r185() {
    let site = Site::standalone();
    let password = site.add("shop --store --databases 16");
    add_neighbours(&site, &[16, 1]);
    let shop = || site.log_in(&password);
    write(&mut shop(), "SET k good, SELECT 2, SET k good, SELECT 3, FT.CREATE books SCHEMA a TAG");
    site.run("backup --to file");
    write(&mut shop(), "SET k bad, SELECT 2, FLUSHDB, SELECT 3, FLUSHDB, SELECT 1, SET k bad");
    let state = || {
        let requests = "GET k;SELECT 1,GET k;SELECT 2,GET k;SELECT 3,FT._LIST;SELECT 15,DBSIZE";
        requests.split(';').map(|it| shop().last_of(it)).collect::<Vec<_>>()
    };

    site.run("restore --cluster file --app shop --rewind --yes");
    assert_eq!(state(), ["good", "$-1", "good", "books", ":0"]);
    assert_eq!(databases_of(&site, "shop-before").len(), 4);
    site.run("restore --cluster file --app other0 --rewind --yes");

    // Database 5 gets its first key after the rewind. The swap back must move it together with the
    // rewound data.
    write(&mut shop(), "SELECT 5, SET k later");
    site.run("app swap shop shop-before");
    assert_eq!(state(), ["bad", "bad", "$-1", "", ":0"]);
    assert_eq!(shop().last_of("SELECT 5,GET k"), "$-1");
    assert_eq!(site.plain().last_of("APP USE shop-before,SELECT 5,GET k"), "later");
}

#[test]
fn unused_databases_change_their_placement_in_place_r185() {
    let site = Site::cluster();
    let password = site.add("shop --store --databases 3");
    add_neighbours(&site, &[16, 16, 12]);
    write(&mut site.log_in(&password), "SET k v");
    site.run("app set shop --queue --yes");
    let mut databases = databases_of(&site, "shop");
    databases.sort_unstable();
    assert_eq!((databases.len(), site.pinned()), (3, databases));
    assert_eq!(site.log_in(&password).last_of("GET k"), "v");
}

#[test]
fn without_a_free_database_a_rewind_sets_the_data_aside_in_a_file_r185() {
    let site = Site::cluster();
    let password = site.add("shop --store --databases 2");
    add_neighbours(&site, &[16, 16, 14]);
    let shop = || site.log_in(&password);
    write(&mut shop(), "SET k good, SELECT 1, FT.CREATE good SCHEMA a TAG");
    load_library(&mut shop(), "good");
    site.run("backup --to file");
    write(&mut shop(), "SET k bad, SELECT 1, FLUSHDB, SET k bad, FT.CREATE bad SCHEMA a TAG");
    load_library(&mut shop(), "bad");
    let state = || {
        ["GET k", "FCALL who 0", "SELECT 1,FT._LIST", "SELECT 1,GET k"].map(|it| shop().last_of(it))
    };

    let rewind = "restore --cluster file --app shop --rewind --yes";
    site.refuses(rewind, "with --set-aside FILE");
    site.refuses(&format!("{rewind} --set-aside file"), "needs a new file");
    site.refuses(&format!("{rewind} --set-aside missing/before"), "could not be saved");
    assert_eq!(state(), ["bad"; 4]);
    site.run(&format!("{rewind} --set-aside before"));
    assert_eq!(state(), ["good", "good", "good", "$-1"]);
    site.run("restore --cluster before --app shop --rewind --yes --set-aside after");
    assert_eq!(state(), ["bad"; 4]);
}

#[test]
fn a_rewind_in_place_whose_closing_fails_reopens_or_says_that_it_may_be_closed_r185() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    site.run("backup --to file");
    write(&mut site.log_in(&password), "SET k v");
    for (reply, code, stays_closed) in [
        ("-UNCONFIRMED a server has not confirmed the closing\r\n", 1, false),
        ("-ERR it may or may not take effect\r\n", 3, true),
    ] {
        let proxy = proxy_with_closing_reply(site.address(0), reply);
        let line = format!(
            "-s {proxy} --timeout 60 restore file --app shop --rewind --yes --set-aside aside"
        );
        let ended =
            run(Command::new(binary("kvclient")).args(line.split(' ')).current_dir(&site.folder));
        assert_eq!(ended.code(), code, "{ended:?}");
        assert_eq!(site.entry("shop")["is_closed"], stays_closed, "{ended:?}");
        assert_eq!(
            ended.stderr.contains("`kvclient app open shop` opens it"),
            stays_closed,
            "{ended:?}"
        );
    }
    site.run("app open shop");
    assert_eq!(site.log_in(&password).last_of("DBSIZE"), ":1");
}

#[test]
fn a_rewind_in_place_that_is_killed_at_any_step_loses_nothing_r185() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    fill(&mut site.log_in(&password), 10, 20);
    site.run("backup --to file");
    for step in 0.. {
        write(&mut site.log_in(&password), "SET bad v");
        let aside = site.path(&format!("before{step}"));
        let rewind = format!(
            "restore --cluster {} --app shop --rewind --yes --set-aside {}",
            site.path("file").display(),
            aside.display()
        );
        let is_killed = is_killed_after(step, site.address(0), &rewind);
        if !site.entry("shop")["work"].is_null() || !aside.exists() {
            site.run(&rewind);
        }
        let saved = site.run(&format!("verify {}", aside.display())).stdout;
        assert!(saved.contains("11 keys"), "{step}: {saved}");

        // If the command was killed before it began to restore, it has deleted nothing, and all 11
        // keys remain.
        site.run("app open shop");
        let key_count = site.log_in(&password).last_of("DBSIZE");
        assert!(key_count == ":10" || is_killed && key_count == ":11", "{step}: {key_count}");
        if !is_killed {
            assert!(step >= 10, "{step}");
            break;
        }
    }
}
