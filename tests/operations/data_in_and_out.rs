//! Tests moving real-world data in and out: imports from a running Redis, TTLs, the backup of a
//! whole cluster, and every command on the manual's pages about these topics.

use crate::redis::replies::{start_redis, start_redis_with};
use client::{Client, Config, PutOptions};
use harness::binaries::binary;
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Server, Setup, folder, has_command, kvclient, run, skip};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::time::Duration;

/// The number of entries that are backed up.
const COUNT: usize = 2_000;

pub(crate) fn library(server: &Server) -> Client {
    Client::new(
        vec![server.address().to_string()],
        Config { timeout: DEADLINE, ..Config::default() },
    )
}

fn entries() -> Vec<(String, String)> {
    (0..COUNT).map(|n| (format!("key {n}"), format!("value\n{n}"))).collect()
}

/// Stores the entries, and one more that expires in an hour.
pub(crate) fn load(client: &mut Client) {
    let failed = client.mput(&entries()).into_iter().find(|outcome| !outcome.is_done());
    assert!(failed.is_none(), "{failed:?}");
    let ttl = Some(Duration::from_secs(3600));
    assert!(client.put_with(b"ends", b"x", PutOptions { ttl, ..PutOptions::default() }).is_done());
}

pub(crate) fn assert_loaded(server: &Server) {
    let mut client = library(server);
    let (keys, values): (Vec<_>, Vec<_>) = entries().into_iter().unzip();
    let found = client.mget(&keys).into_iter().map(|value| value.expect("it is read"));
    assert!(found.eq(values.into_iter().map(|value| Some(value.into_bytes()))), "an entry differs");
    assert_eq!(client.entries().count(), COUNT + 1);
    let left = Resp::connect(server.address()).number("PTTL ends");
    assert!(left.is_some_and(|ms| (1..=3_600_000).contains(&ms)), "{left:?}");
}

#[test]
fn a_cluster_backup_restores_to_a_cluster_of_another_size_even_if_one_copy_is_missing() {
    let cluster = Setup::steady(4).with_servers(&["--sync", "never"]).start();
    load(&mut library(&cluster.servers[0]));
    let home = folder();
    let path = home.path().join("monday");
    let backup = path.to_str().expect("the path is UTF-8");
    let made = kvclient(&cluster.servers[0], &["backup", "--cluster", backup]).succeeded();
    assert!(made.stdout.contains("all slots were copied within "), "{made:?}");
    let again = kvclient(&cluster.servers[0], &["backup", "--cluster", backup]);
    assert!(again.code() == 1 && again.stderr.contains("has a backup already"), "{again:?}");
    let before = names(&path);
    assert_eq!(before.len(), 5, "{before:?}");
    fs::remove_dir_all(path.join(&before[0])).expect("a copy can be lost");

    let new = Server::start(&["--sync", "never"]);
    let restored = kvclient(&new, &["restore", "--cluster", backup]).succeeded();
    assert_eq!(restored.stdout, format!("stored {} records\n", "2,001"), "{restored:?}");
    assert_loaded(&new);
    assert_eq!(names(&path), before[1..], "a restore leaves the backup as it is");
    let again = kvclient(&new, &["restore", "--cluster", backup]);
    assert!(again.code() == 1 && again.stderr.contains("the cluster has data"), "{again:?}");
    // An interrupted restore names the part to continue from. That number is only valid for the
    // same set of copies.
    let strict = Server::start(&["--sync", "never", "--max-value-bytes", "1"]);
    let ended = kvclient(&strict, &["restore", "--cluster", backup]);
    let part = ended.stderr.split("--from-part ").nth(1).map(|rest| rest.trim_end_matches('\n'));
    let part = part.unwrap_or_else(|| panic!("{ended:?}")).split(' ').next().unwrap_or_default();
    kvclient(&new, &["restore", "--cluster", "--from-part", part, backup]).succeeded();
    let other = kvclient(&new, &["restore", "--cluster", "--from-part", "2", backup]);
    assert!(other.code() == 1 && other.stderr.contains("other copies are there"), "{other:?}");

    for name in before.iter().filter(|name| name.starts_with("127.")).skip(2) {
        fs::remove_dir_all(path.join(name)).expect("a copy can be lost");
    }
    let refused = kvclient(&new, &["restore", "--cluster", "--from-part", "2", backup]);
    assert!(refused.code() == 1 && refused.stderr.contains("are in no copy"), "{refused:?}");
}

/// Returns the names in a folder, in order.
pub(crate) fn names(folder: &std::path::Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("the folder is there");
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let mut names: Vec<_> = entries.map(|entry| name(entry.expect("it can be read"))).collect();
    names.sort();
    names
}

#[test]
fn strings_are_imported_from_a_running_redis_with_their_ttls() {
    if !has_command("redis-server") {
        return skip("the source is Debian's package redis-server");
    }
    let (_redis, address, _folder) = start_redis();
    let mut redis = Resp::connect(address);
    for (key, value) in entries() {
        assert_eq!(redis.ask(&["SET", &key, &value]), b"+OK\r\n");
    }
    redis.words("SET ends x EX 3600");
    let server = Server::start(&["--sync", "never"]);
    let ended = kvclient(&server, &["import", &format!("redis://{address}")]).succeeded();
    assert_eq!(ended.stdout, "stored 2,001 records\n");
    assert_loaded(&server);
}

#[test]
fn a_redis_import_reports_skipped_databases_and_never_prints_the_password() {
    if !has_command("redis-server") {
        return skip("the source is Debian's package redis-server");
    }
    let (_redis, address, _folder) = start_redis_with("17");
    let mut redis = Resp::connect(address);
    for request in [
        "SET a 0",
        "SELECT 16",
        "SET b 2",
        "ACL SETUSER ann on >se/cret ~* +@all",
        "ACL SETUSER default off",
    ] {
        assert!(redis.words(request).starts_with("+OK"), "{request}");
    }
    let server = Server::start(&["--sync", "never"]);
    for (url, code, said) in [
        (
            "redis://ann:se%2Fcret@ADDRESS",
            1,
            "would not arrive: 1 key in database 16, and Ringcask",
        ),
        ("redis://ann:se/cret@ADDRESS/16", 0, "note: not imported: 1 key in database 0"),
        ("redis://bob:se/cret@ADDRESS", 1, "WRONGPASS"),
        ("redis://ADDRESS", 1, "REDISCLI_AUTH"),
        ("valkey://ann:se/cret@ADDRESS", 1, "cannot read valkey://***@"),
    ] {
        let ended = kvclient(&server, &["import", &url.replace("ADDRESS", &address.to_string())]);
        assert!(
            ended.code() == code && ended.stderr.contains(said) && !ended.stderr.contains("cret"),
            "{url}: {ended:?}"
        );
    }
    assert_eq!(library(&server).entries().count(), 1);
}

#[test]
fn kvclient_applies_the_servers_size_limits_instead_of_the_defaults() {
    let roomy = Server::start(&[
        "--sync",
        "never",
        "--max-key-bytes",
        "4096",
        "--max-value-bytes",
        "17MiB",
    ]);
    let (home, key) = (folder(), "k".repeat(2000));
    let path = home.path().join("long.csv");
    fs::write(&path, format!("key,value\n{key},{}\n", "v".repeat(17 << 20)))
        .expect("it is written");
    let file = path.to_str().expect("the path is UTF-8");
    for words in [
        &["import", file, "--dry-run"][..],
        &["import", file],
        &["export", file],
        &["import", file],
    ] {
        kvclient(&roomy, words).succeeded();
    }
    assert_eq!(kvclient(&roomy, &["get", &key]).succeeded().stdout.len(), 17 << 20);
    let refused = kvclient(&Server::start(&[]), &["put", &key, "v"]);
    assert!(refused.code() == 1 && refused.stderr.contains("1024"), "{refused:?}");
}

#[test]
fn an_export_keeps_the_expiry_time_and_version_of_each_value() {
    let (old, new) = (Server::start(&["--sync", "never"]), Server::start(&["--sync", "never"]));
    load(&mut library(&old));
    let home = folder();
    for name in ["all.csv", "all.jsonl"] {
        let path = home.path().join(name);
        let file = path.to_str().expect("the path is UTF-8");
        kvclient(&old, &["export", "--with-version", file]).succeeded();
        let text = fs::read_to_string(file).expect("it was written");
        let version =
            library(&old).read(b"ends").expect("it is read").expect("it is there").version;
        let line = text.lines().find(|line| line.contains("ends")).expect("it is in the file");
        assert!(line.contains(&version.to_string()) && line.contains("Z"), "{line}");
        assert_eq!(text.matches("Z\"").count() + text.matches("Z,").count(), 1, "one value ends");
        Resp::connect(new.address()).words("FLUSHALL");
        kvclient(&new, &["import", file]).succeeded();
        assert_loaded(&new);
    }
}

#[test]
fn every_documented_import_export_and_backup_command_works_as_written() {
    let page = concat!(
        include_str!("../../docs/reference/import-and-export.md"),
        include_str!("../../docs/reference/backups.md")
    );
    let typed = page.lines().filter_map(|line| line.strip_prefix("$ "));
    // The tests in `object_storage.rs` run the commands for remotes, which need rclone.
    let commands: Vec<_> = typed.filter(|command| !command.contains("s3:")).collect();
    assert!(commands.len() >= 10, "{commands:?}");
    let flags = ["--sync", "never"];
    let (old, new, redis) = (Server::start(&flags), Server::start(&flags), Server::start(&flags));
    library(&redis).put(b"k", b"v").into_result().expect("it is stored");
    let home = folder();
    // The pages' commands use the default port. This wrapper script redirects them to the test's
    // servers.
    let shim = format!(
        "#!/bin/sh\nserver={}\n[ \"$1\" = restore ] && server={}\nexec '{}' -s $server \"$@\"\n",
        old.address(),
        new.address(),
        binary("kvclient").display()
    );
    let path = home.path().join("kvclient");
    fs::write(&path, shim).expect("a script can be written");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("it can be run");
    let folders = format!("{}:{}", home.path().display(), std::env::var("PATH").expect("a path"));
    for command in commands {
        let typed = command
            .replace("127.0.0.1:6379", &redis.address().to_string())
            .replace("/var/lib/ringcask/main", &home.path().display().to_string());
        let mut shell = Command::new("sh");
        let ended = run(shell.args(["-c", &typed]).current_dir(&home).env("PATH", &folders));
        assert_eq!(ended.code(), 0, "{command}: {ended:?}");
    }
    assert_eq!(library(&new).get(b"city").expect("it is read"), Some(b"Bern".to_vec()));
    assert_eq!(library(&new).get(b"7").expect("it is read"), Some(b"Ann".to_vec()));
    assert_eq!(library(&new).get(b"k").expect("it is read"), Some(b"v".to_vec()));
}
