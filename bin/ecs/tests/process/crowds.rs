//! Tests that no client can stop the ECS: many silent connections, partial lines, clients that do
//! not read, and invalid input.

use rustix::process::{Resource, getrlimit, setrlimit};

use crate::common::{Ecs, Line};
use crate::played::{FakeServer, LONG_TIMEOUTS, start};

/// Raises this process's limit of open files to the maximum.
fn raise_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
}

#[test]
fn servers_can_connect_even_if_clients_use_all_connections() {
    raise_limit();
    let folder = tempfile::tempdir().unwrap();
    let arguments = [&["--slots", "16", "--max-connections", "50"], &LONG_TIMEOUTS[..]].concat();
    let ecs = Ecs::start(folder.path(), &arguments);
    let mut crowd: Vec<Line> = (0..50).map(|_| ecs.connect()).collect();
    for line in &mut crowd {
        line.send("ping");
        assert_eq!(line.line(), "pong");
    }
    assert_eq!(ecs.ask("ping"), "error too many connections (limit 50)");
    let silent: Vec<Line> = (0..200).map(|_| ecs.connect()).collect();
    let mut servers: Vec<_> = (1..=3).map(|name| FakeServer::start(&ecs, name)).collect();
    servers[0].ask(Vec::new(), Vec::new());
    crowd[0].send("status");
    let status: cluster::coordinator::Status =
        crate::played::json(&crowd[0].line(), "status_success ");
    assert_eq!(status.servers.iter().filter(|server| server.is_seen).count(), 3);
    drop(silent);
}

#[test]
fn partial_lines_and_unread_replies_do_not_delay_other_connections() {
    let folder = tempfile::tempdir().unwrap();
    // With one copy of each slot, the whole map arrives with the registration, so nothing is sent
    // while this server does not read.
    let ecs = Ecs::start(folder.path(), &[&["--replicas", "1"], &LONG_TIMEOUTS[..]].concat());
    let mut server = FakeServer::start(&ecs, 1);
    let mut half: Vec<Line> = (0..50).map(|_| ecs.connect()).collect();
    for line in &mut half {
        line.write(b"sta");
    }
    let mut greedy = ecs.connect();
    // Each map takes about half a megabyte, and this client never reads one.
    greedy.write(&b"map\n".repeat(1000));
    for _ in 0..20 {
        server.ask(Vec::new(), Vec::new());
        assert_eq!(ecs.ask("ping"), "pong");
    }
    for line in &mut half {
        assert_eq!(line.rest(), "error request not finished in time (limit 5000 ms)\n");
    }
    greedy.write_until_closed();
    server.ask(Vec::new(), Vec::new());
}

#[test]
fn random_input_closes_at_most_its_own_connection() {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    let mut server = FakeServer::start(&ecs, 1);
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut draw = move || {
        // Marsaglia's xorshift: the same bytes in each run.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    let begins: [&[u8]; 8] = [
        b"",
        b"follow 1 00000000000000000000000000000009\n",
        b"follow 1 00000000000000000000000000000009\nregister ",
        b"follow 1 00000000000000000000000000000009\nrequest 00000000000000000000000000000009 ",
        b"follow ",
        b"join ",
        b"plan ",
        b"status\n",
    ];
    for round in 0..200 {
        let mut bytes = begins[round % begins.len()].to_vec();
        let len = draw() % 300;
        let table: &[u8] = if round % 3 == 0 { b" 0123456789abcdef:,-\n\r" } else { &[] };
        for _ in 0..len {
            let [byte, ..] = draw().to_le_bytes();
            bytes.push(*table.get(usize::from(byte)).unwrap_or(&byte));
        }
        bytes.push(b'\n');
        let mut line = ecs.connect();
        line.write(&bytes);
        line.send("ping");
        drop(line);
        server.ask(Vec::new(), Vec::new());
    }
    assert_eq!(ecs.ask("ping"), "pong");
    ecs.signal(rustix::process::Signal::TERM);
    let (code, log) = ecs.end();
    assert_eq!(code, Some(0), "{log}");
    assert!(!log.contains("panic"), "{log}");
}
