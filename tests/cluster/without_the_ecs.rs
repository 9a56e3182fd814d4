//! Tests that reads and writes do not depend on the ECS (P4).

use cluster::coordinator::WholeMap;
use harness::binaries::binary;
use harness::{
    Cluster, Launch, Server, assert_serves_while, eventually, figure, has_command, is_root, run,
    skip,
};
use std::fs;
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn reads_and_writes_go_on_while_the_ecs_is_dead_and_it_decides_again_when_it_is_back_p4_p5() {
    let mut cluster = Cluster::of(3);
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        progress.wait_for(100);
        cluster.ecs.kill();
        progress.wait_for(600);
        cluster.ecs.start_again();
        cluster.wait_until_level();
        // Only the ECS can replace a dead primary, so a failover shows that it works again.
        let primary = cluster.primary("c1.counter");
        cluster.servers[primary].kill();
        progress.wait_for(600);
        cluster.servers[primary].start_again();
        cluster.wait_until_level();
    });
}

#[test]
fn a_server_that_is_restarted_while_the_ecs_is_dead_serves_once_the_ecs_is_back() {
    let mut cluster = Cluster::of(3);
    let key = cluster.keys().remove(2);
    let done = format!("put_success {key}");
    cluster.wait_for(2, &format!("put {key} v"), |said| said == done);
    cluster.ecs.kill();
    cluster.servers[2].kill();
    cluster.ecs.start_again();
    cluster.servers[2].start_again();
    cluster.wait_until_level();
    let found = format!("get_success {key} v");
    cluster.wait_for(2, &format!("get {key}"), |said| said == found);
}

#[test]
fn a_server_waits_for_an_ecs_whose_name_does_not_exist_yet() {
    if !is_root() || !has_command("unshare") {
        return skip("names of a test's own need root and `unshare`");
    }
    // Make this file the only source of host names.
    let home = tempfile::tempdir().unwrap();
    let (names, order) = (home.path().join("hosts"), home.path().join("nsswitch.conf"));
    fs::write(&names, "").unwrap();
    fs::write(&order, "hosts: files\n").unwrap();
    let script =
        "mount --bind $0 /etc/hosts && mount --bind $1 /etc/nsswitch.conf && shift && exec \"$@\"";
    let (names_path, order_path) = (names.to_str().unwrap(), order.to_str().unwrap());
    let own_names = ["unshare", "--mount", "sh", "-c", script, names_path, order_path];

    let ecs = Launch::new(&[]).of("ecs").start();
    let address = format!("ecs.test:{}", ecs.address().port());
    let server = Launch::new(&["--bootstrap", &address]).wrapped_by(&own_names).start_refused();
    let waits = format!("the ECS at {address} cannot be reached");
    eventually("it says that it waits", || server.log().contains(&waits));
    fs::write(&names, "127.0.0.1 ecs.test\n").unwrap();
    eventually("it serves", || server.log().contains("listening on"));
}

#[test]
fn health_reports_by_exit_code_and_status_works_without_the_ecs() {
    let mut cluster = Cluster::of(3);
    let address = cluster.servers[0].address().to_string();
    let ask = |words: &[&str]| {
        run(Command::new(binary("kvclient")).args(["-s", &address, "cluster"]).args(words))
    };
    assert_eq!(ask(&["health", "--wait", "30"]).code(), 0);
    cluster.servers[2].kill();
    eventually("copies are missing and all is served", || ask(&["health"]).code() == 1);
    cluster.ecs.kill();
    assert_eq!(ask(&["health"]).code(), 2);
    let status = ask(&["status"]);
    assert!(status.code() == 1 && status.stderr.contains("the ECS is away"), "{status:?}");
    assert!(status.stdout.contains(&address) && !status.stderr.contains(&address), "{status:?}");
    cluster.ecs.start_again();
    eventually("the ring has shrunk", || cluster.status().ring_server_count() == 2);
    cluster.wait_until_level();
    let after = ask(&["health", "--wait", "2"]);
    let is_named = after.stderr.contains("fewer than 3 copies") && after.stderr.contains("again");
    assert!(after.code() == 1 && is_named, "{after:?}");
}

#[test]
fn a_paused_ecs_does_not_affect_clients() {
    let mut cluster = Cluster::of(3);
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        cluster.ecs.pause();
        progress.wait_for(400);
        cluster.ecs.signal(rustix::process::Signal::CONT);
        progress.wait_for(100);
    });
}

#[test]
fn an_ecs_that_restarts_with_an_empty_folder_stops_no_server_p4() {
    let mut cluster = Cluster::of(3);
    let (folder, kept) = (cluster.ecs.dir().to_owned(), cluster.ecs.dir().with_extension("kept"));
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        progress.wait_for(100);
        cluster.ecs.kill();
        fs::rename(&folder, &kept).expect("a folder can be moved");
        fs::create_dir(&folder).expect("a folder can be made");
        cluster.ecs.start_again();
        for server in &cluster.servers {
            eventually("it sees a coordinator that is not its own", || {
                server.log().contains("that of another cluster")
            });
        }
        progress.wait_for(400);
        let status = cluster.status();
        assert_eq!(status.strangers, 3, "{status:?}");
        assert!(status.hints[0].contains("ecs rebuild"), "{:?}", status.hints);
        assert!(cluster.ecs.log().contains("refuses this ECS"), "{}", cluster.ecs.log());
        let ecs = cluster.ecs.address().to_string();
        let told = run(Command::new(binary("kvclient")).args(["cluster", "--ecs", &ecs, "health"]));
        assert_eq!(told.code(), 2, "{told:?}");
        cluster.ecs.kill();
        fs::remove_dir_all(&folder).expect("a folder can be removed");
        fs::rename(&kept, &folder).expect("a folder can be moved");
        cluster.ecs.start_again();
        cluster.wait_until_level();
    });
}

#[test]
fn a_rebuilt_ecs_includes_maps_that_servers_received_but_had_not_stored_yet() {
    if !has_command("strace") {
        return skip("making syncs hang needs strace");
    }
    let mut cluster = Cluster::of(3);
    let hung: Vec<_> = cluster.servers.iter().map(|server| server.hang("fdatasync")).collect();
    let heard = |server: &Server| {
        let reply = server.ask("map");
        let json = reply.strip_prefix("map_success ").unwrap_or_else(|| panic!("{reply}"));
        serde_json::from_str::<WholeMap>(json).expect("a map").delta.to
    };
    cluster.order("leave", cluster.servers[2].address());
    let decided = cluster.status().version;
    eventually("all heard of it", || cluster.servers.iter().all(|s| heard(s) >= decided));
    let said = cluster.servers[0].ask("info");
    assert!(figure(&said, "map_version") < decided.0, "it is not in force: {said}");

    let (address, home) = (cluster.ecs.address(), tempfile::tempdir().expect("a folder"));
    let (dir, from) = (home.path().join("made"), cluster.addresses().join(","));
    cluster.ecs.kill();
    let mut command = Command::new(binary("ecs"));
    command.args(["rebuild", "--from", &from, "--dir"]).arg(&dir);
    run(&mut command).succeeded();
    drop(hung);
    cluster.ecs = Launch::new(&[]).of("ecs").at(address).on(&dir).start();
    assert!(cluster.status().version >= decided);
    eventually("the order is carried out", || {
        let status = cluster.status();
        status.servers.iter().filter(|server| server.owned > 0).count() == 2
    });
}
