//! The cursors of `SCAN`. A cursor has the same meaning at every server, and after a restart. The
//! keys of a large slot are ordered by their *scan hash*. The table gives each field's width in
//! bits.
//!
//! ```text
//! the start of a slot    | slot 12 | 0 |
//! inside a large slot    | slot 12 | scan hash 32 | 0x01 |
//! either, in short form  | slot 12 | scan hash 32 | 0b11 |
//! ```
//!
//! Any other number stands for the start of its slot (R108).
//!
//! Clients get the *short form*. It is below 10^14, so Lua's `tostring` keeps all its digits
//! (R152). No other cursor ends in the bits `11`. Servers use only the long forms among themselves.

use bitcask::ScanHash;

use crate::token_of;

/// The number of bits in a cursor.
const CURSOR_BITS: u32 = 52;

/// The mask for the bits of a cursor below the slot's 12 bits, on a full ring of 4,096 slots.
const INNER_MASK: u64 = (1 << 40) - 1;

/// The last byte of a cursor that has a scan hash.
const SCAN_HASH_MARK: u64 = 1;

/// The last bits of a cursor in short form.
const SHORT_MARK: u64 = 0b11;

/// The number of bits that the short form saves.
const SAVED_BITS: u32 = u8::BITS - SHORT_MARK.count_ones();

/// A slot with more keys than this is returned in several pages. Scripts pass a page to `unpack`,
/// which takes fewer than 8,000 values.
pub const SLOT_KEY_COUNT_MAX: usize = 1000;

/// The minimum number of keys in a page of a large slot, except in its last page. Smaller pages
/// would be wasteful, because each page examines thousands of keys.
pub const PAGE_KEY_COUNT_MIN: usize = 250;

/// The order in which a cluster scans the keys of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScanOrder {
    /// The binary logarithm of the number of slots.
    pub slot_bits: u8,
}

impl ScanOrder {
    /// The order on a full ring.
    pub const FULL_RING: Self = Self { slot_bits: 12 };

    /// Returns the cursor of a name.
    #[must_use]
    pub fn cursor_of(self, name: &[u8]) -> u64 {
        let position = token_of(name).0 >> (u128::BITS - CURSOR_BITS);
        let slot_start = self.slot_start(u64::try_from(position).unwrap_or_default());
        at_scan_hash(slot_start, ScanHash::of(name))
    }

    /// Returns the cursor at the start of the slot that contains `cursor`.
    #[must_use]
    pub fn slot_start(self, cursor: u64) -> u64 {
        let inner_bits = CURSOR_BITS - u32::from(self.slot_bits);
        cursor >> inner_bits << inner_bits
    }

    /// Normalizes a cursor: keeps it if it has a scan hash, and otherwise returns the start of its
    /// slot.
    #[must_use]
    pub fn adopt(self, cursor: u64) -> u64 {
        match scan_hash_in(cursor) {
            Some(hash) => at_scan_hash(self.slot_start(cursor), hash),
            None => self.slot_start(cursor),
        }
    }

    /// Returns the first cursor after the keys at `cursor`.
    #[must_use]
    pub fn after(self, cursor: u64) -> u64 {
        (cursor | SCAN_HASH_MARK) + (1 << u8::BITS)
    }
}

/// Returns the cursor for `hash` in the slot of `cursor`. `cursor` must be the start of a slot, or
/// have a scan hash.
#[must_use]
pub fn at_scan_hash(cursor: u64, hash: ScanHash) -> u64 {
    cursor & !INNER_MASK | u64::from(hash.0) << u8::BITS | SCAN_HASH_MARK
}

/// Returns the scan hash in a cursor, if it has one.
#[must_use]
pub fn scan_hash_in(cursor: u64) -> Option<ScanHash> {
    if cursor & u64::from(u8::MAX) != SCAN_HASH_MARK {
        return None;
    }
    u32::try_from((cursor & INNER_MASK) >> u8::BITS).ok().map(ScanHash)
}

/// Returns the short form of a cursor that begins a slot or has a scan hash. Zero stays zero.
#[must_use]
pub fn to_short(cursor: u64) -> u64 {
    if cursor == 0 { 0 } else { cursor >> SAVED_BITS | SHORT_MARK }
}

/// Returns the long form of a client's cursor, which may have either form.
#[must_use]
pub fn to_long(cursor: u64) -> u64 {
    if cursor & SHORT_MARK != SHORT_MARK || cursor >> (CURSOR_BITS - SAVED_BITS) != 0 {
        return cursor;
    }
    let long = (cursor & !SHORT_MARK) << SAVED_BITS;
    if long & INNER_MASK == 0 { long } else { long | SCAN_HASH_MARK }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_form_has_at_most_14_digits_and_no_long_cursor_is_mistaken_for_it_r152() {
        let last = at_scan_hash((1 << CURSOR_BITS) - 1, ScanHash(u32::MAX));
        let names = (0..10_000).map(|number| format!("key{number}").into_bytes());
        let hashed = names.map(|name| ScanOrder::FULL_RING.cursor_of(&name));
        let starts = (0..4096).map(|slot| slot * (INNER_MASK + 1));
        for cursor in hashed.chain(starts).chain([last]) {
            assert!(to_short(cursor) < 10_u64.pow(14));
            assert_eq!((to_long(to_short(cursor)), to_long(cursor)), (cursor, cursor));
        }
        // No key lies between the start of a slot and its first hash, so they have one short form.
        let start = INNER_MASK + 1;
        assert_eq!(to_long(to_short(at_scan_hash(start, ScanHash(0)))), start);
        assert_eq!(to_long(u64::MAX), u64::MAX);
    }

    #[test]
    fn a_cursor_without_a_scan_hash_restarts_at_the_start_of_its_slot_r108() {
        for order in [4, 12].map(|slot_bits| ScanOrder { slot_bits }) {
            for number in 0..1000_u32 {
                let cursor = order.cursor_of(&number.to_le_bytes());
                assert_eq!(order.adopt(cursor), cursor);
                assert_eq!(order.adopt(cursor + 1), order.slot_start(cursor));
                assert_eq!(order.adopt(order.after(cursor)), order.after(cursor));
            }
        }
    }
}
