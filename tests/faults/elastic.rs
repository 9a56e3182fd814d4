//! Rounds in which the ECS grows and shrinks the ring by itself, and the load that makes it do so.
//!
//! ```text
//! bytes ▲   ┌──────┐      ┌────── ballast: large values beside the judged ones
//!  up ──┼───┼──────┼──────┼────── a server on standby joins
//! down ─┼───┘      └──────┘       one is drained
//! ```
//!
//! The ECS is restarted with `--elastic on`, limits a little above the stored data, and a cool-down
//! of a second. All servers that are off the ring are started with `--standby`.
//!
//! During the faults, a thread stores ballast (large filler values) until the ring has grown,
//! deletes it until the ring has shrunk, and so on. By the end, the ring must have grown and shrunk
//! at least once. If it has not done so under faults, the round waits for that without faults. Then
//! the ECS is restarted with its usual flags, and the standby servers are stopped.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use client::{Client, Config};
use cluster::coordinator::Status;

use crate::cluster::{Cluster, RING_COUNT_MIN, owners, status};
use crate::node::Node;
use crate::timeouts::wait_for;

/// The length of each ballast value.
const VALUE_LEN: usize = 64 << 10;
/// The size of the ballast, to which a third of the data already stored is added.
const BALLAST_LEN: u64 = 12 << 20;
/// The most that the other workloads store in a round. Up to 2 MiB of it are the bank's receipts
/// and replies, and up to 1 MiB are the queue's jobs and replies.
const ROUND_LEN: u64 = 7 << 20;
/// How long the thread waits for the ring to follow the load before it continues anyway. This spans
/// a few faults.
const FOLLOW_MAX: Duration = Duration::from_secs(8);
/// How long the ring may take to follow the load when there are no faults.
const END_MAX: Duration = Duration::from_secs(60);

/// A round in which the ring grows and shrinks.
#[derive(Debug)]
pub(crate) struct ElasticRound {
    /// How often the ring had grown and shrunk before this round.
    before: (usize, usize),
    ballast: Ballast,
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

/// Large values that are stored and deleted to make the ring grow and shrink.
#[derive(Clone, Debug)]
struct Ballast {
    addresses: Vec<String>,
    count: u64,
}

impl ElasticRound {
    /// Turns automatic scaling on, and starts the thread that changes the load.
    pub(crate) fn begin(cluster: &mut Cluster) -> Self {
        let before = decided(cluster);
        let stored = stored_len(&cluster.status().expect("all is whole"));
        // With three servers, each stores everything. That is more than `up` with the ballast, and
        // less than `down` without it.
        let down = stored + ROUND_LEN;
        let up = down + down / 4 + (1 << 20);
        let (up, down) = (up.to_string(), down.to_string());
        let limits = ["--scale-up-bytes", &up, "--scale-down-bytes", &down];
        cluster.restart_ecs(&[&["--elastic", "on", "--cool-down-s", "1"], &limits[..]].concat());
        cluster.is_elastic = true;
        for server in &mut cluster.servers {
            server.more_flags = vec!["--standby".to_owned()];
            if !server.is_running() {
                server.start();
            }
        }
        cluster.on_ring = cluster.servers.iter().map(|server| server.place.number()).collect();
        let count = (BALLAST_LEN + stored / 3) / VALUE_LEN as u64;
        let ballast = Ballast { addresses: cluster.addresses(), count };
        let (is_over, all_count) = (Arc::<AtomicBool>::default(), cluster.servers.len());
        let (theirs, ends) = (ballast.clone(), Arc::clone(&is_over));
        let ecs = cluster.ecs_addresses();
        let thread = thread::spawn(move || {
            while !ends.load(Ordering::Relaxed) {
                theirs.store(&ends);
                follow(&ecs, all_count, FOLLOW_MAX, &ends);
                theirs.delete(&ends);
                follow(&ecs, RING_COUNT_MIN, FOLLOW_MAX, &ends);
            }
        });
        Self { before, ballast, is_over, thread }
    }

    /// Waits until the ring has grown and shrunk, and turns automatic scaling off. Returns how
    /// often the ring grew and shrank.
    ///
    /// # Errors
    /// If the ring does not follow the load even without faults, or the cluster does not become
    /// whole.
    pub(crate) fn end(self, cluster: &mut Cluster) -> Result<(usize, usize), String> {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().expect("no thread panics");
        let (never, ecs) = (AtomicBool::new(false), cluster.ecs_addresses());
        cluster.wait_until_whole()?;
        let has_grown = |cluster: &Cluster| decided(cluster).0 > self.before.0;
        if !has_grown(cluster) {
            // All servers may be on the ring already, because one that was taken off during a fault
            // rejoins by itself. So shrink the ring first.
            self.ballast.delete(&never);
            if !follow(&ecs, RING_COUNT_MIN, END_MAX, &never) {
                return Err("the ring did not shrink before it grew".to_owned());
            }
            self.ballast.store(&never);
            if !wait_for(END_MAX, || has_grown(cluster)) {
                return Err("the ring did not grow".to_owned());
            }
            cluster.wait_until_whole()?;
        }
        self.ballast.delete(&never);
        if !follow(&ecs, RING_COUNT_MIN, END_MAX, &never) {
            return Err("the ring did not shrink".to_owned());
        }
        cluster.wait_until_whole()?;
        let (grown, shrunk) = decided(cluster);
        let on_ring = owners(&cluster.status().ok_or("the ECS does not answer")?);
        cluster.restart_ecs(&[]);
        cluster.is_elastic = false;
        for server in &mut cluster.servers {
            server.more_flags = Vec::new();
            if !on_ring.contains(&server.place.number()) {
                server.kill();
            }
        }
        cluster.on_ring = on_ring;
        cluster.wait_until_whole()?;
        Ok((grown - self.before.0, shrunk - self.before.1))
    }
}

impl Ballast {
    /// Stores all ballast. Stops retrying when `is_over` is set.
    fn store(&self, is_over: &AtomicBool) {
        let value = vec![b'b'; VALUE_LEN];
        self.each(is_over, |client, key| client.put(key, &value).is_done());
    }

    /// Deletes all ballast. Stops retrying when `is_over` is set.
    fn delete(&self, is_over: &AtomicBool) {
        self.each(is_over, |client, key| client.delete(key).is_done());
    }

    fn each(&self, is_over: &AtomicBool, mut is_done: impl FnMut(&mut Client, &[u8]) -> bool) {
        let mut client = Client::new(self.addresses.clone(), Config::default());
        for index in 0..self.count {
            let key = format!("ballast{index}");
            while !is_done(&mut client, key.as_bytes()) && !is_over.load(Ordering::Relaxed) {}
        }
    }
}

/// Waits until `count` servers share the slots, and returns whether they do.
fn follow(ecs: &str, count: usize, limit: Duration, is_over: &AtomicBool) -> bool {
    let is_so = || status(ecs).is_some_and(|status| owners(&status).len() == count);
    wait_for(limit, || is_so() || is_over.load(Ordering::Relaxed)) && is_so()
}

/// Returns how often the ECS has grown and shrunk the ring so far.
fn decided(cluster: &Cluster) -> (usize, usize) {
    let log: String = cluster.ecs.iter().map(Node::log).collect();
    // Every node logs each decision with the version of its map, so a set of the lines counts each
    // decision once.
    let lines: BTreeSet<_> =
        log.lines().filter_map(|line| Some(line.split_once("] ")?.1)).collect();
    let count = |words| lines.iter().filter(|line| line.contains(words)).count();
    (count("elastic: add "), count("elastic: drain "))
}

/// Returns the bytes of one copy of all data.
fn stored_len(status: &Status) -> u64 {
    status.servers.iter().map(|server| server.bytes).sum::<u64>() / status.replica_count as u64
}
