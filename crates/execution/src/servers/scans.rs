//! Fetches a page of keys from the primaries, for `SCAN`, `KEYS` and their like.
//!
//! A primary answers for its own arc of the ring. In a database with few keys most arcs are empty, and
//! each would cost a round trip. So when a page is likely to meet as many empty arcs as there are
//! servers, all primaries are asked at once which slots it may skip (R98).

use cluster::SlotSet;
use redis::KeyPage;

use super::handle::ServerHandle;
use super::questions::{about, ask, read_binary, read_key_page};

/// Returns up to about `count` keys of a database from a cursor on.
pub(crate) fn page(
    server: &ServerHandle,
    database: u8,
    mut cursor: u64,
    count: usize,
) -> redis::Outcome<KeyPage> {
    let node = &server.node;
    let map = node.map();
    let mut keys = Vec::new();
    let mut empty_count = 0;
    let mut skipped = None;
    while let Some(slot) = node.slot_at(cursor) {
        let words = about(database, b"scan", &[cursor, (count - keys.len()) as u64]);
        let Some(answer) = ask(server, [slot], &words).pop() else { break };
        let mut page = read_key_page(&answer?)?;
        empty_count += usize::from(page.keys.is_empty());
        keys.append(&mut page.keys);
        // With many keys each answer is passed on by itself, so that the caller can drop what it
        // does not want.
        if page.next == 0 || keys.len() >= count || empty_count == 0 {
            return Ok(KeyPage { keys, next: page.next });
        }
        // Each missing key may lie behind as many empty arcs as the page has met so far.
        let expected_empty_count = empty_count.saturating_mul(count - keys.len());
        if skipped.is_none() && expected_empty_count >= map.servers().count() {
            skipped = Some(empty_slots(server, database)?);
        }
        cursor = skipped.as_ref().map_or(page.next, |slots| node.skip_slots(page.next, slots));
    }
    Ok(KeyPage { keys, next: 0 })
}

/// Returns the slots that their primaries know to have no keys of a database.
fn empty_slots(server: &ServerHandle, database: u8) -> redis::Outcome<SlotSet> {
    let mut empty = SlotSet::default();
    let primaries = server.node.live_primaries().into_values();
    for answer in ask(server, primaries, &about(database, b"emptyslots", &[])) {
        empty.add_all(&read_binary(&answer?)?);
    }
    Ok(empty)
}
