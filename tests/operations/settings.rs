//! Tests what operators configure and query: flags from environment variables, the permissions of
//! new folders, versions, and `cluster health`.

use harness::binaries::binary;
use harness::{Cluster, Launch, Server, Setup, eventually, kvclient, run};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

#[test]
fn a_flag_overrides_its_environment_variable_and_the_last_occurrence_wins() {
    let variables = [
        "env",
        "RINGCASK_SERVER_SYNC=never",
        "RINGCASK_SERVER_MAX_KEY_BYTES=7",
        "RINGCASK_SERVER_SYNK=1",
    ];
    let server = Launch::new(&["--max-key-bytes", "8", "--max-key-bytes", "9"])
        .wrapped_by(&variables)
        .start();
    let info = server.ask("info");
    assert!(info.contains(" sync never ") && info.contains(" max_key_bytes 9 "), "{info}");
    assert!(server.log().contains("RINGCASK_SERVER_SYNK is ignored"));
    let ecs = Launch::new(&[])
        .of("ecs")
        .wrapped_by(&["env", "RINGCASK_ECS_REPLICAS=2", "RINGCASK_ECS_FLAGS=--replicas 1"])
        .start();
    assert!(ecs.ask("status").contains(r#""replica_count":2"#));
    for process in [&server, &ecs] {
        assert_eq!(fs::metadata(process.dir()).unwrap().permissions().mode() & 0o777, 0o700);
    }

    let wrong = run(Command::new(binary("kvserver")).env("RINGCASK_SERVER_PORT", "many"));
    assert!(wrong.code() == 2 && wrong.stderr.contains("RINGCASK_SERVER_PORT"), "{wrong:?}");
    let (address, port) = (server.address().to_string(), server.address().port().to_string());
    for (listed, words, code) in [
        (&*address, &[][..], 0),
        ("127.0.0.1:1", &["-p", "1", "-p", &port], 0),
        ("nonsense", &[], 2),
    ] {
        let ended = run(Command::new(binary("kvclient"))
            .env("RINGCASK_SERVERS", listed)
            .args(words)
            .arg("ping"));
        assert_eq!(ended.code(), code, "{listed}: {ended:?}");
    }
}

#[test]
fn a_standalone_server_is_healthy_while_it_takes_writes() {
    for (flags, code, said) in
        [(&[][..], 0, "serves all keys"), (&["--reserve-bytes", "1000000GiB"], 2, "disk is full")]
    {
        let ended = kvclient(&Server::start(flags), &["cluster", "health"]);
        assert!(
            ended.code() == code && (ended.stdout.clone() + &ended.stderr).contains(said),
            "{ended:?}"
        );
    }
}

#[test]
fn a_script_can_wait_until_no_slot_moves() {
    let mut cluster = Setup::of(3).with_many_slots().start();
    cluster.start_server(Launch::new(&[]));
    eventually("it has a share", || cluster.status().ring_server_count() == 4);
    kvclient(&cluster.servers[0], &["cluster", "health", "--settled", "--wait", "50"]).succeeded();
    let status = cluster.status();
    assert!(status.moves.is_empty() && status.slots.complete == 256, "{status:?}");
}

#[test]
fn the_verdict_counts_copies_against_replicas_and_the_ecs_knows_each_version() {
    let cluster = Cluster::steady(2);
    let status = kvclient(&cluster.servers[0], &["cluster", "status"]).succeeded().stdout;
    assert!(status.contains("all 16 slots are served; 16 have fewer than 3 copies"), "{status}");
    assert_eq!(cluster.status().slots.short_of_copies, 16);
    let version = run(Command::new(binary("kvserver")).arg("--version")).stdout;
    let version = version.trim().strip_prefix("kvserver ");
    eventually("it knows them", || {
        cluster.status().servers.iter().all(|server| server.program.as_deref() == version)
    });
}
