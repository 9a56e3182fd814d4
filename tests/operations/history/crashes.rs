//! Tests the restore points of a busy cluster whose servers and recorder are killed.
//!
//! Each *producer* repeats three writes: it moves money, stores a job's data under a new key, and
//! queues the job. A *worker* moves the jobs from `queued` over `begun` to `done`. All these keys
//! are scattered over the slots.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::cluster::free_address;
use harness::oracle::End;
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, Setup, eventually};

use super::site::{FLAGS, FOLLOW, Site, execute, stop, time_of};

const ACCOUNT_COUNT: usize = 30;
const PRODUCERS: [&str; 2] = ["a", "b"];
const LISTS: [&str; 3] = ["queued", "begun", "done"];

/// The number of restore points that are restored, and the number to wait for between two faults.
const RESTORED_COUNT: usize = 20;
const PHASE_RESTORE_POINT_COUNT: usize = 4;

/// A client that switches to another server after each failure.
struct Client<'a> {
    addresses: &'a [SocketAddr],
    connection: Option<Resp>,
}

impl<'a> Client<'a> {
    fn new(addresses: &'a [SocketAddr]) -> Self {
        Self { addresses, connection: None }
    }

    /// Retries a comma-separated list of requests until all succeed. A request may therefore be
    /// executed twice.
    fn execute(&mut self, requests: &str) {
        eventually(requests, || {
            let address = fastrand::choice(self.addresses).unwrap();
            let connection = self.connection.take().or_else(|| Resp::open(*address, DEADLINE).ok());
            let Some(mut connection) = connection else { return false };
            let has_succeeded = requests.split(',').all(|request| {
                let reply = connection.try_ask(&request.split(' ').collect::<Vec<_>>());
                reply.is_ok_and(|reply| !reply.starts_with(b"-"))
            });
            self.connection = has_succeeded.then_some(connection);
            has_succeeded
        });
    }

    fn produce(mut self, name: &str, is_over: &AtomicBool) {
        for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
            let [from, to] = [(); 2].map(|()| fastrand::usize(..ACCOUNT_COUNT));
            let amount = fastrand::u32(1..1_000_000);
            self.execute(&format!("MULTI,DECRBY m{from} {amount},INCRBY m{to} {amount},EXEC"));
            self.execute(&format!("SET {name}:{number} data"));
            self.execute(&format!("MULTI,RPUSH queued {name}:{number},INCR jobs,EXEC"));
        }
    }

    fn work(mut self, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) {
            self.execute("BLMOVE queued begun LEFT RIGHT 1,LMOVE begun done LEFT RIGHT");
        }
    }
}

/// Kills two servers and the recorder in turn, and adds a server. Restore points are recorded in
/// between.
fn record_through_faults(cluster: &mut Cluster, site: &Site) {
    let await_restore_points = |cluster: &Cluster| {
        (0..PHASE_RESTORE_POINT_COUNT).for_each(|_| drop(site.restore_point(&cluster.servers[2])));
    };
    let mut recorder = site.record(&cluster.servers[0], FOLLOW);
    await_restore_points(cluster);
    cluster.servers[0].kill();
    await_restore_points(cluster);
    recorder.kill();
    cluster.servers[0].start_again();
    recorder = site.record(&cluster.servers[1], FOLLOW);
    await_restore_points(cluster);
    cluster.start_server(Launch::new(&[]));
    await_restore_points(cluster);
    cluster.wait_until_level();
    cluster.servers[1].kill();
    await_restore_points(cluster);
    recorder.kill();
    recorder = site.record(&cluster.servers[2], FOLLOW);
    await_restore_points(cluster);
    stop(recorder);
}

/// Returns how many numbers follow a producer's name in these lines. Asserts that they begin at
/// zero and have no gap.
fn prefix_len(lines: &str, producer: &str) -> usize {
    let prefix = format!("{producer}:");
    let numbers = lines.lines().filter_map(|line| line.strip_prefix(&prefix)?.parse().ok());
    let numbers: BTreeSet<usize> = numbers.collect();
    assert!(numbers.iter().copied().eq(0..numbers.len()), "a gap in {producer}: {numbers:?}");
    numbers.len()
}

/// Checks the data of a restore point after it was restored. Returns the number of jobs, and how
/// many of them are done.
fn check_restore_point(server: &Server) -> (i64, i64) {
    let mut own = Resp::connect(server.address());
    let balance = |account| own.number(&format!("INCRBY m{account} 0")).unwrap();
    assert_eq!((0..ACCOUNT_COUNT).map(balance).sum::<i64>(), 0, "the total of all accounts");
    let lens = LISTS.map(|list| own.number(&format!("LLEN {list}")).unwrap());
    let job_count = own.number("INCRBY jobs 0").unwrap();
    assert_eq!(lens.iter().sum::<i64>(), job_count, "each job is in one list");

    let jobs = LISTS.map(|list| own.words(&format!("LRANGE {list} 0 -1"))).concat();
    let keys = own.words("KEYS *");
    for producer in PRODUCERS {
        let queued_count = prefix_len(&jobs, producer);
        let stored_count = prefix_len(&keys, producer);
        let is_in_order = (queued_count..=queued_count + 1).contains(&stored_count);
        assert!(is_in_order, "{producer} has {queued_count} jobs, and data for {stored_count}");
    }
    (job_count, lens[2])
}

#[test]
#[ignore = "heavy: records for half a minute"]
fn restore_points_keep_all_money_and_jobs_without_gaps_through_crashes_and_a_join_r129() {
    let addresses = [(); 3].map(|()| free_address());
    let mut setup = Setup::of(3).with_servers(&FLAGS);
    for (index, address) in addresses.iter().enumerate() {
        setup = setup.with_launch(index, Launch::new(&[]).at(*address));
    }
    let mut cluster = setup.start_with_past();
    let site = Site::new();
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = End(is_over);
        for name in PRODUCERS {
            let client = Client::new(&addresses);
            scope.spawn(move || client.produce(name, is_over));
        }
        scope.spawn(|| Client::new(&addresses).work(is_over));
        record_through_faults(&mut cluster, &site);
    });
    drop(cluster);
    assert_eq!(site.files(".base").len(), 1, "{}", site.log());

    let mut files = fastrand::choose_multiple(site.files(".moment"), RESTORED_COUNT);
    files.sort();
    assert_eq!(files.len(), RESTORED_COUNT);
    let target = &Server::start(&FLAGS);
    let restore = |file: &String| {
        println!("restoring {file}");
        execute(target, "FLUSHALL");
        site.run(target, &format!("restore --cluster past --at {}", time_of(file)));
        check_restore_point(target)
    };
    let (job_counts, done_counts): (Vec<_>, Vec<_>) = files.iter().map(restore).unzip();
    for counts in [job_counts, done_counts] {
        assert!(counts.is_sorted() && counts.first() < counts.last(), "{counts:?}");
    }
}
