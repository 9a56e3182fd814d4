//! Tests what an incident leaves behind: a replaced server's entry in the map, and folders with
//! data that was set aside.

use std::fs;

use cluster::Standing;
use harness::cluster::free_address;
use harness::http::{get, site_of};
use harness::{Launch, Setup, eventually, eventually_some, kvclient};

use super::old_images::SHORT_GRACE;

#[test]
fn the_advised_leave_works_for_an_address_whose_server_was_replaced_r85() {
    let setup = Setup::of(3).with_ecs(&SHORT_GRACE);
    let mut cluster = setup.with_launch(2, Launch::new(&[]).at(free_address())).start();
    let address = cluster.servers[2].address().to_string();
    cluster.servers[2].kill();
    fs::remove_dir_all(cluster.servers[2].dir()).unwrap();
    cluster.servers[2].start_again();
    let id = eventually_some("the old server is forgotten", || {
        let status = cluster.status();
        let server = status.servers.iter().find(|it| it.address == address && it.is_seen)?;
        (status.servers.len() == 3).then_some(server.id)
    });
    kvclient(&cluster.servers[0], &["cluster", "plan", "leave", &address]).succeeded();

    cluster.servers[2].kill();
    let advice = format!("`kvclient cluster leave {address}`");
    eventually("the status advises it", || cluster.status().hints.join(" ").contains(&advice));
    for _ in 0..2 {
        kvclient(&cluster.servers[0], &["cluster", "leave", &address]).succeeded();
    }
    let status = cluster.status();
    assert!(status.servers.iter().any(|it| it.id == id && it.standing == Standing::Leaving));
}

#[test]
fn the_status_lists_each_set_aside_folder_with_its_size_until_it_is_deleted_r103() {
    let mut cluster = Setup::steady(3).with_ecs(&["--metrics-port=0"]).start();
    let folders = [("aside-1700000000", 1234), ("aside-1800000000", 56)];
    let dir = cluster.servers[1].dir().to_owned();
    cluster.servers[1].kill();
    for (name, len) in folders {
        fs::create_dir(dir.join(name)).unwrap();
        fs::write(dir.join(name).join("file"), vec![0; len]).unwrap();
    }
    cluster.servers[1].start_again();
    let listed = || -> Vec<String> {
        let aside = cluster.status().servers.into_iter().flat_map(|server| server.aside);
        aside.map(|folder| format!("{} {}", folder.name, folder.bytes)).collect()
    };
    eventually("both are listed", || listed() == ["aside-1700000000 1234", "aside-1800000000 56"]);
    let shown = kvclient(&cluster.servers[0], &["cluster", "status"]).succeeded().stdout;
    for (name, len) in folders {
        assert!(shown.contains(&format!("{name} ({len} bytes)")), "{shown}");
    }
    let (_, metrics) = get(site_of(&cluster.ecs, "monitors"), "/metrics");
    let is_sample = |line: &&str| line.starts_with("ringcask_cluster_server_aside_bytes{");
    assert!(metrics.lines().filter(is_sample).any(|line| line.ends_with(" 1290")), "{metrics}");
    kvclient(&cluster.servers[0], &["cluster", "health", "--wait", "150"]).succeeded();

    fs::remove_dir_all(dir.join(folders[0].0)).unwrap();
    eventually("one is left", || listed() == ["aside-1800000000 56"]);
}
