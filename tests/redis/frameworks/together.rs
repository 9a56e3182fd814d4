//! Runs real programs as the applications of one cluster, next to one that misbehaves in every way
//! (the *culprit*).
//!
//! The programs are Sidekiq, Celery, BullMQ and Socket.IO. The culprit leaks connections, runs
//! endless scripts and fills its memory limit.

use std::thread;

use harness::addresses::Address;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, Setup};

use super::culprit::Culprit;
use super::{Application, Workload, has_programs, wait_until, with_binaries};

/// Each application's name and kind, and the program that uses it.
const APPLICATIONS: [(&str, &str, &str); 5] = [
    ("mail", "--queue", "sidekiq"),
    ("reports", "--queue", "celery"),
    ("images", "--queue", "bullmq"),
    ("chat", "--store", "chat"),
    ("game", "--store", "chat"),
];

/// The number of jobs or messages of each program.
const JOB_COUNT: usize = 400;

/// Limits that the culprit reaches soon.
const LIMITS: [&str; 4] = ["--max-connections", "400", "--max-script-ms", "2000"];
const CULPRIT_LEN_MAX: u64 = 2 << 20;

/// Runs `event` while all programs work, until `percent` percent of their jobs have run.
fn run_all_during(workloads: &mut [Workload], percent: usize, event: impl FnOnce()) {
    thread::scope(|scope| {
        for workload in workloads {
            scope.spawn(move || workload.run_percent(percent));
        }
        event();
    });
}

/// Restarts Sidekiq with a new password, as the guide describes, and revokes the old one.
fn change_password(server: &Server, sidekiq: &mut Workload, old: &Address) {
    let output = kvclient_succeeds(server, &["app", "password", &old.name]).stdout;
    let new = Address::printed_in(&output);
    sidekiq.run_and_stop();
    sidekiq.queue.login = new.login();
    sidekiq.start_at(old.server);
    kvclient_succeeds(server, &["app", "password", &old.name, "--drop-old", "--yes"]);
    assert!(old.log_in(Resp::connect(old.server)).is_err(), "the old password has ended");
}

/// Returns whether `app list` shows the culprit at its memory limit, and with the most connections,
/// errors and time in slow commands.
fn shows_culprit(server: &Server) -> bool {
    let output = kvclient_succeeds(server, &["app", "list", "--json"]).stdout;
    let list: Vec<serde_json::Value> = serde_json::from_str(&output).unwrap();
    assert_eq!(list.len(), APPLICATIONS.len() + 1, "{output}");
    let figure = |entry: &serde_json::Value, path: &str| {
        entry.pointer(path).and_then(serde_json::Value::as_u64).unwrap_or_else(|| panic!("{entry}"))
    };
    let (culprits, others): (Vec<_>, Vec<_>) = list.iter().partition(|it| it["name"] == "culprit");
    let leads = |path: &str| others.iter().all(|it| figure(it, path) < figure(culprits[0], path));
    figure(culprits[0], "/bytes") >= CULPRIT_LEN_MAX
        && ["/connections", "/recent/errors", "/recent/slow_us"].into_iter().all(leads)
}

/// Returns the index of a server that none of the `addresses` names. Among those, picks the primary
/// of the most pinned databases.
fn server_without_workers(cluster: &Cluster, addresses: &[Address]) -> usize {
    let status = cluster.status();
    let led_count = |server: &Server| {
        let listed = status.servers.iter().find(|it| it.address == server.address().to_string());
        status.pinned.iter().filter(|it| it.members[0] == listed.unwrap().id).count()
    };
    let is_unused = |server: &Server| addresses.iter().all(|it| it.server != server.address());
    let unused = cluster.servers.iter().enumerate().filter(|(_, server)| is_unused(server));
    unused.max_by_key(|(_, server)| led_count(server)).expect("a server has no workers").0
}

#[test]
#[ignore = "heavy: installs applications from their registries"]
fn five_programs_stay_complete_and_isolated_through_a_culprit_a_kill_and_a_new_password() {
    if !has_programs() {
        return;
    }
    let mut cluster = with_binaries(Setup::of(3)).with_servers(&LIMITS).start();
    // The printed addresses name different primaries. Override them, so that all programs share one
    // server with the culprit.
    let server = cluster.servers[0].address();
    let add = |words: &[&str]| Address { server, ..Address::add(&cluster.servers[0], words) };
    let addresses = APPLICATIONS.map(|(name, kind, _)| add(&[name, kind]));
    let limit = CULPRIT_LEN_MAX.to_string();
    let culprit = Culprit::new(add(&["culprit", "--store", "--maxmemory", &limit]));

    culprit.misbehave_during(|| {
        // The programs only connect once the culprit has used up all that it can get.
        wait_until("the culprit is at its limits", || culprit.has_done_everything());
        let start = |((.., program), address): (&(_, _, &'static str), &Address)| {
            let mut workload =
                Workload::of(Application::at(program, address), [address.server; 2], false);
            workload.job_count = JOB_COUNT;
            workload
        };
        let mut workloads: Vec<_> = APPLICATIONS.iter().zip(&addresses).map(start).collect();
        run_all_during(&mut workloads, 15, || {});
        let (sidekiq, others) = workloads.split_first_mut().unwrap();
        run_all_during(others, 40, || change_password(&cluster.servers[0], sidekiq, &addresses[0]));

        // The programs already have their next jobs when the server dies.
        workloads.iter_mut().for_each(|it| it.give(it.given_count + JOB_COUNT / 10));
        // The primaries of busy databases have moved to where their writes arrive (R196), so the
        // victim is chosen only now.
        let victim = server_without_workers(&cluster, &addresses);
        run_all_during(&mut workloads, 80, || cluster.servers[victim].kill());
        culprit.stay_full();
        wait_until("`app list` shows the culprit", || shows_culprit(&cluster.servers[0]));

        for workload in &mut workloads {
            let repeated = workload.finish();
            // Both Socket.IO programs send the same numbers on the same channel, so a leak between
            // them would show as a repeat.
            if workload.queue.name == "chat" {
                assert!(repeated.is_empty(), "{repeated:?}");
                assert!(!workload.queue.times("runs").contains_key("overheard"));
            }
        }
    });
}
