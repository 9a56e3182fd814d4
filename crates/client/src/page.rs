//! A page of a scan, the cursor for the next page, and the entries that a scan left out.

use std::collections::BTreeSet;
use std::fmt;

use hashring::SlotId;

/// A page of entries from [`Client::scan`](crate::Client::scan).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Keys and values.
    pub entries: Vec<(Vec<u8>, Vec<u8>)>,
    /// Where the next page begins, or `None` after the last page.
    pub next: Option<Cursor>,
}

/// The position of a scan, from which the next page begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// The slots that have been read.
    pub(crate) read: BTreeSet<SlotId>,
    pub(crate) part: Option<Part>,
}

impl Cursor {
    /// Returns the slots that have not been read.
    pub(crate) fn left(&self) -> BTreeSet<SlotId> {
        SlotId::all().filter(|slot| !self.read.contains(slot)).collect()
    }
}

/// The state of a scan at the server that is being read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) address: String,
    pub(crate) is_alone: bool,
    /// The server's own cursor, or `None` at the beginning.
    pub(crate) cursor: Option<String>,
    /// The unread slots of which this server has been the primary ever since the scan reached it.
    pub(crate) held: BTreeSet<SlotId>,
    /// Whether the scan has waited for a slot without success.
    pub(crate) is_stuck: bool,
}

impl Part {
    /// Returns the slot in which the server will continue.
    pub(crate) fn slot(&self) -> Option<SlotId> {
        let index = self.cursor.as_deref().and_then(|text| text.split('-').next()?.parse().ok());
        SlotId::new(index.unwrap_or_default())
    }
}

/// Entries that [`Client::salvage`](crate::Client::salvage) could not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// The numbers of the affected slots, in order. Some or all of their entries are missing.
    pub slots: Vec<u16>,
    /// Why the entries could not be read.
    pub why: String,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.slots.len() == 1 { "slot" } else { "slots" })?;
        for run in self.slots.chunk_by(|a, b| a.checked_add(1) == Some(*b)) {
            match run {
                [first, .., last] => write!(f, " {first}-{last}")?,
                [only] => write!(f, " {only}")?,
                [] => {}
            }
        }
        write!(f, ": {}", self.why)
    }
}
