//! Tests importing files into an application, and exporting files from it.

use std::fs;

use harness::resp::Resp;
use harness::{Server, eventually};

use super::{FLAGS, Operator, get, key_counts, load_library, log_in, who, write};

/// Returns whether `text` contains a run of hexadecimal digits as long as a password's digest.
fn has_digest(text: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_hexdigit()).any(|run| run.len() >= 64)
}

#[test]
fn an_export_contains_one_application_and_can_be_imported_into_another_in_each_format_r127() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let plain = &mut Resp::connect(server.address());
    write(plain, "SET text of-plain, SET only-plain 1");
    load_library(plain, "of-plain");
    let password = operator.add(server, "shop --queue --databases 2");
    let shop = &mut log_in(server, &password);
    write(shop, "SET text of-shop EX 9000, RPUSH jobs a b, SELECT 1, SET text second");
    load_library(shop, "of-shop");
    let copy = &mut log_in(server, &operator.add(server, "copy --store --databases 2"));

    for (file, options, counts) in [
        ("a.jsonl", " --without functions", [2, 1]),
        ("a.csv", " --without functions,other-keys", [1, 0]),
        ("a.txt", " --format put", [1, 0]),
        ("a.rdb", "", [2, 1]),
    ] {
        if !options.is_empty() {
            operator.fails(server, &format!("export {file} --app shop"), 1, "function library");
        }
        operator.run(server, &format!("export {file} --app shop{options}"));
        let text = String::from_utf8_lossy(&fs::read(operator.path(file)).unwrap()).into_owned();
        assert!(!text.contains("plain") && !has_digest(&text), "{text}");
        write(copy, "FLUSHALL");
        operator.run(server, &format!("import {file} --app copy"));
        assert_eq!(key_counts(copy, 2), counts, "{file}");
        assert_eq!(get(copy, 0, "text").as_deref(), Some("of-shop"));
        assert_eq!(copy.number("TTL text") > Some(8_000), file != "a.txt", "{file}");
        assert_eq!(who(copy).as_deref(), (file == "a.rdb").then_some("of-shop"));
    }
    assert_eq!(get(plain, 0, "text").as_deref(), Some("of-plain"));
    assert_eq!((key_counts(plain, 2), who(plain).as_deref()), (vec![2, 0], Some("of-plain")));
    operator.fails(server, "export a.csv --app shop --with-version", 2, "no versions");
    operator.fails(server, "export a.csv --app shp", 1, "no application shp");
}

#[test]
fn an_export_of_shared_databases_omits_applications_only_on_request_r127() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    write(&mut Resp::connect(server.address()), "SET text of-plain, SELECT 3, SET text adopted");
    let passwords = ["shop --store", "old --adopt 3"].map(|words| operator.add(server, words));
    write(&mut log_in(server, &passwords[0]), "SET text of-shop");
    for words in ["all.jsonl --format jsonl", "all.rdb"] {
        let said = operator.fails(server, &format!("export {words}"), 1, "application shop").stderr;
        assert!(!said.contains("application old"), "{said}");
        let said = operator.run(server, &format!("export {words} --without applications")).stderr;
        assert!(said.contains("exported 2 records"), "{said}");
        let bytes = fs::read(operator.path(words.split(' ').next().unwrap())).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains("adopted") && !text.contains("of-shop"), "{text}");
        assert!(!has_digest(&text), "{text}");
    }
    // Inside the application, the adopted database has the number 0.
    operator.run(server, "export old.rdb --app old");
    let shown = operator.run(server, "import old.rdb --dry-run").stdout;
    assert!(shown.starts_with("text = adopted\n"), "{shown}");
}

#[test]
fn the_last_line_of_a_key_counts_and_a_missing_database_is_a_bad_line() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let shop = &mut log_in(server, &operator.add(server, "shop --store"));
    let lines = [
        r#"{"key":"a","value":"first"}"#,
        r#"{"database":1,"key":"b","string":"x"}"#,
        r#"{"key":"","value":"x"}"#,
        r#"{"key":"a","value":"last"}"#,
    ];
    fs::write(operator.path("a.jsonl"), lines.join("\r\n")).unwrap();
    let advice =
        "line 2: the application shop has no database 1; `kvclient app set shop --databases 2`";
    operator.fails(server, "import a.jsonl --app shop --dry-run", 1, advice);
    let said = operator.fails(server, "import a.jsonl --app shop --keep-going", 1, advice).stderr;
    assert!(said.contains("stored 2 records, 2 lines bad or refused"), "{said}");
    assert_eq!(get(shop, 0, "a").as_deref(), Some("last"));
    assert_eq!(key_counts(&mut Resp::connect(server.address()), 2), [0, 0]);
}

#[test]
fn an_import_pauses_eviction_only_in_its_own_application_r93() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let mut caches = ["pages", "other"].map(|name| {
        log_in(server, &operator.add(server, &format!("{name} --cache --maxmemory 1MiB")))
    });
    let value = "v".repeat(10_000);
    let lines: String = (0..200).map(|number| format!("put k{number} {value}\n")).collect();
    let mut import = operator.command(server, "import - --app pages --accept-risks");
    // Keep the import's input open, so that the import keeps running.
    let mut import = import.stdin(std::process::Stdio::piped()).spawn().unwrap();
    std::io::Write::write_all(import.stdin.as_mut().unwrap(), lines.as_bytes()).unwrap();
    let [pages, other] = &mut caches;
    eventually("all keys are stored", || pages.number("DBSIZE") == Some(200));
    for number in 0..200 {
        write(other, &format!("SET k{number} {value}"));
    }
    eventually("the other cache evicts", || other.number("DBSIZE") < Some(110));
    assert_eq!(pages.number("DBSIZE"), Some(200));
    assert!(other.words("CACHE PAUSE 60000").starts_with("-NOPERM"));
    drop(import.stdin.take());
    assert!(import.wait().unwrap().success());
}
