//! Fetches a page of keys from the primaries, for `SCAN`, `KEYS` and similar commands (R98).
//!
//! This server estimates from its own copies how many slots hold the requested number of keys. It
//! asks the primaries of those slots in parallel, and joins their answers in ring order. So a page
//! takes about one round trip: a single question in a large database, and one question to each
//! primary in a small database.
//!
//! If no answer covers a slot, that slot is changing its primary. The next question then asks for
//! one *arc*, the consecutive slots of one primary, and the router repeats that question until a
//! primary answers.

use cluster::SlotId;
use node::Node;
use record_names::cursors::scan_hash_in;
use records::questions::PrimaryQuestion;
use redis::{KeyPage, KeySearch};

use super::handle::ServerHandle;
use super::listed_keys::{ListedKeys, pinned_slot};
use super::questions::{about, ask, read_binary, read_key_page, read_string};

/// After a round that found too few keys, the estimate of the database's size is divided by this,
/// so that the next round asks for more slots.
const WIDENING: u64 = 4;

/// All primaries together examine at most this multiple of the requested keys, however wrong the
/// estimate is.
const EXCESS_MAX: usize = 4;

/// Returns about `search.count` keys. Returns fewer at the end of the database, or if the page ends
/// inside a large slot.
pub(crate) fn page(server: &ServerHandle, mut search: KeySearch<'_>) -> redis::Outcome<KeyPage> {
    let node = &server.node;
    let mut key_count = node.estimate_key_count(search.database);
    let mut page = KeyPage::default();
    while let Some(slot) = node.slot_at(search.cursor) {
        let joined = ask_all(server, search, slot, key_count)?;
        let mut part = joined.map_or_else(|| ask_for_arc(server, search, slot), Ok)?;
        search.count = search.count.saturating_sub(part.keys.len() + part.skipped_count);
        search.cursor = part.next;
        page.keys.append(&mut part.keys);
        page.skipped_count += part.skipped_count;
        page.next = part.next;
        if part.next == 0 || search.count == 0 || scan_hash_in(part.next).is_some() {
            break;
        }
        key_count /= WIDENING;
    }
    Ok(page)
}

/// Returns the cursor before which a search will probably find enough keys. `slot` is the slot of
/// the search's cursor, and the database holds about `key_count` keys.
fn expected_end(node: &Node, search: KeySearch<'_>, slot: SlotId, key_count: u64) -> u64 {
    let slot_count = u64::from(node.map().slot_count());
    let span = if scan_hash_in(search.cursor).is_some() {
        1
    } else if node.placements().pinned.has(search.database) {
        slot_count
    } else {
        // Aim for somewhat more keys than requested. Keys are distributed randomly, so a margin of
        // two standard deviations is nearly always enough.
        let count = search.count as u64;
        let count = count.saturating_add(2 * count.isqrt());
        count.saturating_mul(slot_count).div_ceil(key_count.max(1)).clamp(1, slot_count)
    };
    node.slot_start(u64::from(slot.index()) + span)
}

/// Asks all primaries that probably hold keys for a search. Returns `None` if no primary listed the
/// search's first slot.
fn ask_all(
    server: &ServerHandle,
    search: KeySearch<'_>,
    slot: SlotId,
    key_count: u64,
) -> redis::Outcome<Option<KeyPage>> {
    let KeySearch { database, cursor, count, needle } = search;
    let node = &server.node;
    let end = expected_end(node, search, slot, key_count);
    let primaries = node.map().primaries_of(&node.slots_of(&(cursor..end)));
    let count_max = count.saturating_mul(EXCESS_MAX).div_ceil(primaries.len().max(EXCESS_MAX));
    let mut words = about(database, PrimaryQuestion::KeysFrom, &[cursor, end, count_max as u64]);
    words.insert(1, needle.into());
    let mut all = ListedKeys::default();
    for answer in ask(server, primaries.into_values(), &words) {
        let ListedKeys(mut listed) = read_binary(&answer?)?;
        all.0.slots.add_all(&listed.slots);
        all.0.found.append(&mut listed.found);
    }
    Ok(all.into_page(node, cursor, count))
}

/// Asks the primary of the search's first slot for the keys of its arc.
fn ask_for_arc(
    server: &ServerHandle,
    search: KeySearch<'_>,
    slot: SlotId,
) -> redis::Outcome<KeyPage> {
    let words =
        about(search.database, PrimaryQuestion::Scan, &[search.cursor, search.count as u64]);
    read_key_page(&ask(server, [slot], &words).pop().unwrap_or(Ok(Vec::new()))?)
}

/// Returns a random key of a pinned database (one that lives in a single slot), if its primary
/// finds a key quickly. Returns `None` for any other database.
pub(crate) fn sample_key(server: &ServerHandle, database: u8) -> redis::Outcome<Option<Vec<u8>>> {
    let node = &server.node;
    if !node.placements().pinned.has(database) {
        return Ok(None);
    }
    let answer =
        ask(server, [pinned_slot(node, database)], &about(database, PrimaryQuestion::AnyKey, &[]))
            .pop();
    answer.map_or(Ok(None), |answer| Ok(read_string(&answer?)))
}
