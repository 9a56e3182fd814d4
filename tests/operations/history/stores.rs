//! Tests that a history belongs to exactly one store, and that a store has only one recorder (R132,
//! R133).

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use harness::binaries::binary;
use harness::cluster::free_address;
use harness::secrets::Secrets;
use harness::tool::Group;
use harness::wait::eventually_some;
use harness::{Launch, Server, Setup, eventually, run};

use super::site::{FLAGS, FOLLOW, Site, execute, stop, text};

/// Waits until the recorder's log has reported another store `count` times, and returns that
/// store's id.
fn other_store(site: &Site, count: usize) -> String {
    eventually_some("the recorder names the other store", || {
        Some(site.log().split("--store ").nth(count)?.get(..32)?.to_owned())
    })
}

#[test]
fn a_redeployed_store_is_recorded_only_after_an_operator_confirms_it_r133() {
    let address = free_address();
    let mut old = Launch::new(&FLAGS).at(address).start();
    let site = Site::new();
    execute(&old, "SET text old");
    let follow = format!("{FOLLOW} --keep 1s");
    let recorder = site.record(&old, &follow);
    site.restore_point(&old);
    old.kill();
    let mut new = Launch::new(&FLAGS).at(address).start();
    let store = other_store(&site, 1);
    // A recorder deletes its own unfinished files when it stops.
    let mut files = site.files("");
    files.retain(|name| !name.ends_with(".part"));
    stop(recorder);
    let recorder = site.record(&new, &follow);
    assert_eq!(other_store(&site, 2), store);
    assert_eq!(site.files(""), files);
    site.run(&new, "restore --cluster past");
    assert_eq!(text(&new, "GET text").unwrap(), "old");
    stop(recorder);

    let recorder = site.record(&new, &format!("{FOLLOW} --store {store}"));
    execute(&new, "SET text new");
    site.restore_point(&new);
    stop(recorder);
    let target = &Server::start(&FLAGS);
    let refused = run(&mut site.command(target, "restore --cluster past"));
    assert!(
        refused.code() == 1 && refused.stderr.contains("restore points of 2 stores"),
        "{refused:?}"
    );
    let times = refused.stderr.lines().filter_map(|line| line.split_once("restore point is --at "));
    let restored = times.map(|(_, time)| {
        let said = site.run(target, &format!("restore --cluster past --replace --at {time}"));
        assert!(said.stderr.contains("this restore point is of the store"), "{said:?}");
        text(target, "GET text").unwrap()
    });
    assert_eq!(restored.collect::<Vec<_>>(), ["old", "new"]);

    // The history's folder remembers the id, so the option is needed only once.
    new.terminate();
    new.start_again();
    let _recorder = site.record(&new, FOLLOW);
    site.restore_point(&new);
    site.fails(&new, &format!("{FOLLOW} --store 12"), 2, &["32 hexadecimal digits"]);
}

#[test]
fn a_copy_of_a_standalone_folder_is_another_store_and_a_renamed_folder_is_not_r133() {
    let site = Site::new();
    let start_on = |name: &str| Launch::new(&FLAGS).on(&site.path(name)).start();
    let mut original = start_on("data");
    execute(&original, "SET text original");
    let recorder = site.record(&original, FOLLOW);
    site.restore_point(&original);
    stop(recorder);
    original.terminate();
    run(Command::new("cp").arg("-a").args([site.path("data"), site.path("copy")])).succeeded();
    fs::rename(site.path("data"), site.path("renamed")).unwrap();

    let renamed = start_on("renamed");
    let recorder = site.record(&renamed, FOLLOW);
    site.restore_point(&renamed);
    stop(recorder);
    assert!(!site.log().contains("--store"), "{}", site.log());

    let mut copy = start_on("copy");
    assert_eq!(text(&copy, "GET text").unwrap(), "original");
    let files = site.files("");
    let recorder = site.record(&copy, FOLLOW);
    let store = other_store(&site, 1);
    stop(recorder);
    assert_eq!(site.files(""), files);
    assert!(copy.log().contains(&format!("it is now the store {store}")), "{}", copy.log());

    // The copy keeps its new id.
    copy.terminate();
    let copy = start_on("copy");
    let _recorder = site.record(&copy, &format!("{FOLLOW} --store {store}"));
    site.restore_point(&copy);
}

#[test]
fn a_standalone_folder_whose_identity_is_unreadable_stays_the_same_store_r133() {
    const WARNING: &str = "cannot read the folder's identity";
    let site = Site::new();
    let mut server = Server::start(&FLAGS);
    execute(&server, "SET text own");
    site.run(&server, "backup --to file");
    server.terminate();

    // Root can read a file regardless of its permissions, but nobody can read a folder as a file.
    let identity = server.dir().join("identity");
    fs::rename(&identity, site.path("identity")).unwrap();
    fs::create_dir(&identity).unwrap();
    server.start_again();
    assert!(server.log().contains(WARNING), "{}", server.log());
    assert_eq!(text(&server, "GET text").unwrap(), "own");
    // This only succeeds for the same store, because another store may not replace the backup.
    site.run(&server, "backup --to file");
    server.terminate();

    fs::remove_dir(&identity).unwrap();
    fs::rename(site.path("identity"), &identity).unwrap();
    server.start_again();
    site.run(&server, "backup --to file");
    let log = server.log();
    assert!(log.matches(WARNING).count() == 1 && !log.contains("is a copy"), "{log}");
}

#[test]
fn another_store_at_a_lost_servers_address_ends_no_chain_and_gets_no_report_r133() {
    let mut cluster = Setup::of(3).with_servers(&FLAGS).start_with_past();
    let site = Site::new();
    let recorder = site.record(&cluster.servers[0], FOLLOW);
    site.restore_point(&cluster.servers[1]);
    let address = cluster.servers[0].address();
    cluster.servers[0].kill();
    let other = Launch::new(&FLAGS).at(address).start();
    execute(&other, "SET text other");
    let server = &cluster.servers[1];
    site.restore_point(server);
    stop(recorder);
    let _recorder = site.record(&other, &format!("-s {} {FOLLOW}", server.address()));
    other_store(&site, 1);
    site.restore_point(server);
    execute(server, "SET text own");
    site.restore_point(server);

    let target = &Server::start(&FLAGS);
    site.run(target, "restore --cluster past");
    assert_eq!(text(target, "GET text").unwrap(), "own");
    assert_eq!(site.files(".base").len(), 1, "{}", site.log());
    assert!(!other.ask("info").contains("history_restorable_at_ms"));
}

#[test]
fn a_cluster_is_the_same_store_after_its_ecs_is_rebuilt_and_after_a_recovery_r133() {
    let survivor = Launch::new(&[]).at(free_address());
    let mut cluster = Setup::of(3).with_servers(&FLAGS).with_launch(2, survivor).start();
    let site = Site::new();
    let _recorder = site.record(&cluster.servers[2], FOLLOW);
    site.restore_point(&cluster.servers[2]);

    cluster.ecs.kill();
    let rebuilt = site.path("rebuilt");
    let mut rebuild = Command::new(binary("ecs"));
    rebuild.args(["rebuild", "--from", &cluster.addresses().join(","), "--dir"]).arg(&rebuilt);
    run(&mut rebuild).succeeded();
    let ecs = Launch::new(&[]).of("ecs").on(&rebuilt);
    cluster.ecs = ecs.at(cluster.ecs.given_address()).start();
    cluster.wait_until_settled();
    site.restore_point(&cluster.servers[2]);

    let lost = [0, 1].map(|index| cluster.servers[index].address().to_string()).join(" ");
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers[2].start_again();
    let server = &cluster.servers[2];
    let recover = format!("cluster recover --yes {lost}");
    eventually("it is recovered", || run(&mut site.command(server, &recover)).code() == 0);
    site.restore_point(server);
    assert!(site.log().contains("the chain has ended") && !site.log().contains("--store"));
    site.run(&Server::start(&FLAGS), "restore --cluster past");
}

#[test]
fn a_recorder_on_a_copy_of_the_folder_is_refused_until_the_first_is_killed_r132() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let site = Site::new();
    let mut recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    let copy = Site::new();
    fs::create_dir(copy.path("past")).unwrap();
    for file in site.files("").iter().filter(|name| !name.starts_with('.')) {
        fs::copy(site.path("past").join(file), copy.path("past").join(file)).unwrap();
    }
    // On a network disk, this would be a file that the first recorder is still writing.
    fs::write(copy.path("past/.base.part"), "").unwrap();
    let files = copy.files("");
    copy.fails(server, FOLLOW, 1, &["another recorder keeps a history"]);
    assert_eq!(copy.files(""), files);
    site.restore_point(server);

    recorder.kill();
    let _recorder = copy.record(server, FOLLOW);
    copy.restore_point(server);
}

#[test]
fn a_recorder_with_a_wrong_password_does_not_tell_systemd_that_it_is_ready() {
    let secrets = Secrets::new(&["saver admin read"]);
    let server = Launch::new(&FLAGS).with_flags(secrets.flags("TLS USERS")).start();
    let site = Site::new();
    let systemd = UnixDatagram::bind(site.path("notify")).unwrap();
    systemd.set_nonblocking(true).unwrap();
    let command = |address, password: &str| {
        let access = format!("-s {address} --tls-ca certs/ca.pem --user saver");
        let mut command = secrets.command(&format!("kvclient {access} {FOLLOW}"));
        command.env("RINGCASK_PASSWORD", password).env("NOTIFY_SOCKET", site.path("notify"));
        command
    };
    let is_ready = || systemd.recv(&mut [0; 64]).is_ok();
    assert_eq!((run(&mut command(server.address(), "wrong")).code(), is_ready()), (1, false));

    // The recorder also reports readiness while its servers are down, because it waits for them.
    for address in [server.address(), free_address()] {
        let recorder = Group::spawn(&mut command(address, "saver-word"));
        eventually("it is ready", is_ready);
        stop(recorder);
    }
}
