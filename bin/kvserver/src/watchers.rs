//! Background threads that keep Sentinel's answers and `INFO keyspace` up to date in a cluster.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use execution::{ServerContext, exchange_of, report_key_counts};
use node::Node;
use node::wall_clock::now_ms;
use redis::Exchange;
use redis::host::SentinelAddresses;

use crate::monitoring::{knows_applications, why_not_ready};

/// Interval between two checks of a ready server.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Interval between two checks while the server is not ready, or while clients listen for a change
/// of master.
const QUICK_CHECK_EVERY: Duration = Duration::from_millis(100);

/// How much longer than the failure timeout another server's failover may take, including an
/// election at the ECS.
const FAILOVER_MARGIN: Duration = Duration::from_secs(2);

/// One round of a thread's work. It returns the delay until the next round.
type Round = fn(&ServerContext, &Node, &Exchange) -> Duration;

/// The running watcher threads. A standalone server has none.
#[derive(Debug)]
pub(crate) struct Watchers {
    stop: Sender<()>,
    threads: Vec<JoinHandle<()>>,
}

impl Watchers {
    /// Starts offering this server to Sentinel clients, and in a cluster starts the threads.
    pub(crate) fn start(
        context: &Arc<ServerContext>,
        node: &Arc<Node>,
        addresses: SentinelAddresses,
        failure_timeout: Duration,
    ) -> io::Result<Self> {
        let (id, run_number) = node.identity();
        let run_id = id.0 ^ u128::from(run_number);
        let sentinel = context.redis.sentinel();
        let (stop, stopped) = bounded(0);
        if node.cluster().is_none() {
            sentinel.begin(run_id, addresses, Duration::MAX, || 0);
            sentinel.note_ready(now_ms());
            return Ok(Self { stop, threads: Vec::new() });
        }
        // Use a weak reference to avoid a cycle: the node holds the Sentinel.
        let weak_node = Arc::downgrade(node);
        let led = move || weak_node.upgrade().map_or(0, |node| led_databases(&node));
        sentinel.begin(run_id, addresses, failure_timeout + FAILOVER_MARGIN, led);
        let spawn = |name: &str, round: Round| {
            let context = Arc::clone(context);
            let node = Arc::clone(node);
            let stopped = stopped.clone();
            thread::Builder::new().name(name.into()).spawn(move || {
                let exchange = exchange_of(&context, &node);
                let mut pause = Duration::ZERO;
                while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                    pause = round(&context, &node, &exchange);
                }
            })
        };
        // Count keys in a separate thread: counting can take seconds, during which the server must
        // not appear hung.
        let threads = vec![spawn("sentinel", check)?, spawn("key-counts", report_key_counts)?];
        Ok(Self { stop, threads })
    }

    /// Ends the threads.
    pub(crate) fn stop(self) {
        drop(self.stop);
        for thread in self.threads {
            if thread.join().is_err() {
                log::error!("a thread that watches the cluster for Redis clients panicked");
            }
        }
    }
}

/// Returns a bit mask of the pinned databases of which this server is the primary.
fn led_databases(node: &Node) -> u64 {
    let map = node.map();
    let (id, _) = node.identity();
    let is_led = |database: &u8| map.slot(map.pinned_slot(*database)).primary_id() == Some(id);
    node.placements().pinned.iter().filter(is_led).fold(0, |bits, database| bits | 1 << database)
}

/// Checks this server's readiness as `/readyz` does, learns which masters the other servers name,
/// and announces changes.
fn check(context: &ServerContext, node: &Node, exchange: &Exchange) -> Duration {
    let has_failed = context.store.poison_cause().is_some();
    // Try `serves_all_slots` first, so that the fields of `info` are built only if some slot cannot
    // be read.
    let is_ready = !has_failed
        && knows_applications(context)
        && (node.serves_all_slots() || why_not_ready(has_failed, &node.info()).is_none());
    if is_ready {
        context.redis.sentinel().note_ready(now_ms());
    }
    if is_ready && !context.has_caught_up.load(Relaxed) && node.awaited_copy_count() == 0 {
        context.has_caught_up.store(true, Relaxed);
    }
    let has_listeners = exchange.watch_masters(node.map().servers().count());
    if is_ready && !has_listeners { CHECK_EVERY } else { QUICK_CHECK_EVERY }
}
