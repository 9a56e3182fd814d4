//! Tests that a backup replaces and deletes only backups of its own store (R194).

use std::{fs, thread};

use harness::resp::Resp;
use harness::{Cluster, Ended, Server, folder, kvclient};

use super::bucket::{Machine, start_server};

fn server_with(word: &str) -> Server {
    let server = start_server();
    assert_eq!(Resp::connect(server.address()).last_of(&format!("SET word {word}")), "+OK");
    server
}

/// Returns the `--store` option that a refusal or a warning suggests.
fn named_step(ended: &Ended) -> String {
    let (_, rest) = ended.stderr.split_once("`--store ").unwrap_or_else(|| panic!("{ended:?}"));
    format!("--store={}", rest.split_once('`').unwrap().0)
}

#[test]
fn a_new_stores_backup_replaces_the_old_stores_only_with_the_store_option_r194() {
    let old = Cluster::steady(2);
    let new = start_server();
    let home = folder();
    let path = home.path().join("all.backup");
    let back_up = ["backup", "--to", path.to_str().unwrap()];
    for server in &old.servers {
        kvclient(server, &back_up).succeeded();
    }
    let saved = fs::read(&path).unwrap();

    let refused = kvclient(&new, &back_up);
    assert!(refused.code() == 1 && refused.stderr.contains("another store"), "{refused:?}");
    assert_eq!(fs::read(&path).unwrap(), saved);
    assert_eq!(fs::read_dir(&home).unwrap().count(), 1);
    assert!(new.ask("info").contains("last_backup_at_s none"));

    kvclient(&new, &[&back_up[..], &[&named_step(&refused)]].concat()).succeeded();
    kvclient(&new, &back_up).succeeded();
    assert_eq!(kvclient(&old.servers[0], &back_up).code(), 1);
}

#[test]
fn a_backup_without_an_id_is_replaced_only_by_one_of_at_least_half_its_size_r194() {
    let server = start_server();
    let home = folder();
    let path = home.path().join("all.backup");
    let back_up = ["backup", "--to", path.to_str().unwrap()];
    fs::write(&path, [0; 1000]).unwrap();
    let refused = kvclient(&server, &back_up);
    assert!(refused.code() == 1 && refused.stderr.contains("twice as large"), "{refused:?}");
    assert_eq!(fs::read(&path).unwrap(), [0; 1000]);

    Resp::connect(server.address()).last_of("SETRANGE large 500 x");
    kvclient(&server, &back_up).succeeded();
    Resp::connect(server.address()).last_of("FLUSHALL");
    kvclient(&server, &back_up).succeeded();
}

#[test]
fn a_series_with_any_file_ending_deletes_only_its_own_stores_backups_r168_r194() {
    let [own, other, third] = ["own", "other", "third"].map(server_with);
    let home = folder();
    fs::write(home.path().join("job-0.txt"), "notes").unwrap();
    let back_up = |server, name: &str, more: &[&str]| {
        let to = format!("--to={}", home.path().join(name).display());
        let words = [&["backup", &to, "--keep-count=1", "--series=job-"], more].concat();
        let ended = kvclient(server, &words).succeeded();
        let entries = fs::read_dir(&home).unwrap();
        let mut names: Vec<_> = entries.map(|it| it.unwrap().file_name()).collect();
        names.sort();
        (names, ended)
    };
    back_up(&own, "job-1.bak", &[]);
    back_up(&other, "job-2.bak", &[]);
    let (names, ended) = back_up(&own, "job-3.bak", &[]);
    assert_eq!(names, ["job-0.txt", "job-2.bak", "job-3.bak"]);

    fs::copy(home.path().join("job-3.bak"), home.path().join("job-3.bak.keep")).unwrap();
    let (names, _) = back_up(&own, "job-4.bak", &[&named_step(&ended)]);
    assert_eq!(names, ["job-0.txt", "job-3.bak.keep", "job-4.bak"]);

    // The operator may leave the option in the backup job.
    back_up(&third, "job-5.bak", &[]);
    let (names, _) = back_up(&own, "job-6.bak", &[&named_step(&ended)]);
    assert_eq!(names, ["job-0.txt", "job-3.bak.keep", "job-5.bak", "job-6.bak"]);
}

#[test]
fn a_file_that_may_contain_more_than_the_new_one_is_not_replaced_r194() {
    let server = server_with("own");
    kvclient(&server, &["app", "add", "shop", "--store"]).succeeded();
    let home = folder();
    let path = home.path().join("all.backup");
    let file = path.to_str().unwrap();
    kvclient(&server, &["backup", "--to", file]).succeeded();
    let whole = fs::read(&path).unwrap();
    let unreadable = whole[..20].to_vec();
    for (bytes, words, said) in [
        (&whole, &["backup", "--app", "shop", "--to"][..], "a backup of the whole store"),
        (&whole, &["export"], "it is a backup"),
        (&unreadable, &["backup", "--to"], "another store"),
    ] {
        fs::write(&path, bytes).unwrap();
        let refused = kvclient(&server, &[words, &[file]].concat());
        assert!(refused.code() == 1 && refused.stderr.contains(said), "{refused:?}");
        assert_eq!(&fs::read(&path).unwrap(), bytes);
    }

    let packed = format!("{file}.zst.age");
    fs::write(&packed, "secret").unwrap();
    for words in [&["backup", "--to", &packed][..], &["export", "--format=put", &packed]] {
        assert_eq!(kvclient(&server, words).code(), 1, "{words:?}");
        assert_eq!(fs::read(&packed).unwrap(), b"secret");
    }
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn two_stores_that_back_up_at_once_never_take_one_name_r194() {
    let Some(machine) = Machine::new() else { return };
    let servers = ["production", "staging"].map(server_with);
    let count_saved = |words: &str| {
        thread::scope(|scope| {
            let runs = servers.each_ref().map(|server| scope.spawn(|| machine.run(server, words)));
            runs.map(|run| run.join().unwrap()).iter().filter(|it| it.code() == 0).count()
        })
    };
    assert_eq!(count_saved("backup --remote s3:bucket/timed --recipient KEY"), 2);
    assert_eq!(machine.names_in("s3/bucket/timed").len(), 2);

    // A newer backup of one application does not hide the newest backup of the whole store.
    machine.run(&servers[0], "app add shop --store").succeeded();
    machine
        .run(&servers[0], "backup --remote s3:bucket/timed --recipient KEY --app shop")
        .succeeded();
    machine.run(&servers[0], "verify s3:bucket/timed --identity backup.key").succeeded();

    // It is allowed that both back off, so that neither takes the name.
    let saved_count = count_saved("backup --remote s3:bucket/named --recipient KEY --name all");
    assert_eq!(machine.names_in("s3/bucket/named").len(), saved_count);
    let file_count = fs::read_dir(machine.path("s3/bucket/named")).map_or(0, Iterator::count);
    assert_eq!(file_count, 2 * saved_count, "a backup has one label");
}

#[test]
#[ignore = "heavy: needs rclone, age and zstd"]
fn two_stores_that_share_a_remote_keep_their_backups_and_a_restore_asks_whose_r194() {
    let Some(machine) = Machine::new() else { return };
    let [production, staging] = ["production", "staging"].map(server_with);
    let name_of = |year: u32| format!("{year}0101T000000Z");
    let back_up = |year| {
        let words = "backup --remote s3:bucket/all --recipient KEY --keep-count 1 --series=2";
        format!("{words} --name {}", name_of(year))
    };
    machine.run(&production, &back_up(2001)).succeeded();
    machine.run(&staging, &back_up(2002)).succeeded();
    machine.ends(&staging, &back_up(2003), 0, "another store stay");
    machine.ends(&staging, &back_up(2001), 1, "another store");
    let [kept, newest] = [2001, 2003].map(|year| format!("{}.backup.zst.age", name_of(year)));
    assert_eq!(machine.names_in("s3/bucket/all"), [kept.clone(), newest]);
    assert_eq!(fs::read_dir(machine.path("s3/bucket/all")).unwrap().count(), 4, "each has a label");

    let empty = start_server();
    let restore = "restore --identity backup.key --cluster s3:bucket/all";
    machine.ends(&empty, restore, 1, "are of different stores");
    machine.run(&empty, &format!("{restore}/{kept}")).succeeded();
    assert_eq!(Resp::connect(empty.address()).last_of("GET word"), "production");
}
