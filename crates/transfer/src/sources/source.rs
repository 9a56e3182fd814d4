//! The trait that all sources of keys implement.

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

/// An open source and its size, or why the source cannot be read.
pub type Opened = Result<(Box<dyn Source>, Amount), String>;

/// Yields one entry or piece after another.
pub trait Source {
    /// Returns the next item. It must not be called again after [`Found::End`] or
    /// [`Found::Hopeless`].
    fn next(&mut self) -> io::Result<Found>;

    /// Returns where the last entry was found.
    fn place(&self) -> Place;

    /// Returns how far the source has been read: the bytes of a file, or the number of keys.
    fn position(&self) -> u64;

    /// Tells the source the time on the target's clock. Call this before the first entry. A history
    /// uses the time to save memory: it drops the keys that had expired both by that time and at
    /// its restore point.
    fn set_target_time(&mut self, _now: End) {}

    /// Returns whether the next entry has not arrived yet, so that `next` may block indefinitely.
    fn is_quiet(&mut self) -> bool {
        false
    }

    /// Returns what a file is known to contain besides its keys, before any key is read.
    fn inventory(&self) -> Option<&DumpInventory> {
        None
    }

    /// Returns the source code of the function libraries found so far.
    fn libraries(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns notes for the user about the data read so far, one line each.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns what could not be read as entries at all, one line each.
    fn left_out(&self) -> Vec<String> {
        Vec::new()
    }
}
