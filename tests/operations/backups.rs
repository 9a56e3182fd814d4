//! Tests backups that fail, are interrupted, are on read-only media, or lack `cluster.json`.

use crate::operations::data_in_and_out::{assert_loaded, library, load, names};
use harness::binaries::binary;
use harness::shim::Shim;
use harness::tool::Group;
use harness::{
    Ended, Launch, Server, Setup, eventually, eventually_some, figure, folder, is_root, kvclient,
    run,
};
use rustix::process::Signal;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

/// Runs `kvclient` so that file permissions apply to it, even if the tests run as root.
fn kvclient_without_override(server: &Server, words: &[&str]) -> Ended {
    let mut command = Command::new(if is_root() { "setpriv" } else { "env" });
    command.args(is_root().then_some("--bounding-set=-dac_override")).arg(binary("kvclient"));
    run(command.args(["-s", &server.address().to_string()]).args(words))
}

#[test]
fn a_failed_backup_reports_its_cause_and_deletes_only_the_folders_that_it_made() {
    let cluster = Setup::steady(2).with_ecs(&["--replicas", "1"]).start();
    let home = folder();
    let backup = home.path().join("monday");
    let backup = backup.to_str().unwrap();
    let copies: Vec<_> = cluster
        .addresses()
        .iter()
        .map(|address| format!("{backup}/{}", address.replace(':', "-")))
        .collect();
    fs::create_dir_all(&copies[0]).unwrap();
    fs::write(format!("{}/precious", copies[0]), "data").unwrap();
    let first = kvclient(&cluster.servers[0], &["backup", "--cluster", backup]);
    assert_eq!(names(home.path()), ["monday"]);
    assert!(!fs::exists(&copies[1]).unwrap());
    fs::create_dir(&copies[1]).unwrap();
    fs::write(format!("{}/precious", copies[1]), "data").unwrap();
    let second = kvclient(&cluster.servers[0], &["backup", "--cluster", backup]);
    assert!(copies.iter().all(|copy| fs::exists(format!("{copy}/precious")).unwrap()));
    for ended in [first, second] {
        assert!(
            ended.code() == 1
                && ended.stderr.contains("exists and is not empty")
                && !ended.stderr.contains("delete"),
            "{ended:?}"
        );
    }
}

#[test]
fn a_read_only_backup_without_its_cluster_json_is_verified_and_restored() {
    let cluster = Setup::steady(4).with_servers(&["--sync", "never"]).start();
    load(&mut library(&cluster.servers[0]));
    let home = folder();
    let (path, restored) = (home.path().join("monday"), home.path().join("restored"));
    let backup = path.to_str().unwrap();
    assert!(cluster.servers[0].ask("info").contains("last_backup_at_s none"));
    kvclient(&cluster.servers[0], &["backup", "--cluster", backup]).succeeded();
    assert!(figure(&cluster.servers[0].ask("info"), "last_backup_at_s") > 0);
    fs::remove_file(path.join("cluster.json")).unwrap();
    let copies: Vec<_> = names(&path).iter().map(|name| path.join(name)).collect();
    let chmod = |mode| run(Command::new("chmod").args(["-R", mode, backup])).succeeded();

    chmod("a-w");
    let new = Server::start(&["--sync", "never"]);
    let verified = kvclient_without_override(&new, &["verify", backup]);
    let whole = kvclient_without_override(&new, &["restore", "--cluster", backup]);
    let one = kvclient_without_override(
        &new,
        &["restore", copies[0].to_str().unwrap(), restored.to_str().unwrap()],
    );
    chmod("u+w");
    assert_eq!(verified.succeeded().stdout.matches("no damage").count(), 4);
    whole.succeeded();
    assert!(one.code() == 1 && one.stderr.contains("the copy of one server"), "{one:?}");
    assert_loaded(&new);
    let is_writable =
        |name: &String| !fs::metadata(restored.join(name)).unwrap().permissions().readonly();
    assert!(names(&restored).iter().all(is_writable));
    assert!(Launch::new(&[]).on(&restored).start().ask("put k v").starts_with("put_success"));

    copies[1..].iter().for_each(|copy| fs::remove_dir_all(copy).unwrap());
    let partial = kvclient(&new, &["verify", backup]);
    assert!(partial.code() == 1 && partial.stdout.contains("it cannot be restored"), "{partial:?}");
    kvclient(&new, &["backup", path.join("stranger").to_str().unwrap()]).succeeded();
    let mixed = kvclient(&new, &["restore", "--cluster", backup]);
    assert!(mixed.code() == 1 && mixed.stderr.contains("of different clusters"), "{mixed:?}");
}

#[test]
fn a_restore_that_gets_sigterm_leaves_nothing_and_says_how_to_continue() {
    let (old, shim, home) = (Server::start(&["--sync", "never"]), Shim::new(), folder());
    load(&mut library(&old));
    let (path, said) = (home.path().join("monday"), home.path().join("said"));
    let backup = path.to_str().unwrap();
    kvclient(&old, &["backup", "--cluster", backup]).succeeded();
    let (before, new) = (names(&path), shim.launch().start());
    // Write once before the syncs are blocked. The first write creates a data file, and `info`
    // would wait for the sync of the manifest.
    assert_eq!(new.ask("put first v"), "put_success first");
    assert_eq!(new.ask("delete first"), "delete_success first");
    shim.hold_syncs(true);
    let mut restore = Command::new(binary("kvclient"));
    restore.args(["-s", &new.address().to_string(), "restore", "--cluster", backup]);
    let mut running = Group::spawn(restore.stderr(File::create(&said).unwrap()));
    eventually("it stores", || figure(&new.ask("info"), "puts") > 1);
    running.signal(Signal::TERM);
    assert_eq!(
        eventually_some("it ends", || running.ended()).signal(),
        Some(Signal::TERM.as_raw())
    );
    shim.hold_syncs(false);
    assert_eq!(names(&path), before);
    let said = fs::read_to_string(said).unwrap();
    let part = said.split("--from-part ").nth(1).and_then(|rest| rest.split(' ').next());
    kvclient(&new, &["restore", "--cluster", backup, "--from-part", part.expect(&said)])
        .succeeded();
    assert_loaded(&new);
}
