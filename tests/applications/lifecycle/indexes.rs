//! Tests that an application's search indexes stay with its keys through backups, rewinds and
//! imports (R174), and that client libraries for AI agents work with them.

use std::path::Path;
use std::process::Command;

use harness::resp::Resp;
use harness::{Server, eventually, run, skip};

use super::{Site, write};
use crate::server::memory_limit::info;

const SEED: &str = "SELECT 1, FT.CREATE books ON JSON SCHEMA $.title AS title TEXT, \
                    FT.ALTER books SCHEMA ADD $.year AS year NUMERIC, FT.ALIASADD shelf books, \
                    JSON.SET book $ {\"year\":1815}";

/// Returns the list of indexes in a connection's database 1, and the result of a search that uses
/// the alias and the added field.
fn state(mut client: Resp) -> [String; 2] {
    ["SELECT 1,FT._LIST", "FT.SEARCH shelf @year<1900 NOCONTENT"].map(|it| client.last_of(it))
}

#[test]
fn indexes_survive_backups_rewinds_and_placement_changes_and_are_removed_with_their_owner_r174() {
    let site = Site::cluster();
    let password = site.add("shop --store --databases 2");
    let neighbours = site.add("mail --store --databases 2");
    write(&mut site.log_in(&password), SEED);
    assert_eq!(state(site.log_in(&neighbours)), ["", "-ERR No such index shelf"]);
    write(&mut site.plain(), &SEED.replace("book ", "plain "));
    site.run("backup --to file");
    site.run(&format!("backup --cluster {}", site.path("folder").display()));
    assert!(site.run("verify file").stdout.contains("2 databases, 1 index"));
    for backup in ["file", "folder"] {
        let other = Site::standalone();
        other.run(&format!("restore --cluster {}", site.path(backup).display()));
        assert_eq!(state(other.log_in(&password)), ["books", ":1 book"], "{backup}");
        assert_eq!(state(other.plain()), ["books", ":1 plain"], "{backup}");
    }

    write(
        &mut site.log_in(&password),
        "SELECT 1, FT.DROPINDEX books DD, FT.CREATE bad SCHEMA a TAG",
    );
    site.run("restore --cluster file --app shop --rewind --yes");
    assert_eq!(state(site.log_in(&password)), ["books", ":1 book"]);
    assert_eq!(site.plain().last_of("APP USE shop-before,SELECT 1,FT._LIST"), "bad");
    site.run("app remove shop-before --yes");
    // The next application reuses the same stored databases, and must find no index in them.
    assert_eq!(state(site.log_in(&site.add("next --store --databases 2")))[0], "");

    site.run("app set shop --queue --yes");
    assert_eq!(site.entry("shop")["form"], "pinned");
    assert_eq!(state(site.log_in(&password)), ["books", ":1 book"]);
}

#[test]
fn a_restore_of_databases_includes_their_indexes_and_a_restore_of_a_prefix_lists_them_r174() {
    let site = Site::standalone();
    let password = site.add("shop --store --databases 2");
    for mut client in [site.log_in(&password), site.plain()] {
        write(&mut client, &format!("FT.CREATE other SCHEMA a TAG, {SEED}"));
    }
    site.run("backup --to file");
    site.run(&format!("backup --cluster {}", site.path("folder").display()));
    for backup in ["file", "folder"] {
        let other = Site::standalone();
        other.add("heir --store --databases 2");
        let restore = |options: &str| {
            other.run(&format!("restore --cluster {} {options}", site.path(backup).display()))
        };
        for options in ["--database 1 --prefix b", "--app shop --prefix b"] {
            let said = restore(options).stderr;
            assert!(said.contains("the index books of database 1 is left out"), "{said}");
        }
        assert_eq!(state(other.plain())[0], "");
        for (options, entry) in [
            ("--database 1", "SELECT 1"),
            ("--map-db 1:5", "SELECT 5"),
            ("--map-db 1:0 --as heir", "APP USE heir"),
            ("--app shop --map-db 1:0", "APP USE shop"),
        ] {
            restore(options);
            let client = &mut other.plain();
            assert_eq!(client.last_of(&format!("{entry},FT._LIST")), "books", "{backup} {options}");
            assert_eq!(client.last_of("FT.SEARCH books * NOCONTENT"), ":1 book");
        }
        assert_eq!(other.plain().last_of("FT._LIST"), "");
    }
}

#[test]
fn a_history_contains_the_indexes_of_its_restore_points_r174() {
    let site = Site::standalone();
    let password = site.add("shop --store --databases 2");
    write(&mut site.log_in(&password), SEED);
    write(&mut site.plain(), SEED);
    let _recorder = harness::tool::Group::spawn(&mut site.command("backup --to history --follow"));
    eventually("it has a moment", || run(&mut site.command("verify history")).code() == 0);
    let other = Site::standalone();
    other.run(&format!("restore --cluster {}", site.path("history").display()));
    assert_eq!(state(other.log_in(&password)), ["books", ":1 book"]);
    assert_eq!(state(other.plain()), ["books", ":1 book"]);
}

#[test]
fn an_import_from_ringcask_copies_its_indexes_and_compare_reports_missing_ones() {
    let source = Server::start(&[]);
    write(&mut Resp::connect(source.address()), SEED);
    let site = Site::standalone();
    let compare = || run(&mut site.command(&format!("compare redis://{}", source.address())));
    site.run(&format!("import redis://{}", source.address()));
    assert_eq!(state(site.plain()), ["books", ":1 book"]);
    compare().succeeded();
    for (change, said) in [
        ("SELECT 1, FT.DROPINDEX books", "the index books of database 1: missing in Ringcask"),
        ("SELECT 1, FT.CREATE books SCHEMA a TAG", "of database 1: the definition differs"),
    ] {
        write(&mut site.plain(), change);
        let ended = compare();
        assert!(ended.code() == 1 && ended.stdout.contains(said), "{ended:?}");
    }
}

#[test]
fn a_restore_takes_an_alias_from_another_index_only_if_it_may_replace_r174() {
    let site = Site::standalone();
    write(&mut site.plain(), SEED);
    site.run("export all.jsonl");
    site.run("backup --to file");
    let moved = "SELECT 1, FT.CREATE new SCHEMA a TAG, FT.ALIASUPDATE shelf new, \
                 FT.ALIASADD later books";
    write(&mut site.plain(), moved);
    let index_of = |name| {
        let info = site.plain().last_of(&format!("SELECT 1,FT.INFO {name}"));
        info.split(' ').nth(1).unwrap().to_owned()
    };
    let ended = run(&mut site.command("import all.jsonl"));
    assert!(ended.code() == 1 && ended.stderr.contains("FT.ALIASDEL shelf"), "{ended:?}");
    site.run("restore --cluster file --keep-existing");
    assert_eq!(["shelf", "later"].map(index_of), ["new", "books"]);
    let said = site.run("restore --cluster file --replace").stderr;
    assert!(said.contains("the index books of database 1 loses its alias later"), "{said}");
    assert_eq!(["shelf", "later"].map(index_of), ["books", "Unknown"]);
}

#[test]
fn a_migration_fails_if_it_cannot_list_an_index_or_has_no_database_for_one() {
    let source = Site::standalone();
    write(&mut source.plain(), "SELECT 1, FT.CREATE books SCHEMA a TAG");
    let site = Site::standalone();
    site.add("one --store");
    let import = format!("--app one import redis://{}", source.address(0));
    site.refuses(&import, "the index books of database 1");

    let password = source.add("shop --store --deny ft._list");
    site.refuses(&format!("import redis://shop:{password}@{}", source.address(0)), "ft._list");
}

#[test]
fn json_lines_hold_indexes_and_an_invalid_one_leaves_the_old_index() {
    let site = Site::standalone();
    write(&mut site.log_in(&site.add("shop --store --databases 2")), SEED);
    write(&mut site.plain(), SEED);
    site.run("export all.jsonl --without applications");
    site.run("--app shop export shop.jsonl");
    let other = Site::standalone();
    let password = other.add("heir --store --databases 2");
    other.run(&format!("import {}", site.path("all.jsonl").display()));
    other.run(&format!("--app heir import {}", site.path("shop.jsonl").display()));
    assert_eq!(state(other.plain()), ["books", ":1 book"]);
    assert_eq!(state(other.log_in(&password)), ["books", ":1 book"]);

    let line = r#"{"database":1,"index":"books","definition":["SCHEMA","a","SHAPE"]}"#;
    std::fs::write(other.path("bad.jsonl"), line).unwrap();
    let ended = run(&mut other.command("import bad.jsonl"));
    assert!(ended.code() == 1 && ended.stderr.contains("SHAPE"), "{ended:?}");
    assert_eq!(state(other.plain()), ["books", ":1 book"]);
}

#[test]
fn the_indexes_of_an_application_with_many_databases_do_not_push_out_a_neighbours_r175() {
    let site = Site::standalone_with(&["--max-memory=128MiB"]);
    let fill = |client: &mut Resp, database: usize, count: usize| {
        write(client, &format!("SELECT {database}, FT.CREATE words SCHEMA text TEXT NOSTEM"));
        for number in 0..count {
            // Every word is unique, so the index uses far more memory than the data uses disk
            // space.
            let words: Vec<_> = (0..2000).map(|word| format!("{number}x{word}")).collect();
            write(client, &format!("HSET k{number} text {}", words.join(".")));
        }
        client.last_of("FT.SEARCH words 1x1 NOCONTENT")
    };
    let neighbour = &mut site.log_in(&site.add("mail --store"));
    assert_eq!(fill(neighbour, 0, 60), ":1 k1");
    // Each of these indexes is smaller than the neighbour's.
    let greedy = &mut site.log_in(&site.add("shop --store --databases 16"));
    (0..16).for_each(|database| drop(fill(greedy, database, 40)));
    eventually("one is freed", || info(site.standalone.as_ref().unwrap(), "indexes_freed") > 0);
    assert_eq!(neighbour.last_of("FT.SEARCH words 1x1 NOCONTENT"), ":1 k1");
}

/// The text with which a restore reports that the index of [`back_up_large_index`] does not fit.
const DOES_NOT_FIT: &str = "it is defined, but does not fit";

/// Adds `shop` with 300 keys, and an index that a server with 64 MiB cannot hold. Backs everything
/// up to `file`, and returns the password.
fn back_up_large_index(site: &Site) -> String {
    let password = site.add("shop --store");
    let shop = &mut site.log_in(&password);
    for number in 0..300 {
        // Every word is unique, so the index uses far more memory than the data uses disk space.
        let words: Vec<_> = (0..2000).map(|word| format!("{number}x{word}")).collect();
        write(shop, &format!("HSET k{number} text {}", words.join(".")));
    }
    write(shop, "FT.CREATE words SCHEMA text TEXT NOSTEM");
    site.run("backup --to file");
    password
}

#[test]
fn a_restored_index_that_does_not_fit_is_named_and_its_keys_are_served_r175() {
    let site = Site::standalone();
    write(&mut site.plain(), SEED);
    let password = back_up_large_index(&site);

    let small = Site::standalone_with(&["--max-memory=64MiB"]);
    let ended = run(&mut small.command(&format!("restore {}", site.path("file").display())));
    let texts = [&format!("the index words of shop: {DOES_NOT_FIT}"), "indexes ready: 1"];
    assert!(ended.code() == 1 && texts.iter().all(|it| ended.stderr.contains(it)), "{ended:?}");
    assert_eq!(small.log_in(&password).last_of("DBSIZE"), ":300");
    assert_eq!(state(small.plain()), ["books", ":1 book"]);
}

#[test]
fn a_rewind_whose_index_does_not_fit_brings_its_keys_back_and_then_exits_with_1_r175() {
    let site = Site::standalone();
    back_up_large_index(&site);
    let rewind = format!("restore {} --app shop --rewind --yes", site.path("file").display());
    for words in [rewind.clone(), format!("{rewind} --set-aside aside")] {
        let small = Site::standalone_with(&["--max-memory=64MiB"]);
        let password = small.add("shop --store");
        write(&mut small.log_in(&password), "SET later 1");

        let ended = run(&mut small.command(&words));
        let texts = ["the index words", DOES_NOT_FIT, "not all indexes fit into memory"];
        assert!(ended.code() == 1 && texts.iter().all(|it| ended.stderr.contains(it)), "{ended:?}");
        assert!(ended.stdout.contains("shop is as it was"), "{ended:?}");
        assert!(small.entry("shop")["work"].is_null(), "{words}");
        let shop = &mut small.log_in(&password);
        let replies = ["DBSIZE", "EXISTS later", "FT._LIST"].map(|it| shop.last_of(it));
        assert_eq!(replies, [":300", ":0", "words"], "{words}");
    }
}

fn agents(site: &Site, password: &str, words: &[&str]) -> Option<String> {
    run_libraries("clients/agents/run.sh", site, password, words)
}

/// Runs a script with an application's address, and returns its output. Returns `None` if PyPI
/// cannot be reached.
fn run_libraries(script: &str, site: &Site, password: &str, words: &[&str]) -> Option<String> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(script);
    let url = format!("redis://shop:{password}@{}", site.address(0));
    let output = Command::new(script).arg(url).args(words).output().unwrap();
    if output.status.code() == Some(3) {
        skip("PyPI cannot be reached");
        return None;
    }
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(String::from_utf8(output.stdout).unwrap().trim().to_owned())
}

#[test]
#[ignore = "installs LangGraph, LangChain and redis-om"]
fn the_libraries_of_agents_work_unchanged_standalone_pinned_and_spread() {
    let sites = [Site::standalone(), Site::cluster(), Site::cluster()];
    for (site, kind) in sites.iter().zip(["--store", "--queue", "--store"]) {
        agents(site, &site.add(&format!("shop {kind}")), &["uses"]);
    }
}

#[test]
#[ignore = "installs mem0, Haystack and redis-om for Node"]
fn mem0_haystack_and_redis_om_for_node_work_unchanged_standalone_and_spread() {
    for site in [Site::standalone(), Site::cluster()] {
        run_libraries("clients/agents/more/run.sh", &site, &site.add("shop --store"), &[]);
    }
}

#[test]
#[ignore = "installs LangGraph, LangChain and redis-om"]
fn an_agents_conversation_survives_a_kill_and_is_restored_by_a_rewind() {
    let mut site = Site::standalone();
    let password = site.add("shop --store");
    let Some(first) = agents(&site, &password, &["say", "one"]) else { return };
    assert_eq!(first, "one");
    let server = site.standalone.as_mut().unwrap();
    server.kill();
    server.start_again();
    assert_eq!(agents(&site, &password, &["say", "two"]).unwrap(), "one two");
    site.run("backup --to file");
    assert_eq!(agents(&site, &password, &["say", "wrong"]).unwrap(), "one two wrong");
    site.run("restore --cluster file --app shop --rewind --yes");
    assert_eq!(agents(&site, &password, &["say", "three"]).unwrap(), "one two three");
}
