//! Says which subscriptions a message or a question is about (R104).
//!
//! A subscription belongs to the database that its connection had selected. A database with its own
//! channels reaches only itself, and any other reaches all those without. The databases of an
//! application share their channels, and its connections subscribe in its database 0 (R122).
//!
//! Servers send a space as one word: the kind's prefix, and `@` with the bits of the databases unless
//! these are all.
//!
//! The settings of eviction say which databases have their own channels (R93). A server's first
//! clients wait up to a second until it has read them. Otherwise programs would hear each other
//! after each restart.

use std::borrow::Cow;

use applications::Settings;
use eviction::Databases;
use record_names::DATABASE_COUNT;
use resp::parse_integer;

use crate::pubsub::subscriptions::Kind;

/// The subscriptions of one kind that were made in some databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChannelSpace {
    pub(crate) kind: Kind,
    pub(crate) databases: Databases,
}

impl ChannelSpace {
    /// Returns the subscriptions of this kind in all plain databases.
    pub(crate) const fn everywhere(kind: Kind) -> Self {
        Self { kind, databases: Databases::PLAIN }
    }

    /// Returns the word by which servers name it.
    pub(crate) fn to_word(self) -> Cow<'static, [u8]> {
        if self.databases == Databases::PLAIN {
            return self.kind.prefix().into();
        }
        [self.kind.prefix(), format!("@{}", self.databases.0.cast_signed()).as_bytes()]
            .concat()
            .into()
    }

    pub(crate) fn of_word(word: &[u8]) -> Option<Self> {
        let mut parts = word.splitn(2, |byte| *byte == b'@');
        let kind = Kind::of_prefix(parts.next()?)?;
        let Some(bits) = parts.next() else { return Some(Self::everywhere(kind)) };
        Some(Self { kind, databases: Databases(parse_integer(bits)?.cast_unsigned()) })
    }
}

/// Says which plain databases share their channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnChannels {
    /// Databases with equal numbers here hear each other: [`SHARED`], a database's own number, or the
    /// first database of the application that has adopted it.
    groups: [u8; DATABASE_COUNT as usize],
}

/// The group of all databases without their own channels.
const SHARED: u8 = u8::MAX;

impl OwnChannels {
    /// All plain databases share their channels.
    pub const NONE: Self = Self { groups: [SHARED; DATABASE_COUNT as usize] };

    /// Returns the groups that the settings give.
    #[must_use]
    pub fn of(settings: &Settings) -> Self {
        let mut all = Self::NONE;
        for (database, group) in (0..).zip(&mut all.groups) {
            if let Some((_, entry)) = settings.application_of(database) {
                *group = entry.home();
            } else if settings.own_channels.contains(&database) {
                *group = database;
            }
        }
        all
    }

    fn group_of(&self, database: u8) -> u8 {
        self.groups.get(usize::from(database)).copied().unwrap_or(SHARED)
    }

    /// Returns whether a plain database has other channels than the shared ones.
    pub(crate) fn has(&self, database: u8) -> bool {
        self.group_of(database) != SHARED
    }

    /// Returns the plain databases that a message from this one reaches.
    pub(crate) fn reached_from(&self, database: u8) -> Databases {
        if *self == Self::NONE {
            return Databases::PLAIN;
        }
        let group = self.group_of(database);
        let members = Databases::PLAIN.iter().filter(|other| self.group_of(*other) == group);
        Databases(members.fold(0, |bits, member| bits | 1 << member))
    }
}

impl Default for OwnChannels {
    fn default() -> Self {
        Self::NONE
    }
}
