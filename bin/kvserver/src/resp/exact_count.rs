//! Counts the keys of the whole cluster for `DBSIZE` and the flushes (R77).
//!
//! While slots change their primaries, no set of servers has each slot exactly once. So primaries
//! answer slot by slot, and are asked until each slot has a count. An answer is one string, with
//! the slot (2 bytes) and its count (8 bytes) for each slot, the highest bytes first.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cluster::router::Router;
use cluster::{Epoch, Feature, SlotId};
use resp::read_reply;

use super::compat::counts_by_server::count_by_server;
use super::connection::Reach;
use super::questions::{CHANGING, UNREADABLE, about, ask};

/// The bytes of one slot in an answer.
const ENTRY_LEN: usize = 10;

/// Returns how many keys a database has.
pub(super) fn count(reach: &Reach, database: u8) -> redis::Outcome<usize> {
    let node = &reach.node;
    if node.cluster().is_some() && node.map().allows(Feature::CountsBySlot) {
        count_by_slot(reach, database)
    } else {
        count_by_server(reach, database)
    }
}

fn count_by_slot(reach: &Reach, database: u8) -> redis::Outcome<usize> {
    let node = &reach.node;
    // A slot that never had an epoch was never written (R17).
    let mut uncounted: BTreeSet<_> =
        node.map().slots().filter(|(_, slot)| slot.epoch > Epoch(0)).map(|(id, _)| id).collect();
    let mut sum = 0;
    let mut retrying_since = None;
    loop {
        let map = node.map();
        let primary_of = |slot: &SlotId| Some((map.slot(*slot).primary_id()?, *slot));
        let primaries: BTreeMap<_, _> = uncounted.iter().filter_map(primary_of).collect();
        let words = about(database, b"slotsizes", &[]);
        for answer in ask(reach, primaries.into_values(), &words) {
            for (slot, count) in decode(&answer?).ok_or(UNREADABLE)? {
                if uncounted.remove(&slot) {
                    sum += count;
                }
            }
        }
        if uncounted.is_empty() {
            return Ok(sum);
        }
        if retrying_since.get_or_insert_with(Instant::now).elapsed() >= Router::RETRY_MAX {
            return Err(CHANGING.into());
        }
        std::thread::sleep(Router::RETRY_PAUSE);
    }
}

/// Returns the string of an answer. Slots without a count are left out.
pub(super) fn encode(counts: &BTreeMap<SlotId, Option<usize>>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(counts.len() * ENTRY_LEN);
    for (slot, count) in counts {
        if let Some(count) = count {
            bytes.extend(slot.index().to_be_bytes());
            bytes.extend((*count as u64).to_be_bytes());
        }
    }
    bytes
}

fn decode(answer: &[u8]) -> Option<Vec<(SlotId, usize)>> {
    let (resp::Reply::Bulk(bytes), _) = read_reply(answer).ok()?? else { return None };
    let (entries, []) = bytes.as_chunks::<ENTRY_LEN>() else { return None };
    let decode_entry = |&[high, low, count @ ..]: &[u8; ENTRY_LEN]| {
        let slot = SlotId::new(u16::from_be_bytes([high, low]))?;
        Some((slot, u64::from_be_bytes(count).try_into().ok()?))
    };
    entries.iter().map(decode_entry).collect()
}
