//! Tests that a backup exits with 0 and is recorded at the servers only if it is a complete
//! snapshot (R154).

use std::fs;
use std::path::Path;

use harness::line::stated;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Launch, Server, Setup, folder, kvclient};

use super::damage::zero_within;
use super::{assert_is_empty, has_recorded_backup, path_in};
use crate::operations::backups_of_transactions::{Bank, addresses, balances};

const FLAGS: [&str; 1] = ["--sync=never"];

fn fill(server: &Server) {
    let pairs: String = (0..100).map(|number| format!(" k{number} v")).collect();
    assert_eq!(Resp::connect(server.address()).last_of(&format!("MSET{pairs}")), "+OK");
}

fn key_count(server: &Server) -> i64 {
    let keys: String = (0..100).map(|number| format!(" k{number}")).collect();
    Resp::connect(server.address()).number(&format!("EXISTS{keys}")).unwrap()
}

fn restored_count(backup: &str) -> i64 {
    let server = Server::start(&FLAGS);
    kvclient_succeeds(&server, &["restore", "--cluster", backup]);
    key_count(&server)
}

fn is_recorded(cluster: &Cluster) -> bool {
    cluster.running().any(has_recorded_backup)
}

#[test]
fn a_backup_of_one_of_five_servers_is_refused_and_a_forced_one_reports_what_it_lacks_r154() {
    let cluster = Setup::steady(5).with_servers(&FLAGS).start();
    let server = &cluster.servers[0];
    fill(server);
    let home = folder();
    let failed = kvclient(server, &["backup", &path_in(home.path(), "monday")]);
    assert!(failed.code() == 1 && failed.stderr.contains("`backup --cluster`"), "{failed:?}");
    assert_is_empty(home.path());
    // Create a partial folder like those that `kvclient` 0.1.16 left.
    let kept = path_in(home.path(), "monday.partial-1");
    assert!(server.ask(&format!("backup {kept}")).starts_with("backup_success"));
    assert!(!is_recorded(&cluster));
    assert!(kvclient(server, &["verify", &kept]).succeeded().stdout.contains("lacks about"));
    let made = kvclient(server, &["restore", &kept, &path_in(home.path(), "made")]);
    assert!(made.code() == 1 && made.stderr.contains("lacks about"), "{made:?}");

    let backup = path_in(home.path(), "tuesday");
    kvclient_succeeds(server, &["backup", "--cluster", &backup]);
    assert!(cluster.running().all(has_recorded_backup));
    assert_eq!(restored_count(&backup), 100);

    // Mix in one server's copy from another day, as a careless operator might.
    let later = path_in(home.path(), "wednesday");
    kvclient_succeeds(server, &["backup", "--cluster", &later]);
    let mut paths = fs::read_dir(&later).unwrap().map(|entry| entry.unwrap().path());
    let copy = paths.find(|path| path.is_dir()).unwrap();
    fs::remove_dir_all(&copy).unwrap();
    fs::rename(Path::new(&backup).join(copy.file_name().unwrap()), &copy).unwrap();
    let mixed = kvclient(&Server::start(&FLAGS), &["restore", "--cluster", &later]);
    assert!(mixed.code() == 1 && mixed.stderr.contains("different snapshots"), "{mixed:?}");
}

#[test]
fn the_folders_of_a_cut_by_an_older_kvclient_still_restore_r49() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).with_ecs(&["--replicas=2"]).start();
    fill(&cluster.servers[0]);
    let home = folder();
    let backup = path_in(home.path(), "monday.inconsistent-1");
    let mut lines: Vec<_> = cluster.servers.iter().map(Server::connect).collect();
    for (index, line) in lines.iter_mut().enumerate() {
        let prepare = stated(&format!("cut prepare \"{backup}/{index}\""));
        assert_eq!(line.ask(&prepare), "cut_success null");
    }
    for step in ["pause", "mark", "seal", "check", "link"] {
        for line in &mut lines {
            assert!(line.ask(&format!("cut {step}")).starts_with("cut_success"), "{step}");
        }
    }
    assert_eq!(restored_count(&backup), 100);
}

#[test]
fn the_copy_of_a_server_with_all_slots_is_a_backup_at_each_level_r154() {
    for level in ["--max-format-level=9", "--max-format-level=10"] {
        let cluster = Setup::steady(3).with_servers(&FLAGS).with_ecs(&[level]).start();
        let server = &cluster.servers[0];
        fill(server);
        let home = folder();
        let [backup, made] = ["monday", "made"].map(|name| path_in(home.path(), name));
        kvclient_succeeds(server, &["backup", &backup]);
        assert!(has_recorded_backup(server));
        kvclient_succeeds(server, &["restore", &backup, &made]);
        assert_eq!(key_count(&Launch::new(&FLAGS).on(Path::new(&made)).start()), 100);
    }
}

#[test]
fn copies_of_a_busy_bank_keep_its_total_without_any_one_of_them_r154() {
    let cluster = Setup::steady(4).with_servers(&FLAGS).start();
    let home = folder();
    let backups = [0, 1, 2].map(|index| home.path().join(index.to_string()));
    Bank::serve_while(&addresses(&cluster), |bank| {
        for backup in &backups {
            bank.wait_for_transfers();
            let words = ["backup", "--cluster", backup.to_str().unwrap()];
            kvclient_succeeds(&cluster.servers[0], &words);
        }
    });
    let names: Vec<_> = cluster.addresses().iter().map(|it| it.replace(':', "-")).collect();
    drop(cluster);
    for (backup, name) in backups.iter().zip(&names) {
        fs::remove_dir_all(backup.join(name)).unwrap();
        fs::remove_file(backup.join("cluster.json")).unwrap();
        let balances = balances(backup);
        assert!(balances.iter().any(|balance| *balance != 0));
        assert_eq!(balances.iter().sum::<i64>(), 0, "{}", backup.display());
    }

    // Copies from two different snapshots must not be accepted as one backup.
    fs::rename(backups[1].join(&names[0]), backups[0].join(&names[0])).unwrap();
    let words = ["restore", "--cluster", backups[0].to_str().unwrap()];
    let mixed = kvclient(&Server::start(&FLAGS), &words);
    assert!(mixed.code() == 1 && mixed.stderr.contains("different clusters or times"), "{mixed:?}");
}

#[test]
fn a_damaged_copy_is_left_out_of_a_backup_if_the_other_copies_cover_it_r154() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    let server = &cluster.servers[0];
    fill(server);
    // No client reads this value, so only the backup finds its damage.
    let text = "x".repeat(1_000);
    assert_eq!(Resp::connect(server.address()).last_of(&format!("SET victim {text}")), "+OK");
    let home = folder();
    kvclient_succeeds(server, &["backup", "--cluster", &path_in(home.path(), "monday")]);
    zero_within(server.dir(), &text);

    let home = folder();
    let backup = path_in(home.path(), "tuesday");
    let made = kvclient_succeeds(server, &["backup", "--cluster", &backup]);
    assert!(made.stderr.contains("the copy is damaged"), "{made:?}");
    assert_eq!(fs::read_dir(&home).unwrap().count(), 1);
    assert_eq!(fs::read_dir(&backup).unwrap().count(), 3, "two copies and their list");
    assert_eq!(
        kvclient_succeeds(server, &["verify", &backup]).stdout.matches("no damage").count(),
        2
    );
    assert_eq!(restored_count(&backup), 100);
}
