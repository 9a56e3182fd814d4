//! Tests what a backup contains of applications, and who may make such a backup.

use std::fs;
use std::io::Read as _;
use std::process::Stdio;

use harness::line::stated;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, Setup, run};

use super::{FLAGS, Operator, get, key_counts, load_library, log_in, who, write};

/// Returns the format version in a backup file's header, which follows the first line and the
/// frame's length.
fn version_of(operator: &Operator, file: &str) -> u8 {
    fs::read(operator.path(file)).unwrap()["RINGCASK BACKUP\n".len() + 4]
}

#[test]
fn a_whole_backup_of_a_cluster_brings_back_each_application_under_its_name_r127() {
    // No server holds all slots, so the applications' settings, libraries and keys come from
    // different servers.
    let cluster =
        Setup::steady(3).with_ecs(&["--replicas", "1"]).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let operator = Operator::new();
    let plain = &mut Resp::connect(server.address());
    write(plain, "SET text plain");
    load_library(plain, "plain");
    let mut passwords = Vec::new();
    for (name, options) in [
        ("shop", "--queue --databases 2 --maxmemory 7MiB"),
        ("pages", "--cache --databases 2 --maxmemory 9MiB"),
    ] {
        let password = operator.add(server, &format!("{name} {options}"));
        let own = &mut log_in(server, &password);
        write(own, &format!("SET text {name}, SELECT 1, RPUSH jobs{}", " job".repeat(1_500)));
        write(own, "CONFIG SET notify-keyspace-events Ex");
        load_library(own, name);
        passwords.push((name, password));
    }
    let folder = operator.path("folder").display().to_string();
    for (how, backup) in [("--to", "file"), ("--cluster", &folder)] {
        operator.run(server, &format!("backup {how} {backup}"));
        let verified = operator.run(server, &format!("verify {backup}")).stdout;
        for name in ["pages", "shop"] {
            let line = format!("application {name}: 2 databases, 1 library of functions");
            assert!(verified.contains(&line), "{verified}");
        }

        // In the new cluster, the first database numbers already belong to another application.
        let new_cluster = Setup::steady(1).with_servers(&FLAGS).start_with_past();
        let target = &new_cluster.servers[0];
        let first = &mut log_in(target, &operator.add(target, "first --store --databases 3"));
        let restored = operator.run(target, &format!("restore --cluster {backup}"));
        assert!(restored.stdout.ends_with("stored 5 records\n"), "{restored:?}");
        assert!(!restored.stdout.contains("rca_"), "{restored:?}");
        for (name, password) in &passwords {
            assert!(restored.stderr.contains(&format!("old passwords of {name} work again")));
            let own = &mut log_in(target, password);
            assert_eq!(get(own, 0, "text").as_deref(), Some(*name));
            assert_eq!((key_counts(own, 2), who(own).as_deref()), (vec![1, 1], Some(*name)));
            assert_eq!(own.number("LLEN jobs"), Some(1_500));
            let earlier = &mut log_in(server, password);
            for setting in ["maxmemory", "maxmemory-policy", "notify-keyspace-events"] {
                let request = format!("CONFIG GET {setting}");
                assert_eq!(own.words(&request), earlier.words(&request));
            }
        }
        let listed = operator.run(target, "app list").stdout;
        assert!(
            listed.lines().any(|it| it.starts_with("shop") && it.contains("pinned")),
            "{listed}"
        );
        assert_eq!((key_counts(first, 3), who(first)), (vec![0, 0, 0], None));
        let plain = &mut Resp::connect(target.address());
        assert_eq!((key_counts(plain, 2), who(plain).as_deref()), (vec![1, 0], Some("plain")));
    }
}

#[test]
fn a_backup_of_one_application_contains_nothing_else_and_is_not_recorded_as_the_last_backup() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let plain = &mut Resp::connect(server.address());
    write(plain, "SET text foreign");
    load_library(plain, "foreign");
    write(&mut log_in(server, &operator.add(server, "foreign --store")), "SET text foreign");
    let password = operator.add(server, "shop --store");
    write(&mut log_in(server, &password), "SET text mine");
    let said = operator.run(server, "backup --to shop.backup --app shop").stderr;
    assert!(said.starts_with("saved the application shop with 1 key"), "{said}");
    let bytes = fs::read(operator.path("shop.backup")).unwrap();
    assert!(!String::from_utf8_lossy(&bytes).contains("foreign"));
    assert!(server.ask("info").contains("last_backup_at_s none"));
    operator.fails(server, "backup --to x --app shp", 1, "no application shp");
    operator.fails(server, "backup --cluster /x --app shop", 2, "--app");

    // This restore does not write to the shared databases, so they may contain data.
    let target = &Server::start(&FLAGS);
    write(&mut Resp::connect(target.address()), "SET text plain");
    operator.run(target, "restore --cluster shop.backup");
    assert_eq!(get(&mut log_in(target, &password), 0, "text").as_deref(), Some("mine"));
}

#[test]
fn a_backup_has_the_settings_and_libraries_as_of_its_snapshot_r127() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let shop = &mut log_in(server, &operator.add(server, "shop --store"));
    load_library(shop, "before");
    let mut line = server.connect();
    for step in ["pull", "pause", "mark", "seal", "check", "hold"] {
        assert!(line.ask(&stated(&format!("cut {step}"))).starts_with("cut_success"));
    }
    let before = line.ask("cut system e f:shop f:later");
    assert!(before.starts_with("cut_success [\"") && before.ends_with("\",null]"), "{before}");
    load_library(shop, "after");
    load_library(&mut log_in(server, &operator.add(server, "later --store")), "later");
    assert_eq!(line.ask("cut system e f:shop f:later"), before);
    assert_eq!(line.ask("cut databases all"), "error the step's argument is malformed");
}

#[test]
fn a_half_added_application_is_left_out_and_a_file_without_any_keeps_its_version() {
    let server = &Server::start(&FLAGS);
    let operator = Operator::new();
    let plain = &mut Resp::connect(server.address());
    write(
        plain,
        r#"SELECT 3, SET text plain, APP RESERVE new {"kind":"store"}, APP RESERVE old {"adopted":[3]}"#,
    );
    write(&mut Resp::connect(server.address()), "APP USE new, SET text early");
    operator.run(server, "backup --to all");
    assert_eq!(version_of(&operator, "all"), 1);
    let verified = operator.run(server, "verify all").stdout;
    assert!(verified.starts_with("database 3: 1 key\nchecked"), "{verified}");
    operator.add(server, "shop --store");
    let mut child = operator.command(server, "backup --to -");
    let mut child = child.stdout(Stdio::piped()).spawn().unwrap();
    let mut bytes = Vec::new();
    child.stdout.take().unwrap().read_to_end(&mut bytes).unwrap();
    assert!(child.wait().unwrap().success());
    fs::write(operator.path("all"), bytes).unwrap();
    assert_eq!(version_of(&operator, "all"), 3);
}

#[test]
fn only_a_user_of_all_databases_gets_the_applications_r127() {
    let secrets = Secrets::new(&["root admin read write", "plain admin read db=0-15"]);
    let server = secrets.server("USERS");
    let kvclient = |user: &str, words: &str| {
        let line = format!("kvclient -s {} --user {user} {words}", server.address());
        run(secrets.command(&line).env("RINGCASK_PASSWORD", format!("{user}-word")))
    };
    kvclient("plain", "backup --to file").succeeded();
    kvclient("root", "app add shop --store").succeeded();
    for words in ["backup --to file", "backup --to file --app shop", "export a.rdb --app shop"] {
        let ended = kvclient("plain", words);
        assert!(ended.code() == 1 && ended.stderr.contains("without db="), "{ended:?}");
    }
    kvclient("plain", "export a.rdb --without applications").succeeded();
    kvclient("root", "backup --to file").succeeded();

    let mut line = server.connect();
    line.ask("auth plain plain-word");
    for step in ["pull", "pause", "mark", "seal", "check", "hold"] {
        assert!(line.ask(&stated(&format!("cut {step}"))).starts_with("cut_success"), "{step}");
    }
    assert!(line.ask("cut databases 65536").starts_with("error permission denied"));
}

#[test]
fn a_client_that_names_no_databases_is_refused_r127() {
    let server = &Server::start(&FLAGS);
    let mut line = server.connect();
    for step in ["pull", "pause", "mark", "seal", "check", "hold"] {
        assert!(line.ask(&stated(&format!("cut {step}"))).starts_with("cut_success"));
    }
    assert!(line.ask("cut choose AQ==").starts_with("error the step `databases` comes first"));
}
