//! Tests that workers lose no job when a disk or the cluster stalls in the middle of their pops
//! (R57, R78).

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::thread;
use std::time::Duration;

use harness::resp::Resp;
use harness::shim::Shim;
use harness::wait::DEADLINE;
use harness::{Cluster, Server, eventually, eventually_some};
use rustix::process::Signal;

use crate::redis::groups::count;

/// Returns a worker that has asked for a job.
fn worker_at(server: &Server, queue: &str) -> Resp {
    let mut worker = Resp::connect(server.address());
    worker.send(&["BLPOP", queue, "0"]);
    worker
}

/// Checks that a worker is neither answered nor disconnected for `time`.
fn expect_silence(worker: &mut Resp, time: Duration) {
    worker.set_read_timeout(time);
    let heard = worker.try_reply().map(|reply| String::from_utf8_lossy(&reply).into_owned());
    assert!(heard.as_ref().is_err_and(|it| it.kind() == ErrorKind::WouldBlock), "{heard:?}");
    worker.set_read_timeout(DEADLINE);
}

/// Reads the replies of all workers concurrently, and returns the names at the start of their jobs.
fn jobs_of(workers: &mut [Resp]) -> BTreeSet<String> {
    let job_of = |worker: &mut Resp| {
        let reply = String::from_utf8(worker.try_reply().expect("it stays connected")).unwrap();
        let job = reply.lines().nth(4).unwrap_or_else(|| panic!("{reply}"));
        job.trim_end().to_owned()
    };
    thread::scope(|scope| {
        let all: Vec<_> = workers.iter_mut().map(|it| scope.spawn(move || job_of(it))).collect();
        all.into_iter().map(|worker| worker.join().unwrap()).collect()
    })
}

/// Pushes large jobs, blocks the syncs, and lets one worker ask for each job. Returns the workers
/// if some of them are waiting for memory that others hold.
///
/// If a sync begins too early, it blocks the later pops before they claim any memory. In that case
/// all workers get their jobs, and this returns `None`.
fn crowd_behind_sync(server: &Server, shim: &Shim, jobs: &BTreeSet<String>) -> Option<Vec<Resp>> {
    let mut producer = Resp::connect(server.address());
    for job in jobs {
        let padded = job.clone() + &" ".repeat(1_000_000);
        assert!(producer.ask(&["RPUSH", "queue", &padded]).starts_with(b":"));
    }
    let mut workers: Vec<_> = jobs.iter().map(|_| Resp::connect(server.address())).collect();
    workers.iter_mut().for_each(|worker| assert_eq!(worker.ask(&["PING"]), b"+PONG\r\n"));

    // Pausing the server makes it receive all pops at once.
    shim.hold_syncs(true);
    server.pause();
    workers.iter_mut().for_each(|worker| worker.send(&["BLPOP", "queue", "0"]));
    server.signal(Signal::CONT);
    expect_silence(&mut workers[0], Duration::from_secs(1));
    if count(server, "reply_waiting") > 0 {
        return Some(workers);
    }
    shim.hold_syncs(false);
    assert_eq!(jobs_of(&mut workers), *jobs);
    None
}

#[test]
fn workers_that_wait_18_seconds_for_a_sync_are_not_mistaken_for_slow_readers_r78() {
    let shim = Shim::new();
    let server = shim.launch().with_flags(["--max-memory=960MiB".to_owned()]).start();
    let jobs: BTreeSet<_> = (0..24).map(|number| format!("job{number}")).collect();
    let mut workers = eventually_some("some wait for the memory of others", || {
        crowd_behind_sync(&server, &shim, &jobs)
    });
    expect_silence(&mut workers[0], Duration::from_secs(18));
    shim.hold_syncs(false);
    assert_eq!(jobs_of(&mut workers), jobs);
    assert!(!server.log().contains("does not read its replies"), "{}", server.log());
}

#[test]
fn workers_get_their_jobs_after_the_ecs_and_a_replica_were_away_for_40_seconds_r57() {
    let mut cluster = Cluster::steady(3);
    let primary = cluster.primary("queue");
    let [other, absent] = [1, 2].map(|step| (primary + step) % 3);
    let mut producer = Resp::connect(cluster.servers[primary].address());
    let jobs: Vec<_> = (0..20).map(|number| format!("job{number}")).collect();
    assert_eq!(producer.number(&format!("RPUSH queue {}", jobs.join(" "))), Some(20));

    // The machine with the ECS and a replica goes silent, so the primary accepts pops that it
    // cannot commit.
    cluster.ecs.pause();
    cluster.servers[absent].pause();
    let servers = [primary, other].into_iter().cycle().take(10);
    let mut workers: Vec<_> = servers.map(|at| worker_at(&cluster.servers[at], "queue")).collect();
    eventually("pops are pending", || count(&cluster.servers[primary], "operations_waiting") > 1);
    cluster.ecs.kill();
    cluster.servers[absent].kill();
    expect_silence(&mut workers[0], Duration::from_secs(40));

    cluster.ecs.start_again();
    cluster.servers[absent].start_again();
    assert_eq!(jobs_of(&mut workers), jobs[..10].iter().cloned().collect());
    assert_eq!(producer.last_of("LRANGE queue 0 -1"), jobs[10..].join(" "));
}
