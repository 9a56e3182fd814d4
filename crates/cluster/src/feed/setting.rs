//! Which classes of events a cluster announces.
//!
//! Each server stores the setting, and the newer of two wins wherever they meet. So a change needs
//! no ECS, and a standalone server keeps it the same way.
//!
//! A change is acknowledged when all primaries of a map have it. The setting is not in the map,
//! because a standalone server stores none.

use super::Classes;
use crate::map::Map;
use crate::txn::codec::wire;
use crate::types::{ServerId, Version};

/// Each class of events, and the letter that stands for it in a setting if an application wants it
/// (R122). Redis has none of those letters, so the setting's formats have room for them.
const APPLICATION_LETTERS: [[u8; 2]; 11] =
    [*b"gG", *b"$O", *b"lL", *b"sS", *b"hH", *b"zZ", *b"xX", *b"eV", *b"tU", *b"dD", *b"nN"];

/// A value of `notify-keyspace-events`. A newer one compares as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Setting {
    /// When it was made, in milliseconds since 1970, or just after the one before it.
    pub made_at_ms: u64,
    /// The map at that time. A primary of a later map may have written without it.
    pub map_version: Version,
    /// Its letters, with `K` and `E` for the two kinds of channels, one for clients' caches, and
    /// those for the classes that applications want.
    pub letters: Classes,
}

wire!(struct Setting { made_at_ms, map_version, letters });

impl Setting {
    /// Returns the classes that are announced. Those for subscribers need a kind of channel.
    #[must_use]
    pub fn classes(self) -> Classes {
        let channels = Classes::of(*b"KE").0;
        let for_subscribers = if self.letters.0 & channels == 0 { 0 } else { self.letters.0 };
        let for_plain =
            Self::with_application_classes(Classes(for_subscribers), Classes::default());
        Classes(for_plain.0 & !channels | Self::application_classes(self.letters).0)
            .with(Classes::CHANGED, self.letters.has(Classes::CHANGED))
    }

    /// Returns the classes that a setting with these letters announces for applications.
    #[must_use]
    pub fn application_classes(letters: Classes) -> Classes {
        let wanted = APPLICATION_LETTERS.iter().filter(|[_, letter]| letters.has(*letter));
        Classes::of(wanted.map(|[class, _]| *class))
    }

    /// Returns the letters of a setting that announces exactly these classes for applications.
    #[must_use]
    pub fn with_application_classes(letters: Classes, classes: Classes) -> Classes {
        let with_class =
            |all: Classes, [class, letter]: &[u8; 2]| all.with(*letter, classes.has(*class));
        APPLICATION_LETTERS.iter().fold(letters, with_class)
    }

    /// Returns a setting with these letters that is no older.
    #[must_use]
    pub fn changed_to(self, letters: Classes, map: &Map, now_ms: u64) -> Self {
        if letters == self.letters {
            return self;
        }
        let made_at_ms = now_ms.max(self.made_at_ms.saturating_add(1));
        Self { made_at_ms, map_version: map.version(), letters }
    }

    /// Returns whether its change may be acknowledged, because these servers have it.
    #[must_use]
    pub fn is_in_force(self, map: &Map, holders: &[ServerId]) -> bool {
        let mut primaries = map.slots().filter_map(|(_, slot)| slot.primary_id());
        map.version() >= self.map_version
            && (primaries.all(|id| holders.contains(&id))
                || mutant!("a setting acknowledged before all primaries have it"))
    }
}
