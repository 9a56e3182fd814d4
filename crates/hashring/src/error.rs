//! Errors in a description of a ring that comes from outside the process.

use std::fmt;

use crate::{SLOT_COUNT, SlotId};

/// Why a list of tokens does not describe a ring. The caller's only remedy is to get another list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The number of slots is not a power of two from 1 to [`SLOT_COUNT`].
    SlotCount {
        /// The given number.
        found: u16,
    },
    /// A token (the last slot of an arc) lies beyond the ring's last slot.
    TokenBeyond {
        /// The token.
        slot: SlotId,
        /// How many slots the ring has.
        slot_count: u16,
    },
    /// A token is listed twice, so the slot's owner is ambiguous.
    TokenTwice {
        /// The token.
        slot: SlotId,
    },
    /// The text is not the id of a server.
    ServerId,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlotCount { found } => {
                write!(f, "{found} slots: need a power of two from 1 to {SLOT_COUNT}")
            }
            Self::TokenBeyond { slot, slot_count } => {
                write!(f, "token at slot {} of a ring of {slot_count} slots", slot.index())
            }
            Self::TokenTwice { slot } => write!(f, "two tokens at slot {}", slot.index()),
            Self::ServerId => write!(f, "not a server id: need 32 lower-case hexadecimal digits"),
        }
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_what_was_found_and_what_is_needed() {
        let slot = SlotId::new(9).unwrap();
        for (error, text) in [
            (Error::SlotCount { found: 3 }, "3 slots: need a power of two from 1 to 4096"),
            (Error::TokenBeyond { slot, slot_count: 8 }, "token at slot 9 of a ring of 8 slots"),
            (Error::TokenTwice { slot }, "two tokens at slot 9"),
            (Error::ServerId, "not a server id: need 32 lower-case hexadecimal digits"),
        ] {
            assert_eq!(error.to_string(), text);
        }
    }
}
