//! Verifies a fetched file, and extracts the metadata that the follower needs.

use applications::Settings;
use cluster::{Placements, SlotId};
use record_names::{SETTINGS_KEY, SYSTEM_DATABASE};

use crate::files::{Body, FileName, FileReader, Flaw, Folder, Link};

/// The metadata of a file whose checksums are correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The id of the store whose records the file holds.
    pub store: u128,
    /// The increment before the file, if there is one.
    pub previous: Option<Link>,
    /// The file's name and checksum.
    pub link: Link,
    /// A bit mask of the databases whose keys the file omits.
    pub left_out: u64,
    /// A bit mask of the databases that are not caches, if the file holds a record of the settings.
    pub kept: Option<u64>,
    /// The placements of the databases at the file's restore point.
    pub placements: Placements,
    /// The file's size in bytes.
    pub len: u64,
}

impl Checked {
    /// Reads a file to its end.
    ///
    /// # Errors
    /// The file is incomplete or damaged, or holds settings of a later version.
    pub fn read(folder: &dyn Folder, name: FileName) -> Result<Self, Flaw> {
        let settings_name = record_names::of_key(SYSTEM_DATABASE, SETTINGS_KEY);
        let on_full_ring = record_names::token_of(&settings_name).slot().index();
        // The head does not record the ring's number of slots, so read the settings' slot for every
        // possible ring size.
        let may_have_settings =
            |slot: SlotId| (0..u16::BITS).any(|shift| on_full_ring >> shift == slot.index());
        let mut reader = FileReader::open(folder, name)?;
        let mut kept = None;
        let end = loop {
            match reader.next(&may_have_settings)? {
                Body::Records(_, records) => {
                    for record in records.iter().filter(|it| *it.key == *settings_name) {
                        let settings = Settings::from_stored(record.value.as_deref());
                        kept = Some(!settings.or(Err(Flaw::TooNew))?.disposable_databases().0);
                    }
                }
                Body::Settled(..) => {}
                Body::End(end) => break end,
            }
        };
        Ok(Self {
            store: reader.head.store().unwrap_or_default(),
            previous: reader.head.previous,
            link: end.link,
            left_out: reader.head.left_out,
            kept,
            placements: reader.head.placements,
            len: reader.offset(),
        })
    }
}
