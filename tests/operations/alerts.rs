//! Tests the alerts end to end: a real Prometheus watches real processes, and each fault must raise
//! exactly its alerts.

use cluster::Standing;
use harness::prometheus::Prometheus;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::shim::Shim;
use harness::{Cluster, Launch, Server, Setup, eventually, figure};
use std::fs;
use std::os::unix::fs::FileExt as _;

use super::history::watching::{now_ms, report_history};
use crate::cluster::differing_copies::{SCRUBS, lose_key};

const METRICS: [&str; 2] = ["--metrics-port", "0"];

fn setup(count: usize) -> Setup {
    Setup::of(count).with_ecs(&METRICS).with_servers(&METRICS)
}

fn watch(cluster: &Cluster) -> Option<Prometheus> {
    let prometheus = Prometheus::watch(cluster.servers.iter().chain(cluster.nodes()), None)?;
    prometheus.expect(&[]);
    Some(prometheus)
}

#[test]
fn the_missing_copies_alert_lasts_while_servers_are_down_and_the_last_loss_is_critical() {
    let mut cluster = setup(3).with_ecs(&["--rejoin-grace-ms", "1000"]).start();
    let Some(prometheus) = watch(&cluster) else { return };
    cluster.servers[0].kill();
    eventually("the ring has shrunk", || {
        let status = cluster.status();
        status.servers.iter().any(|server| server.standing == Standing::Away)
            && status.slots.complete == 16
    });
    prometheus.expect(&["ProcessDown", "CopiesMissing"]);
    let second = cluster.servers[1].address();
    cluster.servers[1].kill();
    prometheus.expect(&["ProcessDown", "CopiesMissing", "WritesFail!"]);
    // After this leave, the last server accepts writes again.
    cluster.order("leave", second);
    prometheus.expect(&["ProcessDown", "CopiesMissing"]);
    cluster.servers[2].kill();
    prometheus.expect(&["ProcessDown", "CopiesMissing", "SlotsUnserved!"]);
    cluster.ecs.kill();
    prometheus.expect(&["ProcessDown", "StoreDown!"]);
}

#[test]
fn a_server_that_is_lost_with_the_ecs_is_an_outage_that_the_others_report() {
    // Also test one copy, in which case the other servers share no slots with the lost one.
    for replicas in ["3", "1"] {
        let mut cluster = setup(3).with_ecs(&["--replicas", replicas]).start();
        let Some(prometheus) = watch(&cluster) else { return };
        cluster.ecs.kill();
        prometheus.expect(&["ProcessDown"]);
        cluster.servers[0].kill();
        prometheus.expect(&["ProcessDown", "WritesFail!"]);
    }
}

#[test]
fn one_lost_node_of_three_is_a_warning_and_two_are_critical() {
    let mut cluster = setup(3).with_nodes(3).start();
    let Some(prometheus) = watch(&cluster) else { return };
    let first = cluster.leader();
    cluster.node_mut(first).kill();
    prometheus.expect(&["ProcessDown", "EcsNodeMissing", "EcsNoSpareVoter"]);
    let second = cluster.follower();
    cluster.node_mut(second).kill();
    prometheus.expect(&["ProcessDown", "EcsNoLeader!"]);
}

#[test]
fn a_node_with_other_flags_is_a_warning() {
    let cluster = setup(3).start();
    let Some(prometheus) = watch(&cluster) else { return };
    let address = cluster.ecs.address().to_string();
    let _learner =
        Launch::new(&["--join", &address, "--rejoin-grace-ms", "1234"]).of("ecs").start();
    prometheus.expect(&["EcsFlagsDiffer"]);
}

#[test]
fn a_dead_standalone_server_is_critical_and_a_burst_of_writes_is_no_full_disk() {
    let (mut server, other) = (Server::start(&METRICS), Server::start(&METRICS));
    let Some(prometheus) = Prometheus::watch([&server, &other], None) else { return };
    let (mut redis, value) = (Resp::connect(other.address()), "v".repeat(1 << 20));
    (0..64).for_each(|number| {
        assert_eq!(redis.ask(&["SET", &number.to_string(), &value]), b"+OK\r\n")
    });
    prometheus.expect(&[]);
    server.kill();
    prometheus.expect(&["ProcessDown", "StoreDown!"]);
}

#[test]
fn a_full_disk_is_critical_and_its_refusals_are_counted_in_both_protocols() {
    let server = Server::start(&[&METRICS[..], &["--reserve-bytes", "1000000GiB"]].concat());
    let Some(prometheus) = Prometheus::watch([&server], None) else { return };
    prometheus.expect(&["DiskFull!"]);
    assert!(server.ask("put k v").starts_with("put_error"));
    let mut redis = Resp::connect(server.address());
    for request in ["SET k v", "INCR n", "MSET a 1 b 2"] {
        assert!(redis.words(request).starts_with("-OOM"), "{request}");
    }
    assert!(redis.words("NONSENSE").starts_with("-ERR"));
    let info = server.ask("info");
    assert_eq!((figure(&info, "requests_refused"), figure(&info, "requests_unknown")), (4, 0));
    prometheus.expect(&["DiskFull!", "RequestsFail"]);
}

#[test]
fn a_wrong_clock_and_a_slow_disk_are_warnings() {
    let shim = Shim::new();
    let cluster = setup(3).with_launch(0, shim.launch()).start();
    let Some(prometheus) = watch(&cluster) else { return };
    shim.set_clock_ahead(7200);
    prometheus.expect(&["ClockWrong"]);
    shim.set_clock_ahead(0);
    shim.delay_syncs(600);
    let mut client = cluster.client(harness::wait::DEADLINE);
    eventually("the disk counts as slow", || {
        assert!(client.put(b"k", b"v").is_done());
        cluster.servers[0].ask("info").contains("disk_slow yes")
    });
    prometheus.expect(&["DiskSlow", "Slow"]);
}

#[test]
fn a_backup_that_is_two_days_old_is_a_warning_until_the_next_one() {
    let server = Server::start(&METRICS);
    let Some(prometheus) = Prometheus::watch([&server], None) else { return };
    prometheus.expect(&[]);
    fs::write(server.dir().join("LAST_BACKUP"), "1700000000\n").unwrap();
    prometheus.expect(&["BackupOld"]);
    harness::tool::kvclient_succeeds(&server, &["backup", "--to", "/dev/null"]);
    prometheus.expect(&[]);
}

#[test]
fn an_old_history_and_an_ended_chain_are_warnings_until_the_history_is_ended() {
    let server = Server::start(&METRICS);
    let Some(prometheus) = Prometheus::watch([&server], None) else { return };
    report_history(&server, now_ms(), Some(now_ms()));
    prometheus.expect(&["HistoryChainEnded"]);
    report_history(&server, now_ms() - 301_000, Some(now_ms() - 3_600_000));
    prometheus.expect(&["HistoryOld"]);
    harness::tool::kvclient_succeeds(&server, &["backup", "--end-history"]);
    prometheus.expect(&[]);
}

#[test]
fn a_damaged_file_is_critical() {
    let mut server = Server::start(&METRICS);
    (0..100).for_each(|number| drop(server.ask(&format!("put key{number} value"))));
    // Restart before the damage, to empty the cache. A server repairs a record that is in its
    // cache, and does not start on a damaged file.
    server.terminate();
    server.start_again();
    for file in fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().path()) {
        let bytes = fs::read(&file).unwrap();
        if file.extension().is_some_and(|end| end == "data")
            && let Some(at) = bytes.windows(5).position(|five| five == b"key50")
        {
            let opened = fs::File::options().write(true).open(file).unwrap();
            opened.write_all_at(b"K", at as u64).unwrap();
        }
    }
    assert!(server.ask("get key50").starts_with("get_error"));
    // Wait before Prometheus starts, because a count that rises between two scrapes would raise a
    // second alert.
    eventually("the file is counted", || server.ask("info").contains(" damage_found 1 "));
    let Some(prometheus) = Prometheus::watch([&server], None) else { return };
    prometheus.expect(&["DamageRemains!"]);
}

#[test]
fn copies_that_differ_are_critical_until_they_are_equal() {
    let mut cluster = setup(3).with_servers(&SCRUBS).start();
    let mut client = cluster.client(harness::wait::DEADLINE);
    assert!(client.put(b"victim", b"first").is_done());
    let replica = cluster.members("victim")[1];
    lose_key(&mut cluster.servers[replica], "victim");
    let targets = cluster.servers.iter().chain(cluster.nodes());
    let Some(prometheus) = Prometheus::watch(targets, None) else { return };
    prometheus.expect(&["CopiesDiffer!"]);
    assert!(client.put(b"victim", b"again").is_done());
    prometheus.expect(&[]);
}

#[test]
fn a_certificate_that_expires_in_ten_days_is_a_warning() {
    let secrets = Secrets::new(&[]);
    secrets.self_sign((-1, 10), false);
    let server = secrets.server("TLS --metrics-port 0");
    let Some(prometheus) = Prometheus::watch([&server], Some(&secrets.path("certs/ca.pem"))) else {
        return;
    };
    prometheus.expect(&["CertificateExpires"]);
}
