//! Waits until a connection's [relaxed writes](super::relaxed_writes) are synced, by asking all
//! primaries (R145).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cluster::router::Router;
use cluster::{Epoch, Map, ServerId, SlotId};
use records::questions::PrimaryQuestion;

use super::handle::ServerHandle;
use super::questions::{about, ask_within, read_binary};
use super::relaxed_writes::{QUESTION_WAIT_MAX, digest_of};

/// Waits until the writes are synced on all members, or until `limit`, if any, has passed. Returns
/// whether they are synced.
pub(super) fn await_syncs(server: &ServerHandle, limit: Option<Duration>) -> bool {
    let writes = &server.relaxed_writes;
    if writes.are_synced() {
        return true;
    }
    let begun_at = Instant::now();
    loop {
        let map = server.node.map();
        if !writes.check_against(&map, server.node.identity().0) {
            return false;
        }
        let left = limit.map(|limit| limit.saturating_sub(begun_at.elapsed()));
        if have_all_synced(server, &map, left) {
            writes.note_synced();
            return true;
        }
        if limit.is_some_and(|limit| begun_at.elapsed() >= limit) || server.node.is_ending() {
            return false;
        }
        std::thread::sleep(Router::RETRY_PAUSE);
    }
}

/// Asks all primaries once, and waits no longer than `limit`. Returns whether each primary has
/// committed the writes that it had answered, and has the same terms (incarnations of primaries)
/// for its slots as `map`.
fn have_all_synced(server: &ServerHandle, map: &Map, limit: Option<Duration>) -> bool {
    let mut led = BTreeMap::<ServerId, Vec<(SlotId, Epoch)>>::new();
    for (slot, listed) in map.slots() {
        if let Some(primary) = listed.primary_id() {
            led.entry(primary).or_default().push((slot, listed.term));
        }
    }
    let wait = limit.map_or(QUESTION_WAIT_MAX, |limit| limit.min(QUESTION_WAIT_MAX));
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(0);
    let slots = led.values().filter_map(|terms| Some(terms.first()?.0));
    let answers =
        ask_within(server, slots, &about(0, PrimaryQuestion::SyncedTerms, &[wait_ms]), limit);
    let digests =
        answers.into_iter().map(|answer| read_binary::<Option<u64>>(&answer.ok()?).ok()?);
    digests.eq(led.into_values().map(|terms| Some(digest_of(terms))))
}
