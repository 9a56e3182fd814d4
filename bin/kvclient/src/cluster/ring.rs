//! `cluster ring`: shows the ring's arcs, and how much of the ring each server owns.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::printable;
use super::table::{add_part, percent, table};
use terminal::show::number;

/// The ring, as the ECS sends it.
#[derive(Debug, Deserialize)]
pub(crate) struct Ring {
    version: u64,
    pub(crate) slot_count: u16,
    tokens: Vec<Token>,
}

/// The end of an arc, and its owner.
#[derive(Debug, Deserialize)]
struct Token {
    /// The last slot of the arc.
    slot: u16,
    /// The last position of the arc, 32 hexadecimal digits.
    token: String,
    server: String,
    address: String,
    /// Number of slots in the arc.
    slots: u16,
}

impl Ring {
    /// Returns the address of the server that owns a slot.
    pub(crate) fn owner(&self, slot: usize) -> Option<&str> {
        // The ring wraps around after the last token.
        let token = self.tokens.iter().find(|token| usize::from(token.slot) >= slot);
        token.or(self.tokens.first()).map(|token| &*token.address)
    }
}

/// Formats the ring as lines of text.
pub(super) fn lines(ring: &Ring) -> Vec<String> {
    if ring.tokens.is_empty() {
        return vec!["no server is on the ring".to_owned()];
    }
    let all = usize::from(ring.slot_count);
    let mut rows = Vec::new();
    let mut shares: BTreeMap<(&str, &str), (usize, usize)> = BTreeMap::new();
    for token in &ring.tokens {
        let slots = usize::from(token.slots);
        let server = format!("{:.8}", token.server);
        let cells = [&token.token, &number(slots), &percent(slots, all), &server, &token.address];
        rows.push(cells.map(|cell| printable(cell)).to_vec());
        let share = shares.entry((&token.server, &token.address)).or_default();
        *share = (share.0 + 1, share.1 + slots);
    }
    let mut lines = table(&["<arc up to", ">slots", ">share", "<server", "<address"], rows);
    let rows = shares.into_iter().map(|((server, address), (arcs, slots))| {
        let server = printable(&format!("{server:.8}"));
        vec![server, printable(address), number(arcs), number(slots), percent(slots, all)]
    });
    add_part(&mut lines, table(&["<server", "<address", ">arcs", ">slots", ">share"], rows));
    add_part(&mut lines, [format!("map version {}", ring.version)]);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arc_ends_at_its_token_and_the_ring_wraps_around_after_the_last_token() {
        let token = |slot, address: &str| {
            let (token, server, address) = (String::new(), String::new(), address.to_owned());
            Token { slot, token, server, address, slots: 64 }
        };
        let tokens = vec![token(31, "a"), token(95, "b")];
        let ring = Ring { version: 1, slot_count: 128, tokens };
        let owners = [0, 31, 32, 95, 96].map(|slot| ring.owner(slot));
        assert_eq!(owners, ["a", "a", "b", "b", "a"].map(Some));
    }
}
