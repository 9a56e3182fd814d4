//! Tests `cluster close` and `cluster open`, which shut all clients out of a site and let them in
//! again (R213 to R215).

use std::fs;
use std::net::SocketAddr;

use harness::line::Line;
use harness::resp::Resp;
use harness::tool::Group;
use harness::{Setup, eventually, figure};
use rustix::process::Signal;

use super::fences::{Absent, four_servers, replies_until_end};
use super::{Site, push_during, pushed, write};

const REFUSAL: &str = "this site is closed";

/// Asserts that new connections, in both protocols, can neither access a key nor change a setting.
#[track_caller]
fn assert_refuses_clients(address: SocketAddr) {
    for request in
        ["GET k", "SET k 2", "FLUSHALL", "MULTI", "PUBLISH c m", "CONFIG SET maxmemory 1"]
    {
        let connection = &mut Resp::connect(address);
        connection.send_together(&[request.to_owned(), "PING".to_owned()]);
        let replies = replies_until_end(connection).concat().escape_ascii().to_string();
        assert!(replies.starts_with(&format!("-LOADING {REFUSAL}")), "{request}: {replies}");
        assert!(!replies.contains("PONG"), "{request}: {replies}");
    }
    for request in ["get k", "put k 2", "delete k", "snapshot k"] {
        let reply = Line::connect(address).ask(request);
        assert!(reply.contains("_error") && reply.contains(REFUSAL), "{request}: {reply}");
    }
}

#[test]
fn a_closed_site_disconnects_all_clients_and_still_serves_its_operator_r213() {
    for site in [Site::standalone(), Site::cluster()] {
        let shop = site.add("shop --queue");
        let [writer, transaction, subscriber] = &mut [(); 3].map(|()| site.plain());
        write(writer, "SET k 1");
        write(transaction, "MULTI, SET k 2");
        write(subscriber, "SUBSCRIBE room");
        let worker = &mut site.log_in(&shop);
        worker.send(&["BLPOP", "jobs", "0"]);
        let monitor = &mut Resp::connect(site.address(1));
        eventually("the worker waits", || {
            monitor.words("INFO clients").contains("blocked_clients:1")
        });
        let mut line = Line::connect(site.address(2));
        line.ask("get k");

        site.run("cluster close --no-wait");
        for connection in [writer, transaction, subscriber, worker] {
            replies_until_end(connection);
        }
        line.expect_end();
        (0..3).for_each(|index| assert_refuses_clients(site.address(index)));
        assert!(site.log_in(&shop).words("RPUSH jobs late").contains(REFUSAL));
        for command in ["put k 2", "app add other --store", "app remove shop --yes"] {
            site.refuses(command, REFUSAL);
        }

        assert_eq!(monitor.last_of("PING"), "+PONG");
        assert_eq!(site.names(), ["shop"]);
        site.run("backup --to closed.backup");
        site.run("cluster close --no-wait");
        if site.cluster.is_some() {
            eventually("the status says so", || {
                site.run("cluster status").stdout.contains(REFUSAL)
            });
        }
        assert!(site.run("cluster health").stdout.contains("the site is closed"));

        site.run("cluster open");
        assert_eq!(site.plain().last_of("GET k"), "1");
        assert_eq!(site.log_in(&shop).last_of("RPUSH jobs one"), ":1");
    }
}

#[test]
fn the_history_has_every_acknowledged_write_when_the_closing_ends_r215() {
    let site = Site::cluster();
    let shop = site.add("shop --store --durability relaxed");
    site.refuses("cluster close", "no recorder keeps a history");
    let recorder = Group::spawn(&mut site.command("backup --to past --follow --every 1s"));
    let first = &site.cluster.as_ref().unwrap().servers[0];
    eventually("the history has a moment", || first.ask("info").contains("history_restorable"));

    let copy = Site::standalone();
    let counts = push_during(&site, &shop, || {
        site.run("cluster close");
        copy.run(&format!("restore {}", site.path("past").display()));
        site.run("backup --to closed.backup");
        site.run("cluster open");
    });
    let closed = Site::standalone();
    closed.run(&format!("restore {}", site.path("closed.backup").display()));
    for (index, count) in counts.into_iter().enumerate() {
        let recorded = pushed(&mut copy.log_in(&shop), index);
        assert!(!recorded.is_empty());
        assert_eq!(recorded, pushed(&mut closed.log_in(&shop), index));
        assert_eq!(pushed(&mut site.log_in(&shop), index), Vec::from_iter(0..count));
    }

    // A hanging recorder must be detected before any client is disconnected.
    recorder.signal(Signal::STOP);
    let mut reported_ms = 0;
    eventually("its last report has arrived", || {
        let present_ms = figure(&first.ask("info"), "history_restorable_at_ms");
        std::mem::replace(&mut reported_ms, present_ms) == present_ms
    });
    site.refuses("cluster close --wait 0", "nothing was closed");
    write(&mut site.plain(), "SET k 1");
}

#[test]
fn a_server_that_restarts_keeps_clients_out_before_it_can_read_the_settings_r214() {
    let mut site = Site::of(Setup::of(3).with_servers(&["--sync=never"]).start());
    write(&mut site.plain(), "SET k 1");
    site.run("cluster close --no-wait");
    let cluster = site.cluster.as_mut().unwrap();
    cluster.servers.iter_mut().for_each(harness::Server::kill);
    cluster.servers[0].start_again();
    assert_refuses_clients(cluster.servers[0].address());

    cluster.servers[1..].iter_mut().for_each(harness::Server::start_again);
    cluster.wait_until_settled();
    let fourth = cluster.start_server(cluster.launch());
    cluster.wait_for(fourth, "info", |info| info.contains("site_closed yes"));
    assert_refuses_clients(site.address(fourth));

    site.run("cluster open");
    assert_eq!(site.plain().last_of("GET k"), "1");
    let dir = site.cluster.as_ref().unwrap().servers[0].dir();
    assert!(!fs::exists(dir.join("CLOSED")).unwrap());
}

#[test]
fn a_server_that_has_missed_the_closing_gets_no_write_acknowledged_r213() {
    // This cluster has no applications, so its servers' requests state no revision of the settings.
    let site = four_servers();
    let mut old = [(); 8].map(|()| Resp::connect(site.address(3)));
    old.iter_mut().for_each(|connection| write(connection, "SET k 1"));
    let absent = Absent::pause(&site);
    site.run("cluster close --no-wait");

    for (index, connection) in old.iter_mut().enumerate() {
        connection.send(&["SET", &format!("late{index}"), "1"]);
    }
    absent.resume();
    for connection in &mut old {
        for reply in replies_until_end(connection) {
            assert!(reply.starts_with(b"-"), "{}", reply.escape_ascii());
        }
    }
    site.run("cluster open");
    assert_eq!(site.plain().last_of("KEYS *"), "k");
}

#[test]
fn a_primary_that_missed_the_closing_still_delivers_the_jobs_that_it_has_popped_r213() {
    let mut site = four_servers();
    let queues: Vec<_> = (0..24).map(|number| format!("jobs{number}")).collect();
    let mut workers: Vec<_> = queues.iter().map(|_| Resp::connect(site.address(3))).collect();
    for (worker, queue) in workers.iter_mut().zip(&queues) {
        write(worker, &format!("RPUSH {queue} job"));
    }
    // Pause a replica, so that the pops are still in progress when their own server is paused.
    let cluster = site.cluster.as_mut().unwrap();
    let stored_len = |index: usize| figure(&cluster.servers[index].ask("info"), "disk_bytes");
    let before = [1, 2, 3].map(|index| (index, stored_len(index)));
    cluster.servers[0].pause();
    for (worker, queue) in workers.iter_mut().zip(&queues) {
        worker.send(&["BLPOP", queue, "0"]);
    }
    eventually("pops are written", || before.iter().all(|(index, len)| stored_len(*index) > *len));
    cluster.servers[3].pause();
    cluster.servers[0].kill();
    cluster.servers[0].start_again();
    let absent = Absent::pause(&site);
    site.run("cluster close --no-wait");

    absent.resume();
    let replies: Vec<_> = workers.iter_mut().map(|it| replies_until_end(it).concat()).collect();
    site.run("cluster open");
    for (reply, queue) in replies.iter().zip(&queues) {
        let left = if reply.ends_with(b"\njob\r\n") { ":0" } else { ":1" };
        assert_eq!(
            site.plain().last_of(&format!("LLEN {queue}")),
            left,
            "{}",
            reply.escape_ascii()
        );
    }
}

#[test]
fn a_closing_waits_longer_for_a_slow_reply_than_a_revocation_does_r213() {
    const VALUE_LEN: usize = 15 << 20;
    let site = Site::standalone();
    let client = &mut site.plain();
    client.ask(&["RPUSH", "jobs", &"j".repeat(VALUE_LEN)]);
    // This reply does not fit into the socket's buffer, so it stays unsent while the client does
    // not read.
    client.send(&["LPOP", "jobs"]);
    eventually("the job is popped", || site.plain().last_of("LLEN jobs") == ":0");
    site.refuses("cluster close --no-wait", "Repeat this command");

    let replies = replies_until_end(client);
    assert!(replies.len() == 1 && replies[0].len() > VALUE_LEN);
    site.run("cluster close --no-wait");
}
