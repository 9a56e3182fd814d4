//! Tests where a restore puts keys, and what it does to applications and their passwords.

use std::fs;

use harness::Server;
use harness::resp::Resp;

use super::{FLAGS, Operator, get, key_counts, load_library, log_in, password_in, who, write};

fn is_refused(server: &Server, password: &str) -> bool {
    Resp::connect(server.address()).words(&format!("AUTH {password}")).starts_with("-WRONGPASS")
}

/// Returns a server with the application `shop`, and that application's password. The server has
/// been backed up to the file `all`.
fn saved_shop(operator: &Operator) -> (Server, String) {
    let server = Server::start(&FLAGS);
    write(&mut Resp::connect(server.address()), "SET text plain");
    let password = operator.add(&server, "shop --store --databases 2 --maxmemory 7MiB");
    let shop = &mut log_in(&server, &password);
    write(shop, "SET text old, SET gone old, SELECT 1, SET text second");
    load_library(shop, "old");
    operator.run(&server, "backup --to all");
    (server, password)
}

#[test]
fn a_restore_keeps_the_password_and_settings_of_an_existing_application_r127() {
    let operator = Operator::new();
    let (server, old_password) = &saved_shop(&operator);
    let new_password = format!("rca_{}", "n".repeat(26));
    fs::write(operator.path("password"), &new_password).unwrap();
    operator.run(server, "app apply shop --store --maxmemory 9MiB --password-file password");
    let shop = &mut log_in(server, &new_password);
    write(shop, "SET text new, DEL gone");
    load_library(shop, "new");
    write(&mut Resp::connect(server.address()), "FLUSHALL");

    for words in ["restore --cluster all", "restore --cluster all --app shop"] {
        operator.fails(server, words, 1, "the application shop has data; --keep-existing");
    }
    let kept = operator.run(server, "restore --cluster all --app shop --keep-existing");
    assert_eq!(kept.stdout, "stored 1 record, kept 2 existing keys\n");
    assert!(kept.stderr.contains("text in database 1 of shop"), "{kept:?}");
    assert_eq!((get(shop, 0, "text").as_deref(), who(shop).as_deref()), (Some("new"), Some("new")));
    let words = "restore --cluster all --app shop --database 0 --prefix t --replace";
    assert_eq!(operator.run(server, words).stdout, "stored 1 record\n");
    assert_eq!((get(shop, 0, "text").as_deref(), who(shop).as_deref()), (Some("old"), Some("new")));
    assert_eq!(key_counts(&mut Resp::connect(server.address()), 1), [0]);
    operator.run(server, "restore --cluster all --replace");
    assert_eq!(who(shop).as_deref(), Some("old"));
    assert!(shop.words("CONFIG GET maxmemory").contains(&(9 << 20).to_string()));
    assert!(is_refused(server, old_password) && !is_refused(server, &new_password));
}

#[test]
fn only_a_full_restore_or_the_app_flag_adds_an_application_r127() {
    let operator = Operator::new();
    let (_, password) = saved_shop(&operator);
    let target = &Server::start(&FLAGS);
    operator.run(target, "restore --cluster all --database 0");
    operator.run(target, "restore --cluster all --database 0 --prefix t");
    for (words, text) in [
        ("--app shp", "the backup has no application shp, only shop"),
        ("--app shop --database 2", "shop has no database 2"),
        ("--app shop --map-db 0:2", "shop would be added without a database 2"),
        ("--as copy", "--as needs --app or --database"),
    ] {
        operator.fails(target, &format!("restore --cluster all {words}"), 1, text);
    }
    operator.fails(
        target,
        "restore --cluster all --app shop --as default",
        2,
        "no application can be called",
    );
    assert!(is_refused(target, &password));
    operator.run(target, "restore --cluster all --app shop");
    assert_eq!(key_counts(&mut log_in(target, &password), 2), [2, 1]);
}

#[test]
fn a_prefix_restore_that_matches_an_applications_keys_is_refused_until_it_is_named_r127() {
    let operator = Operator::new();
    let server = &Server::start(&FLAGS);
    let plain = &mut Resp::connect(server.address());
    let mail = &mut log_in(server, &operator.add(server, "mail --queue"));
    write(mail, "RPUSH bull:jobs a b c");
    write(plain, "SET bull:plain old, SET other old");
    operator.run(server, "backup --to all");
    write(mail, "FLUSHALL, SET newer job");
    write(plain, "FLUSHALL");

    let text = "1 key with this prefix in database 0 of the application mail; add --app mail";
    operator.fails(server, "restore all --replace --prefix bull:", 1, text);
    assert_eq!(key_counts(plain, 1), [0]);
    operator.run(server, "restore all --replace --prefix bull: --app mail");
    assert_eq!((mail.number("LLEN bull:jobs"), key_counts(plain, 1)), (Some(3), vec![0]));
    assert_eq!(operator.run(server, "restore all --prefix other").stdout, "stored 1 record\n");
}

#[test]
fn an_application_restored_under_another_name_gets_a_new_password_r127() {
    let operator = Operator::new();
    let (server, password) = &saved_shop(&operator);
    let shop = &mut log_in(server, password);
    write(shop, "FLUSHALL, FUNCTION FLUSH");
    let restored = operator.run(server, "restore --cluster all --app shop --as copy");
    assert!(!restored.stderr.contains("password"), "{restored:?}");
    let copy = &mut log_in(server, &password_in(&restored.stdout));
    assert_eq!((key_counts(copy, 2), who(copy).as_deref()), (vec![2, 1], Some("old")));
    assert!(copy.words("CONFIG GET maxmemory").contains(&(7 << 20).to_string()));
    let shop = &mut log_in(server, password);
    assert_eq!((key_counts(shop, 2), who(shop)), (vec![0, 0], None));
    let again = operator.run(server, "restore --cluster all --app shop --as copy --replace");
    assert_eq!(again.stdout, "stored 3 records\n");
}

#[test]
fn a_restore_leaves_a_password_with_the_application_that_uses_it_now_r127() {
    let operator = Operator::new();
    let (_, password) = saved_shop(&operator);
    let target = &Server::start(&FLAGS);
    fs::write(operator.path("password"), &password).unwrap();
    operator.run(target, "app apply heir --store --password-file password");
    let restored = operator.run(target, "restore --cluster all");
    assert!(restored.stderr.contains("now belongs to another application"), "{restored:?}");
    assert_eq!(key_counts(&mut log_in(target, &password), 1), [0]);
    assert_eq!(key_counts(&mut log_in(target, &password_in(&restored.stdout)), 2), [2, 1]);
}

#[test]
fn keys_of_a_database_that_the_application_lacks_now_are_refused_or_counted_and_left_out() {
    let operator = Operator::new();
    saved_shop(&operator);
    let target = &Server::start(&FLAGS);
    let password = operator.add(target, "shop --store");
    let next = &mut log_in(target, &operator.add(target, "next --store"));
    let text = "1 key of shop in the backup: the application shop has no database 1; `kvclient app set shop --databases 2`";
    operator.fails(target, "restore --cluster all", 1, text);
    assert_eq!(key_counts(&mut log_in(target, &password), 1), [0]);
    assert_eq!(key_counts(&mut Resp::connect(target.address()), 1), [0]);
    operator.fails(target, "restore --cluster all --accept-risks", 1, text);
    assert_eq!(key_counts(next, 1), [0]);

    // The application stays closed meanwhile. Following the advice must let the restore succeed.
    operator.run(target, "app set shop --databases 2");
    operator.run(target, "restore --cluster all --replace");
    assert_eq!(key_counts(&mut log_in(target, &password), 2), [2, 1]);
}

/// Backs up a server before and after its application `old` adopts the databases 3 and 0, in that
/// order. Returns the password.
fn saved_adopter(operator: &Operator) -> String {
    let server = &Server::start(&FLAGS);
    let keys = "SET text zero, SELECT 3, SET text three, SELECT 4, SET text four";
    write(&mut Resp::connect(server.address()), keys);
    operator.run(server, "backup --to before");
    let password = operator.add(server, "old --adopt 3,0");
    operator.run(server, "backup --to after");
    password
}

fn texts(connection: &mut Resp, databases: &[u8]) -> Vec<String> {
    databases.iter().map(|it| get(connection, *it, "text").unwrap_or_default()).collect()
}

#[test]
fn a_whole_restore_adopts_the_same_databases_only_if_they_are_free_r127() {
    let operator = Operator::new();
    let password = saved_adopter(&operator);
    for (preparation, options, plain_texts) in [
        ("", "", ["zero", "three", "four"]),
        ("", " --app old", ["", "", ""]),
        ("SELECT 3, SET text theirs", " --replace", ["", "theirs", "four"]),
        ("app add new --adopt 3", "", ["", "", "four"]),
        ("app add old --store --databases 2", "", ["", "", "four"]),
    ] {
        let target = &Server::start(&FLAGS);
        let plain = &mut Resp::connect(target.address());
        let mut password = password.clone();
        match preparation.strip_prefix("app add ") {
            Some(words) if words.starts_with("old") => password = operator.add(target, words),
            Some(words) => drop(operator.add(target, words)),
            None if preparation.is_empty() => {}
            None => write(plain, preparation),
        }
        let restored = operator.run(target, &format!("restore --cluster after{options}"));
        let old = &mut log_in(target, &password);
        assert_eq!(texts(old, &[0, 1]), ["three", "zero"], "{preparation}{options}");
        assert_eq!(texts(plain, &[0, 3, 4]), plain_texts, "{preparation}{options}");
        let is_moved = plain_texts[0].is_empty() && !preparation.contains("old");
        assert_eq!(
            restored.stderr.contains("without an application no longer"),
            is_moved,
            "{restored:?}"
        );
        let text = "database 3 belongs to the application old; --app old --database 0";
        operator.fails(target, "restore --cluster after --database 3", 1, text);
    }
}

#[test]
fn a_shared_database_is_restored_into_its_adopter_only_if_that_is_named_r127() {
    let operator = Operator::new();
    saved_adopter(&operator);
    let target = &Server::start(&FLAGS);
    let new = &mut log_in(target, &operator.add(target, "new --adopt 0,3"));
    let advice =
        "1 key of database 3, which now belongs to the application new; --database 3 --as new";
    for options in ["", " --database 3", " --prefix t"] {
        operator.fails(target, &format!("restore --cluster before{options}"), 1, advice);
        assert_eq!(key_counts(new, 2), [0, 0]);
    }
    assert_eq!(texts(&mut Resp::connect(target.address()), &[4]), [""]);
    operator.fails(target, "restore --cluster before --accept-risks", 1, advice);
    assert_eq!(key_counts(new, 2), [0, 0]);
    assert_eq!(texts(&mut Resp::connect(target.address()), &[4]), ["four"]);
    operator.fails(target, "restore --cluster before --app new", 1, "--database NUMBER --as new");
    operator.fails(
        target,
        "restore --cluster before --database 4 --as new",
        1,
        "has adopted database 4",
    );
    operator.run(target, "restore --cluster before --database 3 --as new");
    assert_eq!(texts(new, &[0, 1]), ["", "three"]);
}
