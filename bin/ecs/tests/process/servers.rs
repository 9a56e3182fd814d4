//! Tests of how the ECS handles servers: registration, delivery of maps, requested changes,
//! reconnects, and the check of each server's identity.

use cluster::lines::write_to_ecs;
use cluster::{Incarnation, Version};

use crate::common::Ecs;
use crate::played::{FakeServer, open, settle, start, status, whole_map};

#[test]
fn all_servers_that_register_receive_the_same_map() {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    let mut servers: Vec<_> = (1..=3).map(|name| FakeServer::start(&ecs, name)).collect();
    settle(&ecs, &mut servers);
    let whole = whole_map(&ecs);
    for server in &mut servers {
        while server.map.version() < whole.delta.to {
            server.hear();
        }
        assert_eq!(server.map.since(Version(0)), whole.delta);
        assert_eq!(server.incarnation, Incarnation(1));
    }
    let status = status(&ecs);
    assert_eq!((status.slots.complete, status.moves.len()), (16, 0), "{status:?}");
    let backups: Vec<_> =
        status.servers.iter().map(|server| server.primary + server.backup).collect();
    assert_eq!(backups, [16, 16, 16], "three copies on three servers");
}

#[test]
fn an_ecs_on_an_old_folder_refuses_servers_with_a_newer_map_and_reports_them() {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    let mut ahead = FakeServer::start(&ecs, 1);
    let mut newer = ahead.map.since(Version(0));
    newer.to = Version(1000);
    newer.servers[0].1.changed = newer.to;
    ahead.map.apply(&newer).unwrap();
    ahead.reconnect(&ecs);
    ahead.say(&ahead.registration());
    let answer = ahead.rest();
    assert!(answer.starts_with("error the server has map 1000, and the folder"), "{answer}");
    let told = status(&ecs);
    assert_eq!(told.strangers, 1);
    assert!(told.hints[0].contains("ecs rebuild"), "{:?}", told.hints);
    let (mut line, _) = open(&ecs, 2, None);
    line.send("error the server belongs to another cluster");
    assert_eq!(line.last_messages(), "");
    assert_eq!(status(&ecs).strangers, 2);
}

#[test]
fn an_ecs_decides_nothing_before_its_first_server_and_says_that_it_has_none() {
    let folder = tempfile::tempdir().unwrap();
    let told = status(&start(folder.path()));
    assert_eq!(told.version, Version(0));
    assert_eq!(told.hints, ["no server has registered yet"]);
}

#[test]
fn the_secret_is_required_of_servers_but_not_of_operators() {
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "open sesame\r\n").unwrap();
    let dir = folder.path().join("ecs");
    let arguments = ["--secret-file", secret.to_str().unwrap(), "-a", "0.0.0.0", "--insecure"];
    let ecs = Ecs::start(&dir, &arguments);
    let port = ecs.address.rsplit_once(':').unwrap().1;
    let mut right = crate::common::Line::to(&format!("127.0.0.1:{port}"));
    right.send("follow 1 00000000000000000000000000000001 open\\ssesame");
    assert!(right.line().starts_with("welcome "));
    for wrong in ["", " open", " open\\ssesame!", " OPEN\\sSESAME"] {
        let mut line = crate::common::Line::to(&format!("127.0.0.1:{port}"));
        line.send(&format!("follow 1 00000000000000000000000000000001{wrong}"));
        assert_eq!(line.rest(), "error wrong secret\n", "{wrong:?}");
    }
    let mut operator = crate::common::Line::to(&format!("127.0.0.1:{port}"));
    operator.send("ping");
    assert_eq!(operator.line(), "pong");
}

#[test]
fn an_invalid_server_message_is_refused_and_the_connection_closes() {
    let folder = tempfile::tempdir().unwrap();
    let ecs = start(folder.path());
    for (first, answer) in [
        ("follow 2 00000000000000000000000000000001", "error version 2 of the protocol not spoken"),
        ("follow 1 1", "error server not 32 hexadecimal digits"),
        ("follow", "error version of the protocol missing"),
        (
            "peer 1 00000000000000000000000000000001 00000000000000000000000000000002",
            "error this is the ECS, not a server",
        ),
    ] {
        let mut line = ecs.connect();
        line.send(first);
        let rest = line.rest();
        assert!(rest.starts_with(answer), "{first}: {rest}");
    }
    let (mut line, _) = open(&ecs, 1, None);
    line.send("register nonsense");
    assert!(line.message().starts_with("error server not 32"));
    assert_eq!(line.message(), "");
    // A connection that sends a message as another server is refused.
    let other = FakeServer::welcomed(&ecs, 2).registration();
    let mut said = Vec::new();
    write_to_ecs(&mut said, &other);
    let (mut line, _) = open(&ecs, 1, None);
    line.write(&said);
    assert_eq!(line.last_messages(), "error you opened this connection as another server\n");
    assert_eq!(status(&ecs).servers.len(), 0);
}
