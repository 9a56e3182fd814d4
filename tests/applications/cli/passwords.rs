//! Tests password changes and password files.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use harness::oracle::End;
use harness::{Cluster, Server, Setup, eventually, folder};
use rustix::process::Signal;

use super::{FIRST, SECOND, add, assert_fails, json, log_in, logs_in, password_in, run};

#[test]
fn a_password_changes_without_a_failed_request_r117() {
    let cluster = Cluster::with_past(3);
    let server = &cluster.servers[0];
    let old = add(server, "shop --queue");
    let addresses: Vec<_> = cluster.servers.iter().map(Server::address).collect();
    let current = Mutex::new(old.clone());
    let (is_over, count) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        let _end = End(&is_over);
        scope.spawn(|| {
            for address in addresses.iter().cycle().take_while(|_| !is_over.load(SeqCst)) {
                let password = current.lock().unwrap().clone();
                let reply = log_in(*address, &password).last_of("INCR n");
                assert_eq!(reply, format!(":{}", count.fetch_add(1, SeqCst) + 1));
            }
        });
        let let_clients_work = || {
            let before = count.load(SeqCst);
            eventually("requests succeed", || count.load(SeqCst) > before + 6);
        };
        let_clients_work();
        let mut forgotten = log_in(addresses[2], &old);
        *current.lock().unwrap() = password_in(&run(server, "app password shop").succeeded());
        let_clients_work();

        eventually("the forgotten client is counted", || {
            let asked = run(server, "app password shop --drop-old");
            assert_fails(&asked, 1, "nothing was done");
            asked.stderr.contains("the old password of shop has 1 connection,")
        });
        assert_eq!(forgotten.words("PING"), "+PONG\r\n");
        run(server, "app password shop --drop-old --yes").succeeded();
        assert!(forgotten.try_ask(&["PING"]).is_err());
        let_clients_work();
    });
    assert!(addresses.iter().all(|address| !logs_in(*address, &old)));
}

#[test]
fn a_lost_second_password_can_be_withdrawn() {
    let server = Server::start(&[]);
    let old = add(&server, "shop --store");
    let lost = password_in(&run(&server, "app password shop").succeeded());
    assert_fails(&run(&server, "app password shop"), 1, "--drop-new");
    run(&server, "app password shop --drop-new --yes").succeeded();
    let repeated = run(&server, "app password shop --drop-new --yes").succeeded();
    assert!(repeated.stdout.contains("only one password"), "{repeated:?}");
    let new = json(run(&server, "app password shop --json"));
    let passwords = [&old, &lost, new["password"].as_str().unwrap()];
    assert_eq!(passwords.map(|it| logs_in(server.address(), it)), [true, false, true]);
}

#[test]
fn a_password_file_is_read_as_editors_save_it_and_is_never_printed() {
    let server = Server::start(&[]);
    let folder = folder();
    let file = folder.path().join("passwords");
    let with_file = |verb: &str, bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        let ended = run(&server, &format!("app {verb} --password-file {}", file.display()));
        let said = format!("{}{}", ended.stdout, ended.stderr);
        assert!(!["first", "second", "hunter"].iter().any(|it| said.contains(it)), "{said}");
        ended
    };
    let valid = || [FIRST, SECOND].map(|password| logs_in(server.address(), password));
    let utf_16 = format!("\u{feff}{SECOND}\r\n");
    for (bytes, expected) in [
        (FIRST.as_bytes().to_vec(), [true, false]),
        (format!("\u{feff}\r\n {FIRST} \r\n\r\n{SECOND}\r\n").into_bytes(), [true, true]),
        (utf_16.encode_utf16().flat_map(u16::to_le_bytes).collect(), [false, true]),
        (format!("{FIRST}\n{FIRST}\n").into_bytes(), [true, false]),
    ] {
        with_file("apply shop --store", &bytes).succeeded();
        assert_eq!(valid(), expected);
    }
    for (text, reason) in [
        ("\n".to_owned(), "has no password"),
        (format!("{SECOND}\n\nhunter2\n"), "line 3"),
        (format!("{FIRST}\n{SECOND}\n{SECOND}x\n"), "more than two"),
    ] {
        assert_fails(&with_file("apply shop --store", text.as_bytes()), 1, reason);
    }
    assert_fails(&run(&server, "app apply shop --password-file missing"), 1, "missing");
    assert_eq!(valid(), [true, false]);
    for _ in 0..2 {
        with_file("password shop", SECOND.as_bytes()).succeeded();
        assert_eq!(valid(), [true, true]);
    }
}

#[test]
fn an_unconfirmed_change_exits_with_1_names_the_server_and_prints_its_password_r117() {
    let mut cluster = Setup::of(3).with_ecs(&["--rejoin-grace-ms", "600000"]).start_with_past();
    add(&cluster.servers[0], "shop --store");
    let pages = add(&cluster.servers[0], "pages --cache");
    let absent = cluster.servers[2].address().to_string();
    cluster.servers[2].kill();
    let server = &cluster.servers[0];
    let changed = run(server, "app password shop");
    assert_fails(&changed, 1, &absent);
    let new = password_in(&changed);
    eventually("it logs in", || logs_in(cluster.servers[1].address(), &new));

    // A removal issues no password. So it can finish without the absent server, which the fence
    // keeps out until it has read the settings.
    eventually("it is removed", || run(server, "app remove pages --yes").code() == 0);
    cluster.servers[2].start_again();
    let server = &cluster.servers[2];
    eventually("it has read the settings", || logs_in(server.address(), &new));
    assert!(!logs_in(server.address(), &pages));
}

#[test]
fn at_level_9_a_removal_waits_for_a_silent_server_and_is_finished_later_r126() {
    let cluster = Setup::of(3).with_ecs(&["--max-format-level=9"]).start();
    let server = &cluster.servers[0];
    let pages = add(server, "pages --cache");
    let silent = &cluster.servers[2];
    silent.pause();
    eventually("the others serve", || run(server, "app list").code() == 0);

    assert_fails(&run(server, "app remove pages --yes"), 1, &silent.address().to_string());
    assert!(run(server, "app list").stdout.contains("`app remove pages` finishes"));
    assert_fails(&run(server, "app add pages --cache"), 1, "being removed");
    silent.signal(Signal::CONT);
    eventually("it is removed", || run(server, "app remove pages --yes").code() == 0);
    assert!(!logs_in(silent.address(), &pages));
}
