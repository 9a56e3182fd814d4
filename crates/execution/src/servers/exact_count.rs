//! Counts the keys of the whole cluster for `DBSIZE` and the flushes (R77).
//!
//! While slots change primaries, no set of servers covers each slot exactly once. So primaries
//! answer slot by slot, and are asked until every slot is counted. An answer is one string: the set
//! of counted slots, and the counts of those that may hold keys.

use std::time::Instant;

use cluster::Epoch;
use cluster::router::Router;
use records::questions::PrimaryQuestion;

use super::answers::SlotCounts;
use super::handle::ServerHandle;
use super::questions::{about, ask, read_binary};
use crate::wire::errors::CHANGING;

/// Returns the number of keys in a database.
pub(crate) fn count(server: &ServerHandle, database: u8) -> redis::Outcome<usize> {
    let node = &server.node;
    let map = node.map();
    // Skip the slots that never had an epoch: they were never written (R17).
    let mut uncounted = map.slots_like(|slot| map.slot(slot).epoch > Epoch(0));
    let mut sum = 0;
    let mut retrying_since = None;
    loop {
        let primaries = node.map().primaries_of(&uncounted);
        let words = about(database, PrimaryQuestion::SlotSizes, &[]);
        for answer in ask(server, primaries.into_values(), &words) {
            let (slots, counts): SlotCounts = read_binary(&answer?)?;
            let new = counts.into_iter().filter(|(slot, _)| uncounted.contains(*slot));
            sum = new.map(|(_, count)| count).fold(sum, u64::saturating_add);
            uncounted.remove_all(&slots);
        }
        if uncounted.is_empty() {
            return Ok(sum.try_into().unwrap_or(usize::MAX));
        }
        if retrying_since.get_or_insert_with(Instant::now).elapsed() >= Router::RETRY_MAX {
            return Err(CHANGING.into());
        }
        std::thread::sleep(Router::RETRY_PAUSE);
    }
}
