//! Tests collections and databases in real servers: large collections, their limits, damage, and
//! many clients.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt as _;
use std::{fs, thread};

use resp::{Reply, read_reply};

use harness::resp::Resp;
use harness::{Cluster, Server, Setup, figure};

const SYNC: [&str; 2] = ["--sync", "never"];

fn element(number: usize, len: usize) -> String {
    let text = format!("element {number}");
    text.clone() + &".".repeat(len - text.len())
}

fn push(connection: &mut Resp, key: &str, count: usize, len: usize) {
    let elements: Vec<_> = (0..count).map(|number| element(number, len)).collect();
    for part in elements.chunks((4 << 20) / len) {
        let reply = connection.ask(&[&["RPUSH".into(), key.into()], part].concat());
        assert!(reply.starts_with(b":"), "{}", reply.escape_ascii());
    }
}

fn elements(connection: &mut Resp, key: &str) -> Vec<String> {
    let reply = connection.ask(&["LRANGE", key, "0", "-1"]);
    let Ok(Some((Reply::Array(items), _))) = read_reply(&reply) else {
        panic!("{}", reply.escape_ascii())
    };
    let text = |item| match item {
        Reply::Bulk(bytes) => String::from_utf8(bytes.to_vec()).unwrap(),
        other => panic!("{other:?}"),
    };
    items.into_iter().map(text).collect()
}

#[test]
fn a_list_of_thousands_of_pages_works_at_any_server_and_after_a_restart_r53() {
    let (mut alone, mut cluster) = ([Server::start(&[])], Cluster::steady(3));
    for servers in [&mut alone[..], &mut cluster.servers] {
        let mut all: Vec<_> = servers.iter().map(|it| Resp::connect(it.address())).collect();
        let mut expected: Vec<_> = (0..6000).map(|number| element(number, 400)).collect();
        push(&mut all[0], "list", expected.len(), 400);
        for connection in &mut all {
            let last = expected.remove(expected.len() - 2);
            assert_eq!(connection.ask(&["LREM", "list", "0", &last]), b":1\r\n");
            assert!(elements(connection, "list") == expected);
        }
        let connection = all.last_mut().unwrap();
        assert_eq!(connection.words("RENAME list other"), "+OK\r\n");
        assert_eq!(connection.number("COPY other {tag}copy DB 1"), Some(1));
        assert_eq!(connection.words("LTRIM other 10 19"), "+OK\r\n");
        assert_eq!(connection.words("SELECT 1"), "+OK\r\n");
        assert_eq!(connection.words("RENAME {tag}copy {tag}renamed"), "+OK\r\n");
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        let mut connection = Resp::connect(servers[0].address());
        harness::eventually("all slots are served", || connection.number("DBSIZE").is_some());
        assert_eq!(connection.number("EXISTS list"), Some(0));
        assert!(elements(&mut connection, "other") == expected[10..20]);
        assert_eq!(connection.words("SELECT 1"), "+OK\r\n");
        assert!(elements(&mut connection, "{tag}renamed") == expected);
    }
}

#[test]
fn a_cluster_returns_a_list_beyond_its_64_mib_for_values() {
    let cluster = Setup::steady(3).with_servers(&SYNC).start();
    cluster.wait_until_settled();
    let mut connection = Resp::connect(cluster.servers[0].address());
    push(&mut connection, "list", 4200, 16 << 10);
    assert!(
        elements(&mut connection, "list").into_iter().eq((0..4200).map(|it| element(it, 16 << 10)))
    );
}

#[test]
fn a_damaged_page_is_an_error_only_for_its_key_which_can_still_be_deleted_r52() {
    let mut server = Server::start(&[]);
    let mut connection = Resp::connect(server.address());
    push(&mut connection, "damaged", 100, 100);
    push(&mut connection, "whole", 50, 100);
    server.terminate();
    for path in fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path()) {
        let bytes = fs::read(&path).unwrap_or_default();
        if let Some(offset) = bytes.windows(11).position(|found| found == b"element 77.") {
            let file = fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(b"?", offset as u64).unwrap();
        }
    }
    server.start_again();
    let mut connection = Resp::connect(server.address());
    for request in ["LRANGE damaged 0 -1", "LREM damaged 0 x", "RENAME damaged other"] {
        assert!(connection.words(request).starts_with("-ERR"), "{request}");
    }
    assert_eq!(connection.number("LLEN damaged"), Some(100));
    assert_eq!(elements(&mut connection, "whole").len(), 50);
    assert_eq!(connection.number("DEL damaged"), Some(1));
}

#[test]
fn keys_with_one_tag_need_no_votes_outside_database_0_r51() {
    let cluster = Cluster::steady(3);
    let mut connection = Resp::connect(cluster.servers[0].address());
    let commits = || {
        cluster
            .servers
            .iter()
            .map(|it| figure(&it.ask("info"), "transactions_committed"))
            .sum::<u64>()
    };
    for (database, needs_votes) in [(1, false), (0, true)] {
        assert_eq!(connection.words(&format!("SELECT {database}")), "+OK\r\n");
        push(&mut connection, "{q}0", 30, 100);
        for to in 1..30 {
            assert!(connection.words(&format!("RPOPLPUSH {{q}}0 {{q}}{to}")).contains("element"));
        }
        assert_eq!(commits() > 0, needs_votes);
    }
}

#[test]
fn clients_that_move_elements_between_lists_of_two_slots_take_each_once() {
    let (alone, cluster) = ([Server::start(&SYNC)], Cluster::steady(3));
    for servers in [&alone[..], &cluster.servers] {
        let mut connection = Resp::connect(servers[0].address());
        push(&mut connection, "waiting", 240, 200);
        let take = |client: usize| {
            let mut connection = Resp::connect(servers[client % servers.len()].address());
            (0..20).map(|_| connection.words("LMOVE waiting active LEFT RIGHT")).collect::<Vec<_>>()
        };
        let taken: BTreeSet<_> = thread::scope(|scope| {
            let clients: Vec<_> = (0..12).map(|client| scope.spawn(move || take(client))).collect();
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        });
        assert_eq!(taken.len(), 240);
        assert_eq!(connection.number("EXISTS waiting"), Some(0));
        assert!(
            elements(&mut connection, "active").into_iter().eq((0..240).map(|it| element(it, 200)))
        );
    }
}
