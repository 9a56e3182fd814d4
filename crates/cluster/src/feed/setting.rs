//! Which classes of events a cluster announces.
//!
//! Each server stores the setting. Whenever two settings are compared, the newer one wins. So a
//! change needs no ECS, and a standalone server keeps the setting in the same way.
//!
//! A change is acknowledged when all primaries of a map have it. The setting is not in the map,
//! because a standalone server stores no map.

use super::Classes;
use crate::map::Map;
use crate::txn::codec::wire;
use crate::types::{ServerId, Version};

/// Pairs each class of events with a second letter, which in a setting means that an application
/// wants that class (R122). Redis uses none of these second letters, so they fit into the setting's
/// formats.
const APPLICATION_LETTERS: [[u8; 2]; 11] =
    [*b"gG", *b"$O", *b"lL", *b"sS", *b"hH", *b"zZ", *b"xX", *b"eV", *b"tU", *b"dD", *b"nN"];

/// A value of `notify-keyspace-events`. A newer setting compares as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Setting {
    /// When the setting was made, in milliseconds since 1970. Always later than the previous
    /// setting's time.
    pub made_at_ms: u64,
    /// The version of the map when the setting was made. A primary of a later map may have written
    /// without knowing the setting.
    pub map_version: Version,
    /// The setting's letters, including `K` and `E` for the two kinds of channels, one letter for
    /// clients' caches, and the letters of the classes that applications want.
    pub letters: Classes,
}

wire!(struct Setting { made_at_ms, map_version, letters });

impl Setting {
    /// Returns the classes that are announced. Classes for subscribers count only if `K` or `E` is
    /// set.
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

    /// Returns `letters`, changed to announce exactly `classes` for applications.
    #[must_use]
    pub fn with_application_classes(letters: Classes, classes: Classes) -> Classes {
        let with_class =
            |all: Classes, [class, letter]: &[u8; 2]| all.with(*letter, classes.has(*class));
        APPLICATION_LETTERS.iter().fold(letters, with_class)
    }

    /// Returns a newer setting with these letters, or this setting if its letters are the same.
    #[must_use]
    pub fn changed_to(self, letters: Classes, map: &Map, now_ms: u64) -> Self {
        if letters == self.letters {
            return self;
        }
        let made_at_ms = now_ms.max(self.made_at_ms.saturating_add(1));
        Self { made_at_ms, map_version: map.version(), letters }
    }

    /// Returns whether the change to this setting may be acknowledged, given that the servers in
    /// `holders` have it.
    #[must_use]
    pub fn is_in_force(self, map: &Map, holders: &[ServerId]) -> bool {
        let mut primaries = map.slots().filter_map(|(_, slot)| slot.primary_id());
        map.version() >= self.map_version
            && (primaries.all(|id| holders.contains(&id))
                || mutant!("a setting acknowledged before all primaries have it"))
    }
}
