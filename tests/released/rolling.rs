//! Upgrades a cluster of the last release without holding its level, while Redis clients and line
//! clients work. Until the last process is upgraded, each one can be rolled back.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use cluster::Level;
use harness::oracle::End;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Server, assert_serves_while, eventually, folder};

use super::upgrades::{Process, programs_of, released_group, wait_until_healthy};
use super::{LAST_RELEASE, wait_for_format_level};

/// Redis clients that increment counters, one at each server. They reconnect when their server is
/// back.
#[derive(Debug, Default)]
struct Counting {
    addresses: Mutex<Vec<SocketAddr>>,
    done_count: AtomicU64,
    is_over: AtomicBool,
}

impl Counting {
    /// Increments a counter with `INCR` and with a script until the test is over, and now and then
    /// writes a large value. Each result must follow on from the previous one.
    fn count(&self, index: usize) {
        const SCRIPT: &str = "return redis.call('incr', KEYS[1])";
        let (key, large) = (format!("counter{index}"), "\0\n".repeat(50_000));
        let (mut last, mut unknown_count) = (0, 0);
        while !self.is_over.load(Ordering::Relaxed) {
            let address = self.addresses.lock().unwrap()[index];
            let Ok(mut client) = Resp::open(address, DEADLINE) else {
                thread::yield_now();
                continue;
            };
            for round in (0..).take_while(|_| !self.is_over.load(Ordering::Relaxed)) {
                let request: &[&str] = match round % 20 {
                    0 => &["SET", "large", &large],
                    1 => &["EVAL", SCRIPT, "1", &key],
                    _ => &["INCR", &key],
                };
                let Ok(reply) = client.try_ask(request) else { break };
                let reply = String::from_utf8_lossy(&reply);
                if let Some(sum) = reply.strip_prefix(':') {
                    let sum: u64 = sum.trim_end().parse().unwrap();
                    assert!(
                        (last + 1..=last + 1 + unknown_count).contains(&sum),
                        "{sum} after {last}"
                    );
                    (last, unknown_count) = (sum, 0);
                    self.done_count.fetch_add(1, Ordering::Relaxed);
                } else if reply.starts_with("-ERR the command ") {
                    unknown_count += 1;
                } else {
                    assert!(reply == "+OK\r\n" || reply.starts_with("-TRYAGAIN"), "{reply}");
                }
            }
            unknown_count += 1;
        }
    }

    /// Gives the clients the servers' current addresses, and waits until they have made progress.
    fn follow(&self, cluster: &Cluster) {
        *self.addresses.lock().unwrap() = cluster.servers.iter().map(Server::address).collect();
        let enough = self.done_count.load(Ordering::Relaxed) + 200;
        eventually("Redis clients count", || self.done_count.load(Ordering::Relaxed) >= enough);
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_released_cluster_is_upgraded_while_it_serves_and_can_roll_back_until_the_end_r48() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let servers = [0, 1, 2].map(Process::Server);
    let nodes = [0, 1, 2].map(Process::Node);
    for order in [[servers, nodes].concat(), [nodes, servers].concat()] {
        let mut cluster = released_group(&old);
        // The first server and the first node are each rolled back once, after all others of their
        // kind are upgraded.
        let mut steps: Vec<_> = order.iter().map(|process| (*process, None)).collect();
        steps.splice(5..5, [(order[3], Some(old.as_path())), (order[3], None)]);
        steps.splice(3..3, [(order[0], Some(old.as_path())), (order[0], None)]);
        assert_serves_while(&mut cluster, DEADLINE, |cluster, progress| {
            let counting = &Counting::default();
            *counting.addresses.lock().unwrap() =
                cluster.servers.iter().map(Server::address).collect();
            thread::scope(|scope| {
                (0..3).for_each(|index| drop(scope.spawn(move || counting.count(index))));
                let _end = End(&counting.is_over);
                for (process, binaries) in steps {
                    assert_eq!(cluster.status().level, Some(Level::OLDEST), "before {process:?}");
                    let home = folder();
                    let words = ["backup", "--cluster", home.path().to_str().unwrap()];
                    kvclient_succeeds(&cluster.servers[0], &words);
                    process.restart(cluster, binaries);
                    wait_until_healthy(cluster);
                    counting.follow(cluster);
                    progress.wait_for(20);
                }
                wait_for_format_level(cluster);
                counting.follow(cluster);
            });
        });
    }
}
