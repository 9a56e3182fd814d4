//! What all sources of entries have in common.

use std::io;

use crate::inventory::dump::DumpInventory;
use crate::keys::entry::{End, Found, Place};

/// How much there is to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// The source has this many bytes.
    Bytes(u64),
    /// The source has this many keys.
    Keys(u64),
    /// The size is not known in advance, as for a pipe.
    Unknown,
}

/// An open source, and how much there is in it; or why it cannot be read.
pub type Opened = Result<(Box<dyn Source>, Amount), String>;

/// Finds one entry after the other.
pub trait Source {
    /// Finds the next entry. After [`Found::End`] and [`Found::Hopeless`] it must not be called again.
    fn next(&mut self) -> io::Result<Found>;

    /// Returns where the last entry was found.
    fn place(&self) -> Place;

    /// Returns how far the source has been read: the bytes of a file, or the number of keys.
    fn position(&self) -> u64;

    /// Tells the source the time on the target's clock, before the first entry. A history then
    /// needs no memory for the keys that had expired both by that time and at its moment.
    fn set_target_time(&mut self, _now: End) {}

    /// Returns whether the next entry is not there yet, and it is not known when it will come.
    fn is_quiet(&mut self) -> bool {
        false
    }

    /// Returns what a file is known to have besides its keys, before any of them is read.
    fn inventory(&self) -> Option<&DumpInventory> {
        None
    }

    /// Returns the sources of the libraries of functions that have been found.
    fn libraries(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns what the user should know about what has been read, one line each.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns what could not be read as entries at all, one line each.
    fn left_out(&self) -> Vec<String> {
        Vec::new()
    }
}
