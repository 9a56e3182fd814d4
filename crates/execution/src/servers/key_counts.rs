//! Counts the keys of the whole cluster for `INFO keyspace`, without waiting for another server.
//!
//! A server that holds a copy of every slot counts its own copies. Any other server adds the other
//! primaries' reports to its own count. So no reports are sent while every server holds every slot.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bitcask::KeyCounts;
use cluster::{Map, ServerId, SlotId};
use node::Node;
use record_names::DATABASE_COUNT;
use redis::Exchange;
use rustix::time::{ClockId, clock_gettime};

use crate::context::server_context::ServerContext;

/// The shortest and the longest pause between two reports.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Counting reads all keys of each slot in which any key has expired. The pause lasts this multiple
/// of the count's CPU time, so reports use half a percent of one CPU.
const PAUSE_FACTOR: u32 = 200;

/// Returns whether a server holds a copy of every slot.
fn has_all_slots(map: &Map, server: ServerId) -> bool {
    map.replica_sets().iter().all(|set| map.slot(set.newest).is_member(server))
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

fn primary_counts(node: &Node) -> Vec<KeyCounts> {
    for_all_databases(node.own_key_counts_by_database())
}

/// Pads the counts to cover all shared databases. Higher databases are listed only once they are
/// used.
fn for_all_databases(mut counts: Vec<KeyCounts>) -> Vec<KeyCounts> {
    counts.resize(counts.len().max(DATABASE_COUNT.into()), KeyCounts::default());
    counts
}

/// Returns recent counts of all keys, by database.
pub(crate) fn recent(context: &ServerContext, node: &Node) -> Vec<KeyCounts> {
    if node.cluster().is_none() {
        return for_all_databases(context.store.all_key_counts());
    }
    context.key_counts.get(Instant::now, || count_all(context, node))
}

/// Returns how many keys have expired in the slots that this server has led. Only primaries count,
/// so that the sum over all servers includes each key once.
pub(crate) fn expired(context: &ServerContext, node: &Node) -> u64 {
    // Count the keys first, because counting discovers the expired ones.
    recent(context, node);
    let map = node.map();
    let (own, _) = node.identity();
    let is_led = |slot: bitcask::SlotId| {
        let slot = SlotId::new(slot.index()).filter(|slot| slot.index() < map.slot_count());
        slot.is_some_and(|slot| map.slot(slot).primary_id() == Some(own))
    };
    let counts = context.store.take_expired_counts().into_iter();
    let new_count = counts.filter(|(slot, _)| is_led(*slot)).map(|(_, count)| count).sum();
    context.expired_count.fetch_add(new_count, Relaxed) + new_count
}

fn count_all(context: &ServerContext, node: &Node) -> Vec<KeyCounts> {
    let map = node.map();
    if has_all_slots(&map, node.identity().0) {
        return for_all_databases(context.store.all_key_counts());
    }
    let mut counts = primary_counts(node);
    context.redis.add_reported_key_counts(&mut counts);
    counts
}

/// Reports this primary's counts if any server needs them. Returns the pause until the next report.
pub fn report_key_counts(context: &ServerContext, node: &Node, exchange: &Exchange) -> Duration {
    let map = node.map();
    if map.servers().all(|(id, _)| has_all_slots(&map, id)) {
        context.redis.retain_key_counts(|_| false);
        return PAUSE_MIN;
    }
    let (own, _) = node.identity();
    let primaries = node.all_primaries();
    context.redis.retain_key_counts(|id| primaries.contains_key(&ServerId(id)));
    if !primaries.contains_key(&own) {
        return PAUSE_MIN;
    }
    let begun_at = processor_time();
    let counts = primary_counts(node);
    let took = processor_time().saturating_sub(begun_at);
    let pause = (took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
    exchange.report_key_counts(own.0, &counts);
    pause
}
