//! Upgrades a released cluster while a queue runs. Like those of BullMQ, the queue's scripts use
//! undeclared keys and a list with pages.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use harness::oracle::End;
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Server, Setup, eventually, eventually_some};

use super::upgrades::programs_of;
use super::{LAST_RELEASE, wait_for_format_level};

/// The number of jobs that are waiting at any time. Their ids have 100 bytes, so the list has
/// several pages.
const WAITING_COUNT: usize = 50;

/// A script that adds a job, and removes the oldest if more than ARGV[1] are waiting. Returns the
/// number of jobs so far. Fails if an earlier call was only partly applied.
const TURN: &str = "
    local function id_of(number) return string.rep('0', 90) .. string.format('%010d', number) end
    local number = redis.call('incr', KEYS[2])
    assert(redis.call('hset', 'job:' .. id_of(number), 'data', string.rep('x', 1500), 'number', number) == 2)
    if redis.call('rpush', KEYS[1], id_of(number)) > 0 + ARGV[1] then
        local id = redis.call('lpop', KEYS[1])
        assert(id == id_of(number - ARGV[1]), 'a job is lost or doubled')
        assert(id == id_of(redis.call('hget', 'job:' .. id, 'number')))
        redis.call('del', 'job:' .. id)
    end
    return number";

/// The clients of the queue, one at each server. They reconnect when their server is back.
#[derive(Debug, Default)]
struct Workers {
    addresses: Mutex<Vec<SocketAddr>>,
    /// The numbers of the jobs that each client has added.
    added: Mutex<[Vec<usize>; 3]>,
    unknown_count: AtomicUsize,
    is_over: AtomicBool,
}

impl Workers {
    fn work(&self, index: usize) {
        let request = ["EVAL", TURN, "2", "waiting", "count", &WAITING_COUNT.to_string()];
        while !self.is_over.load(Ordering::Relaxed) {
            let mut client = eventually_some("the server is back", || {
                let address = self.addresses.lock().unwrap()[index];
                Resp::open(address, DEADLINE).ok()
            });
            while !self.is_over.load(Ordering::Relaxed) {
                let Ok(reply) = client.try_ask(&request) else {
                    self.unknown_count.fetch_add(1, Ordering::Relaxed);
                    break;
                };
                let reply = String::from_utf8_lossy(&reply);
                if let Some(number) = reply.trim_end().strip_prefix(':') {
                    self.added.lock().unwrap()[index].push(number.parse().unwrap());
                } else if reply.starts_with("-ERR the command ") {
                    self.unknown_count.fetch_add(1, Ordering::Relaxed);
                } else {
                    assert!(reply.starts_with("-TRYAGAIN"), "{reply}");
                }
            }
        }
    }

    fn locate(&self, cluster: &Cluster) {
        *self.addresses.lock().unwrap() = cluster.servers.iter().map(Server::address).collect();
    }

    /// Waits until each client has added jobs, and all waiting jobs have been replaced by new ones.
    fn wait_for_progress(&self) {
        let counts = || self.added.lock().unwrap().each_ref().map(Vec::len);
        let goals = counts().map(|count| count + WAITING_COUNT.div_ceil(3));
        eventually("the queue runs", || counts().iter().zip(goals).all(|(now, goal)| *now >= goal));
    }

    fn assert_each_job_was_added_once(&self, server: &Server) {
        let mut added = self.added.lock().unwrap().concat();
        added.sort_unstable();
        assert!(added.is_sorted_by(|one, next| one < next), "a number was given twice: {added:?}");
        let mut client = Resp::connect(server.address());
        let count: usize = client.last_of("GET count").parse().unwrap();
        let count_max = added.len() + self.unknown_count.load(Ordering::Relaxed);
        assert!((added[added.len() - 1]..=count_max).contains(&count), "{count} after {added:?}");
        assert_eq!(client.last_of("LLEN waiting"), format!(":{WAITING_COUNT}"));
        assert!(client.words("KEYS job:*").starts_with(&format!("*{WAITING_COUNT}\r\n")));
    }
}

/// Upgrades the server with this index, or the ECS if `index` is `None`.
fn upgrade_process(cluster: &mut Cluster, index: Option<usize>) {
    let process = index.map_or(&mut cluster.ecs, |index| &mut cluster.servers[index]);
    assert_eq!(process.terminate().code(), Some(0));
    process.upgrade();
    cluster.wait_until_level();
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_released_cluster_is_upgraded_while_its_queues_run() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    for order in [[None, Some(0), Some(1), Some(2)], [Some(0), Some(1), Some(2), None]] {
        let mut cluster = Setup::of(3).of_version(&old).start();
        let workers = &Workers::default();
        workers.locate(&cluster);
        thread::scope(|scope| {
            (0..3).for_each(|index| drop(scope.spawn(move || workers.work(index))));
            let _end = End(&workers.is_over);
            for upgraded in order {
                workers.wait_for_progress();
                upgrade_process(&mut cluster, upgraded);
                workers.locate(&cluster);
            }
            wait_for_format_level(&cluster);
            workers.wait_for_progress();
        });
        workers.assert_each_job_was_added_once(&cluster.servers[2]);
    }
}
