//! Tests that exports, imports and migrations leave no data out unless they are asked to.

use std::fmt::Write as _;
use std::fs;
use std::process::Command;

use harness::applications::{add, log_in};
use harness::binaries::binary;
use harness::resp::Resp;
use harness::tool::Group;
use harness::wait::DEADLINE;
use harness::{Ended, Server, eventually, folder, run};
use tempfile::TempDir;

const LIMIT: &str = "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru";

/// A folder in which `kvclient` runs.
struct WorkFolder(TempDir);

impl WorkFolder {
    fn new() -> Self {
        Self(folder())
    }

    /// Returns a shell command for `line`, in which `kvclient` connects to `server`.
    fn shell(&self, server: &Server, line: &str) -> Command {
        let own = format!("\"$0\" -s {} --timeout {} ", server.address(), DEADLINE.as_secs());
        let mut command = Command::new("sh");
        command.args(["-c", &line.replace("kvclient ", &own)]).arg(binary("kvclient"));
        command.current_dir(&self.0);
        command
    }

    fn run(&self, server: &Server, line: &str) -> Ended {
        run(&mut self.shell(server, line)).succeeded()
    }

    /// Runs a command that must exit with 1 and print `text`. Returns its standard error.
    fn refused(&self, server: &Server, line: &str, text: &str) -> String {
        let ended = run(&mut self.shell(server, line));
        assert!(ended.code() == 1 && ended.stderr.contains(text), "{line}: {ended:?}");
        ended.stderr
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.0.path().join(name)).unwrap()).into_owned()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Writes a file of `put` lines with values of 1,000 bytes.
    fn write_puts(&self, name: &str, prefix: &str, count: usize) {
        let mut text = String::new();
        (0..count)
            .for_each(|number| writeln!(text, "put {prefix}{number} {number:01000}").unwrap());
        self.write(name, &text);
    }
}

fn server_after(requests: &str) -> Server {
    let server = Server::start(&["--sync", "never"]);
    let reply = ask(&server, requests);
    assert!(!reply.starts_with('-'), "{reply}");
    server
}

fn ask(server: &Server, requests: &str) -> String {
    Resp::connect(server.address()).last_of(requests)
}

fn has_ttl(server: &Server, key: &str) -> bool {
    Resp::connect(server.address()).number(&format!("TTL {key}")) > Some(8000)
}

fn wait_for_data(server: &Server, len_min: u64) {
    eventually("the data is measured", || {
        let info = ask(server, "INFO memory");
        let len = info.split(' ').find_map(|line| line.strip_prefix("used_memory_dataset:"));
        len.is_some_and(|len| len.parse::<u64>().unwrap() >= len_min)
    });
}

#[test]
fn the_name_of_an_export_chooses_its_format_and_expiry_times_are_written_r153() {
    let desk = WorkFolder::new();
    let server = server_after("SET session =1+1 EX 9000,SET city Bern");
    let other = server_after("PING");
    for (name, text) in [
        ("all.jsonl", r#""value":"=1+1","expires_at":"2"#),
        ("ALL.JSONL", r#""value":"=1+1","expires_at":"2"#),
        ("x.csv", "session,'=1+1,value:apostrophe,2"),
        ("X.Csv", "session,'=1+1,value:apostrophe,2"),
        ("x.tsv", "session\t'=1+1\tvalue:apostrophe\t2"),
        ("DUMP.RDB", "REDIS00"),
    ] {
        desk.run(&server, &format!("kvclient export {name}"));
        assert!(desk.read(name).contains(text), "{name}: {}", desk.read(name));
        ask(&other, "FLUSHALL");
        desk.run(&other, &format!("kvclient import {name}"));
        assert_eq!(ask(&other, "MGET session city"), "=1+1 Bern", "{name}");
        assert!(has_ttl(&other, "session") && !has_ttl(&other, "city"), "{name}");

        desk.run(&server, &format!("kvclient export {name} --without expiry"));
        desk.run(&other, &format!("kvclient import {name}"));
        assert_eq!(ask(&other, "TTL session"), ":-1", "{name}");
    }
}

#[test]
fn an_export_that_would_silently_omit_data_replaces_no_file_r153() {
    let library = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    for (part, refusing, holding) in [
        ("applications", &["a.jsonl", "a.csv", "a.rdb", "a.txt"][..], &[][..]),
        ("functions", &["a.jsonl", "a.csv", "a.txt"], &["a.rdb"]),
        ("indexes", &["a.rdb", "a.csv", "a.txt"], &["a.jsonl"]),
        ("other-keys", &["a.csv", "a.txt"], &["a.jsonl", "a.rdb"]),
        ("expiry", &["a.txt"], &["a.jsonl", "a.csv", "a.rdb"]),
    ] {
        let desk = WorkFolder::new();
        let server = server_after("SET city Bern");
        let plain = &mut Resp::connect(server.address());
        match part {
            "applications" => {
                let password = add(plain, "shop", r#"{"kind":"store"}"#);
                desk.run(&server, "kvclient export a.txt");
                log_in(server.address(), &password).words("SET order 1");
            }
            "functions" => drop(plain.ask(&["FUNCTION", "LOAD", library])),
            "indexes" => drop(plain.words("FT.CREATE books SCHEMA a TAG")),
            "other-keys" => drop(plain.words("RPUSH jobs a")),
            _ => drop(plain.words("EXPIRE city 9000")),
        }
        for name in refusing {
            desk.write(name, "good");
            let export = format!("kvclient export {name}");
            desk.refused(&server, &export, &format!("add --without {part}\n"));
            assert_eq!(desk.read(name), "good", "{part}");
            desk.run(&server, &format!("{export} --without {part}"));
            assert!(desk.read(name).contains("Bern"), "{part}: {name}");
        }
        assert_eq!(fs::read_dir(&desk.0).unwrap().count(), refusing.len(), "no other file is left");
        holding.iter().for_each(|name| drop(desk.run(&server, &format!("kvclient export {name}"))));
        desk.refused(&server, "kvclient export -", "--without");
        assert_eq!(desk.run(&server, "kvclient export - --format put").stdout, "put city Bern\n");
        desk.run(&server, "kvclient export a.txt --prefix none");
    }
}

#[test]
fn data_that_would_be_evicted_is_refused_from_any_source_until_the_risk_is_accepted_r113() {
    let desk = WorkFolder::new();
    let source = server_after("PING");
    desk.write_puts("all.txt", "k", 3000);
    desk.run(&source, "kvclient import all.txt");
    desk.run(&source, "kvclient export dump.rdb && kvclient backup --to all.backup");
    desk.run(&source, "kvclient backup --cluster \"$PWD/copies\"");
    let recorder =
        Group::spawn(&mut desk.shell(&source, "kvclient backup --to past --follow --every 1s"));
    eventually("the history has a moment", || {
        let mut files = fs::read_dir(desk.0.path().join("past")).into_iter().flatten().flatten();
        files.any(|file| file.path().extension().is_some_and(|it| it == "moment"))
    });
    drop(recorder);

    let limited = server_after(LIMIT);
    let roomy = server_after("CONFIG SET maxmemory 4mb maxmemory-policy allkeys-lru");
    for line in [
        "kvclient import all.txt",
        "gzip <all.txt | kvclient import -",
        "kvclient import - <dump.rdb",
        "kvclient restore --cluster all.backup",
        "cat all.backup | kvclient restore --cluster -",
        "kvclient restore --cluster copies",
        "kvclient restore --cluster past",
    ] {
        let said = desk.refused(&limited, line, "keys would be evicted");
        assert!(said.contains("--maxmemory 4MiB") && said.contains("--accept-risks"), "{said}");
        assert_eq!(ask(&limited, "DBSIZE"), ":0", "{line}");
        // Keys that replace existing ones need no additional space.
        let replace = if line.contains("restore") { " --replace" } else { "" };
        let stored = desk.run(&roomy, &format!("{line}{replace}")).stdout;
        assert_eq!(stored, "stored 3,000 records\n", "{line}");
    }
    desk.run(&roomy, "kvclient restore --cluster all.backup --keep-existing");
    for line in ["kvclient restore --cluster all.backup", "kvclient import all.txt"] {
        let said = desk.run(&limited, &format!("{line} --accept-risks")).stderr;
        assert!(said.contains("exceed the limit of 1.00 MiB"), "{said}");
    }
}

#[test]
fn existing_keys_count_towards_the_limit_and_a_wrong_estimate_fails_the_import_r113() {
    let desk = WorkFolder::new();
    let server = server_after(LIMIT);
    desk.write_puts("first.txt", "a", 700);
    desk.write_puts("second.txt", "b", 600);
    desk.run(&server, "kvclient import first.txt");
    wait_for_data(&server, 700_000);
    desk.refused(&server, "kvclient import second.txt", "nothing was changed");
    assert_eq!(ask(&server, "DBSIZE"), ":700");

    // The estimate counts each of these lines as freeing the same long value, so it is too low.
    desk.write("second.txt", &(desk.read("second.txt") + &"put a0 short\n".repeat(600)));
    desk.refused(&server, "kvclient import second.txt", "keys will be evicted");
}

#[test]
fn only_the_data_of_a_cache_is_restored_into_a_smaller_cache_r113() {
    let desk = WorkFolder::new();
    let source = server_after("PING");
    let target = server_after("PING");
    desk.write_puts("all.txt", "k", 2000);
    for (name, kind) in [("pages", "--cache"), ("shop", "--store")] {
        desk.run(&source, &format!("kvclient app add {name} {kind}"));
        desk.run(&source, &format!("kvclient import all.txt --app {name}"));
    }
    desk.run(&source, "kvclient backup --to all.backup");
    desk.run(&target, "kvclient app add shop --cache --maxmemory 1MiB");
    let said = desk.refused(&target, "kvclient restore --cluster all.backup", "would be evicted");
    assert!(said.contains("`kvclient app set shop --policy noeviction`"), "{said}");
    assert!(!desk.run(&target, "kvclient app list").stdout.contains("pages"), "nothing is added");
    desk.run(&target, "kvclient restore --cluster all.backup --app pages --as shop");
}

#[test]
fn with_named_columns_only_a_named_column_lets_values_expire() {
    let desk = WorkFolder::new();
    let server = server_after("PING");
    let json = r#"{"id":1,"name":"Ann","expires_at":"2020-01-31"}
{"id":2,"name":"Bob","expires_at":"2099-01-31"}"#;
    for text in [
        "id,name,expires_at\n1,Ann,2020-01-31\n2,Bob,2099-01-31\n",
        "Cards\r\n\r\nID;Name;Expires_At\r\n1;Ann;2020-01-31\r\n;;\r\n2;Bob;2099-01-31\r\n",
        json,
    ] {
        let import = |options: &str| {
            ask(&server, "FLUSHALL");
            desk.write("cards.csv", text);
            let line = format!("kvclient import cards.csv --key id --value name {options}");
            desk.run(&server, &line).stderr
        };
        assert!(import("").contains("add --expires-at"), "{text}");
        assert_eq!(ask(&server, "MGET 1 2"), "Ann Bob", "{text}");
        assert_eq!(ask(&server, "TTL 2"), ":-1", "{text}");
        import("--expires-at expires_at");
        assert!(ask(&server, "DBSIZE") == ":1" && has_ttl(&server, "2"), "{text}");
    }
    desk.write("x.csv", "id,name,end\n3,Cy,2099-01-31\n");
    let import = "kvclient import x.csv --key id --value name --expires-at ends";
    desk.refused(&server, import, "no column ends");
    desk.run(&server, "kvclient import x.csv --no-header --from-line 2 --expires-at 3");
    assert!(has_ttl(&server, "3"));
}

#[test]
fn an_export_refuses_a_file_name_that_implies_an_unsupported_format_r153() {
    let desk = WorkFolder::new();
    let server = server_after("SET a =1+1");
    for name in ["x.csv.gz", "dump.rdb.GZ", "x.xlsx"] {
        let refused = run(&mut desk.shell(&server, &format!("kvclient export {name}")));
        assert!(refused.code() == 2 && refused.stderr.contains("promises"), "{refused:?}");
        assert!(!desk.0.path().join(name).exists());
    }
}
