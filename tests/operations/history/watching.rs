//! Tests that a history that has stopped working is reported until an operator ends it.

use std::process::{Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use cluster::history::{PAUSE_USUAL, RecorderId, Reply, Request, RestorePointId, Stored, Take};
use harness::binaries::binary;
use harness::cluster::free_address;
use harness::line::stated;
use harness::tool::Group;
use harness::{Launch, Server, Setup, eventually, eventually_some, figure, folder, kvclient};

pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn ask(server: &Server, request: &Request) -> Option<Reply> {
    Reply::from_line(server.ask(&stated(&request.to_line())).as_bytes())
}

/// Reports these times to a server, as a recorder does.
pub(crate) fn report_history(server: &Server, moment_ms: u64, chain_ended_at_ms: Option<u64>) {
    let store = eventually_some("a moment names the store", || {
        let take = Take { id: RestorePointId(fastrand::u64(..)), recorder: None, pause_max_ms: 50 };
        match ask(server, &Request::Take(take)) {
            Some(Reply::RestorePoint(restore_point)) => Some(restore_point.source.store),
            _ => None,
        }
    });
    let report = Stored {
        recorder: RecorderId(7),
        positions: Vec::new(),
        restorable_at_ms: Some(moment_ms),
        chain_ended_at_ms,
    };
    let stored = Request::Stored(store, report);
    eventually("the server takes the report", || ask(server, &stored) == Some(Reply::Done));
}

fn says(server: &Server, verb: &str) -> String {
    kvclient(server, &["cluster", verb]).stdout
}

#[test]
fn a_missing_recorder_is_reported_across_restarts_until_the_history_is_ended() {
    let mut cluster = Setup::of(3).with_servers(&["--sync", "never"]).start_with_past();
    assert!(!cluster.servers[0].ask("info").contains("history"));
    assert_eq!(cluster.status().history, None);

    // It is enough if one server knows of a recent restore point.
    let old_ms = now_ms() - 600_000;
    report_history(&cluster.servers[0], old_ms, None);
    report_history(&cluster.servers[1], now_ms(), None);
    eventually("the new moment counts", || cluster.status().history.is_some_and(|it| !it.is_old()));
    cluster.servers.iter().for_each(|server| report_history(server, old_ms, None));

    for server in &mut cluster.servers {
        server.kill();
        server.start_again();
        assert_eq!(figure(&server.ask("info"), "history_restorable_at_ms"), old_ms);
    }
    eventually("the status warns", || {
        let status = says(&cluster.servers[0], "status");
        status.contains("minutes old: start the recorder") && status.contains("--end-history")
    });
    eventually("health warns, and passes", || {
        let health = kvclient(&cluster.servers[0], &["cluster", "health"]);
        health.code() == 0
            && health.stdout.contains("; but the history's newest restore point is 1")
    });

    // A server that is down would bring the alarm back when it returns.
    cluster.servers[2].kill();
    let partial = kvclient(&cluster.servers[0], &["--timeout", "2", "backup", "--end-history"]);
    assert!(partial.code() == 1 && partial.stderr.contains("repeat this"), "{partial:?}");
    cluster.servers[2].start_again();
    eventually("the others know its new address", || {
        kvclient(&cluster.servers[0], &["backup", "--end-history"]).code() == 0
    });
    eventually("the status has no history", || cluster.status().history.is_none());
    cluster.servers[0].kill();
    cluster.servers[0].start_again();
    assert!(cluster.servers.iter().all(|server| !server.ask("info").contains("history")));
}

#[test]
fn a_standalone_server_reports_its_history_from_the_first_request_and_when_a_chain_ends() {
    let mut server = Launch::new(&["--sync", "never"]).at(free_address()).start();
    let pause_max_ms = PAUSE_USUAL.as_millis().try_into().unwrap();
    let take = Take { id: RestorePointId(1), recorder: Some(RecorderId(7)), pause_max_ms };
    assert!(matches!(ask(&server, &Request::Take(take)), Some(Reply::RestorePoint(_))));
    server.kill();
    server.start_again();
    assert!(says(&server, "health").contains("; the history has no restore point yet"));

    let history = folder();
    let mut command = Command::new(binary("kvclient"));
    command.args(["-s", &server.address().to_string(), "backup", "--follow", "--every", "1s"]);
    let _recorder = Group::spawn(command.arg("--to").arg(history.path()).stderr(Stdio::null()));
    eventually("there is a moment", || {
        says(&server, "health").contains("; the history's newest restore point is ")
    });
    assert!(!says(&server, "health").contains("; but "));
    server.kill();
    server.start_again();
    eventually("the chain has ended", || {
        says(&server, "health").contains("; but a chain of the history ended ")
    });
}
