//! Tests that the databases, indexes and permissions that an application lacks or does not use
//! cause no false alarm and no data loss.

use super::{Site, write};

#[test]
fn a_database_with_an_index_cannot_be_removed_from_its_application_r126() {
    let site = Site::standalone();
    let password = site.add("shop --store --databases 2");
    let shop = &mut site.log_in(&password);
    write(shop, "SELECT 1, FT.CREATE books SCHEMA a TAG");
    site.refuses("app set shop --databases 1", "database 1 of shop has indexes");
    assert_eq!(shop.last_of("FT._LIST"), "books");
    write(shop, "FT.DROPINDEX books");
    site.run("app set shop --databases 1");
}

#[test]
fn a_restore_adopts_no_shared_database_that_contains_an_index_r127() {
    let source = Site::standalone();
    let password = source.add("shop --adopt 3");
    write(&mut source.log_in(&password), "SET k v");
    source.run("backup --to file");
    let site = Site::standalone();
    write(&mut site.plain(), "SELECT 3, FT.CREATE plain SCHEMA a TAG");
    site.run(&format!("restore --cluster {}", source.path("file").display()));
    assert_eq!(["GET k", "FT._LIST"].map(|it| site.log_in(&password).last_of(it)), ["v", ""]);
    assert_eq!(site.plain().last_of("SELECT 3,FT._LIST"), "plain");
}

#[test]
fn commands_that_move_data_select_no_database_that_an_application_lacks_r165() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    site.add("copy --store");
    write(&mut site.log_in(&password), "SET k v");
    let address = format!("redis://shop:{password}@{}", site.address(0));
    for words in [
        "--app shop export shop.jsonl",
        "--app shop export shop.rdb",
        "--app copy import shop.jsonl",
        "backup --to file",
        "restore --cluster file --app shop --replace",
        "restore --cluster file --app shop --rewind --yes",
        &format!("--app copy import {address} --dry-run"),
        &format!("--app copy import {address}"),
        &format!("--app copy compare {address}"),
    ] {
        site.run(words);
        let log = site.standalone.as_ref().unwrap().log();
        assert!(!log.contains("lacks database"), "{words}: {log}");
        for entry in site.list() {
            assert_eq!(entry["common_errors"], serde_json::json!([]), "{words}");
        }
    }
}

#[test]
fn a_read_only_password_for_a_closed_sibling_is_refused_with_advice_to_open_it_r161() {
    let site = Site::standalone();
    let password = site.add("shop --store");
    site.run("backup --to file");
    write(&mut site.log_in(&password), "SET k later");
    site.run("restore --cluster file --app shop --rewind --yes");
    site.refuses("app password shop-before --read-only", "`kvclient app open shop-before`");
    site.run("app open shop-before");
    let reader = site.password_of("password shop-before --read-only");
    assert_eq!(site.log_in(&reader).last_of("GET k"), "later");
}
