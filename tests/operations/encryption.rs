//! Tests TLS: on every port with third-party clients, replacing certificates, and the steps of
//! `docs/guide/secure.md`.

use crate::redis::replies::redis_address;
use client::{Client, Config, Outcome};
use harness::binaries::top;
use harness::cluster::free_port;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::secrets::{Secrets, until_logged};
use harness::wait::DEADLINE;
use harness::{Cluster, Crowd, Launch, Setup, eventually, has_command, run, run_fed, skip};
use std::fs;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// The flags for TLS with a client certificate: first for our clients, then for `curl` and
/// `redis-cli`.
const OURS: &str = "--tls-ca certs/ca.pem --tls-cert certs/client.pem --tls-key certs/client.key";
const THEIRS: &str = "--cacert certs/ca.pem --cert certs/client.pem --key certs/client.key";

/// Returns a cluster in which everything needs a certificate and a password.
fn locked(secrets: &Secrets, setup: Setup) -> Setup {
    let flags = secrets.flags("TLS USERS SECRET --tls-client-certs --metrics-port 0");
    setup.with_all(flags).with_clients(secrets.config())
}

#[test]
fn every_port_speaks_tls_with_third_party_clients_and_refuses_plain_text() {
    if !["curl", "redis-cli"].into_iter().all(has_command) {
        return skip("`curl` and `redis-cli` are needed");
    }
    let secrets = Secrets::new(&[]);
    let setup = locked(&secrets, Setup::steady(3)).with_ecs(&["--page-port", "0"]);
    let cluster = setup.with_servers(&["--redis-port", "0"]).start();
    let (ecs, server) = (&cluster.ecs, &cluster.servers[0]);
    let said = |line: String| run(&mut secrets.command(&line)).succeeded().stdout;
    for address in [server.address(), redis_address(server)] {
        let login = "--user root --pass root-word";
        let mut cli =
            secrets.command(&format!("redis-cli -p {} --tls {THEIRS} {login}", address.port()));
        // Some of these requests are forwarded to other servers.
        let sets: String = (0..20).map(|key| format!("set {key} x\n")).collect();
        assert_eq!(run_fed(&mut cli, sets.as_bytes()).stdout, "OK\n".repeat(20));
        assert_eq!(Resp::connect(address).ask(&["PING"]), b"-ERR this port requires TLS\r\n");
    }
    for process in [ecs, server] {
        let mut line = process.connect();
        line.send("ping\n");
        assert!(
            std::io::read_to_string(line.stream())
                .unwrap()
                .starts_with("error this port requires TLS")
        );
        let site = site_of(process, "monitors");
        assert!(
            said(format!("curl {THEIRS} --tls-max 1.2 https://{site}/metrics"))
                .contains("ringcask_")
        );
        let mut stranger =
            secrets.command(&format!("curl --cacert certs/ca.pem https://{site}/metrics"));
        assert_eq!(run(&mut stranger).stdout, "");
        assert_eq!(get(site, "/metrics"), (400, "this port requires TLS\n".to_owned()));
    }
    let page =
        format!("curl {THEIRS} -H Host:ring.test https://{}/status.json", site_of(ecs, "browsers"));
    eventually("the ECS gets in at servers", || {
        said(page.clone()).contains(r#""free_disk_bytes":{""#)
    });
    let backup = format!("backup --cluster {}", secrets.path("monday"));
    for words in [
        "cluster status",
        "cluster members",
        "export -",
        &backup,
        "bench --keys 100 --load --ops 100",
        "bench outage --writers 2 --duration 0.2",
    ] {
        said(format!("kvclient -s {} {OURS} --user root {words}", server.address()));
    }
}

#[test]
fn an_encrypted_cluster_survives_a_crash_a_join_and_the_loss_of_its_ecs() {
    let secrets = Secrets::new(&[]);
    let mut cluster = locked(&secrets, Setup::of(3)).start();
    // These values fill the socket buffers in both directions.
    let large: Vec<_> = (0..3).map(|n| ([b'a' + n], vec![b'a' + n; 5 << 20])).collect();
    // On a busy machine, a login and such a large value take longer than the default attempt
    // timeout.
    let config = Config { timeout: DEADLINE, attempt_timeout: PATIENCE, ..secrets.config() };
    assert!(
        Client::new(cluster.addresses(), config.clone()).mput(&large).iter().all(Outcome::is_done)
    );
    let mut crowd = Crowd::new(PATIENCE);
    crowd.run(&mut cluster, |cluster, progress| {
        progress.wait_for(50);
        // Under load, a slot may have lost its replicas, and then no server could take it over.
        cluster.wait_until_level();
        // The paused server's kernel still accepts connections, so their handshakes hang.
        cluster.servers[0].pause();
        progress.wait_for(50);
        cluster.servers[0].kill();
        cluster.servers[0].start_again();
        cluster.start_server(Launch::new(&[]));
        cluster.wait_until_level();
    });
    crowd.assert_all_done();
    crowd.judge(&cluster);
    let found = Client::new(cluster.addresses(), config).mget(&[b"a", b"b", b"c"]).into_iter();
    assert!(
        found.map(|value| value.unwrap().unwrap()).eq(large.into_iter().map(|(_, value)| value))
    );
    cluster.ecs.kill();
    let rebuild = format!("ecs rebuild --dir new --from {}", cluster.addresses().join(","));
    let refused = run(secrets.command(&rebuild).args(secrets.flags("TLS")));
    assert!(refused.stderr.contains("authentication required"), "{refused:?}");
    run(secrets.command(&rebuild).args(secrets.flags("TLS SECRET"))).succeeded();
}

#[test]
fn a_rebuild_that_is_denied_access_names_the_missing_flags_and_never_advises_accept_loss() {
    let secrets = Secrets::new(&[]);
    let foreign = Secrets::new(&[]);
    fs::write(secrets.path("wrong"), "theirs\n").unwrap();
    let cluster = locked(&secrets, Setup::of(1)).start();
    let encrypted = &cluster.servers[0];
    let mut with_foreign_certificate = foreign.flags("TLS SECRET");
    with_foreign_certificate[0] = format!("--tls-ca={}", secrets.path("certs/ca.pem"));
    let plain = &secrets.server("");
    for (server, flags, advice) in [
        (encrypted, secrets.flags("SECRET"), "--tls-ca"),
        (encrypted, foreign.flags("TLS SECRET"), "--tls-ca"),
        (encrypted, with_foreign_certificate, "--tls-cert"),
        (encrypted, secrets.flags("TLS SECRET --tls-name other.test"), "--tls-name"),
        (encrypted, secrets.flags("TLS"), "--secret-file"),
        (encrypted, secrets.flags("TLS --secret-file wrong"), "--secret-file"),
        (plain, secrets.flags("TLS"), "--tls-ca"),
    ] {
        let rebuild = format!("ecs rebuild --dir new --from {}", server.address());
        let refused = run(secrets.command(&rebuild).args(&flags));
        assert!(refused.code() == 1 && refused.stderr.contains(advice), "{flags:?}: {refused:?}");
        assert!(!refused.stderr.contains("--accept-loss"), "{flags:?}: {refused:?}");
    }
}

#[test]
fn a_client_that_is_denied_access_learns_why_and_that_nothing_was_executed() {
    let (secrets, others) = (Secrets::new(&["bob"]), Secrets::new(&[]));
    fs::rename(others.path("certs"), secrets.path("other")).unwrap();
    let (server, plain) = (secrets.server("TLS USERS --tls-client-certs"), secrets.server(""));
    for (server, flags, cause) in [
        (&server, "", "requires TLS; connect with --tls-ca"),
        (&server, "--tls-ca certs/ca.pem", "it requires a client certificate"),
        (&server, "--tls-ca other/ca.pem", "is not from a trusted certificate authority"),
        (&server, &OURS.replace("certs/client", "other/client"), "does not accept our certificate"),
        (&server, &format!("{OURS} --tls-name other.test"), "not valid for name"),
        (&server, &format!("{OURS} --tls-name ring.test"), "required; log in with --user"),
        (&server, &format!("{OURS} --user bob"), "wrong user name or password"),
        (&server, "--tls-ca users", "it has no certificate"),
        (&plain, OURS, "it answered without TLS"),
        (&plain, "--user root", "there are no users here"),
    ] {
        let ended =
            run(&mut secrets.command(&format!("kvclient -s {} {flags} put k v", server.address())));
        assert!(ended.code() == 1 && ended.stderr.contains(cause), "{flags}: {ended:?}");
    }
    assert!(server.log().contains("no TLS handshake: it does not use TLS"));

    // The health check and the alerts interpret this count as a lack of capacity, so it must stay
    // at zero.
    let info = Client::new(vec![server.address().to_string()], secrets.config()).info().unwrap();
    assert!(info.contains(&("connections_refused".to_owned(), "0".to_owned())), "{info:?}");
}

#[test]
fn certificates_are_replaced_without_a_restart_and_unusable_ones_change_nothing() {
    let (old, new) = (Secrets::new(&[]), Secrets::new(&[]));
    let server = old.server("TLS USERS");
    let client =
        |secrets: &Secrets| Client::new(vec![server.address().to_string()], secrets.config());
    let replace = |file: &str| fs::rename(new.path(file), old.path(file)).unwrap();
    until_logged(&server, "it is not the key of", || replace("certs/server.pem"));
    let mut open = client(&old);
    assert!(open.put(b"k", b"1").is_done() && client(&new).connect().is_err());
    until_logged(&server, "reloaded the certificates", || replace("certs/server.key"));
    assert!(client(&new).connect().is_ok() && client(&old).connect().is_err());
    assert!(open.put(b"k", b"2").is_done());
}

#[test]
fn tls_and_users_can_be_enabled_server_by_server_while_the_cluster_serves() {
    let (secrets, everybody) = (Secrets::new(&[]), "default nopass read write admin\n");
    secrets.edit_users(|users| users + everybody);
    // Servers keep their addresses. Otherwise a slow client could be left without one that it knows.
    let fixed = || Launch::new(&[]).at(([127, 0, 0, 1], free_port()).into());
    let setup = (0..3).fold(Setup::of(3), |setup, index| setup.with_launch(index, fixed()));
    let mut cluster = setup.with_all(secrets.flags("SECRET")).start();
    let ecs =
        Launch::new(&[]).of("ecs").at(cluster.ecs.address()).with_flags(secrets.flags("SECRET"));
    let restart = |cluster: &mut Cluster, mode: &str, between: &dyn Fn()| {
        let flags = secrets.flags(&format!("TLS USERS {mode}"));
        cluster.ecs.terminate();
        cluster.ecs.start_again_as(ecs.clone().with_flags(flags.clone()));
        for index in 0..3 {
            cluster.wait_until_level();
            let address = cluster.servers[index].address();
            let launch = cluster.launch().at(address).with_flags(flags.clone());
            cluster.servers[index].terminate();
            cluster.servers[index].start_again_as(launch);
            between();
        }
        cluster.wait_until_level();
    };
    let mut crowd = Crowd::new(PATIENCE);
    for mode in ["--tls-mode allow", "--tls-mode prefer", ""] {
        crowd.run(&mut cluster, |cluster, done| restart(cluster, mode, &|| done.wait_for(50)));
        cluster.config = secrets.config();
        secrets.edit_users(|users| users.replace(everybody, ""));
    }
    crowd.assert_all_done();
    crowd.judge(&cluster);
    assert!(cluster.running().all(|server| server.ask("ping") == "error this port requires TLS"));
}

#[test]
fn the_commands_of_the_guide_work_as_written() {
    if !has_command("redis-cli") {
        return skip("`redis-cli` is needed");
    }
    let document = fs::read_to_string(top().join("docs/guide/secure.md")).unwrap();
    let (secrets, mut server, mut said) = (Secrets::new(&[]), None, String::new());
    fs::remove_dir_all(secrets.path("certs")).unwrap();
    for line in document.lines().filter_map(|line| line.strip_prefix("$ ")) {
        if let Some(flags) = line.strip_prefix("kvserver ") {
            let launch = Launch::new(&flags.split(' ').collect::<Vec<_>>());
            server = Some(launch.wrapped_by(&["env", "-C", &secrets.path("")]).start());
            continue;
        }
        let port = server.as_ref().map_or(0, |server| server.address().port());
        let mut command = secrets.command(&line.replace("5153", &port.to_string()));
        said += &run_fed(&mut command, b"root-word\n").succeeded().stdout;
    }
    assert!(said.ends_with("stored cart:1\napples\n"), "{said}");
}
