//! A *channel space* selects the subscriptions that a message or a question applies to (R104).
//!
//! A subscription belongs to the database that its connection had selected. A message from a
//! database with its own channels reaches only that database. A message from any other database
//! reaches all databases without their own channels. The databases of an application share their
//! channels, and its connections subscribe in its database 0 (R122).
//!
//! Servers send a space as one word: the kind's prefix, followed by `@` and the bit mask of the
//! databases, unless the space covers all shared databases.
//!
//! The eviction settings record which databases have their own channels (R93). A server's first
//! clients wait up to a second until the server has read these settings. Otherwise programs would
//! receive each other's messages after each restart.

use std::borrow::Cow;

use applications::Settings;
use eviction::Databases;
use record_names::DATABASE_COUNT;
use resp::parse_integer;

use crate::pubsub::subscriptions::Kind;

/// The subscriptions of one kind that were made in a set of databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChannelSpace {
    pub(crate) kind: Kind,
    pub(crate) databases: Databases,
}

impl ChannelSpace {
    /// Returns the subscriptions of this kind in all shared databases.
    pub(crate) const fn everywhere(kind: Kind) -> Self {
        Self { kind, databases: Databases::PLAIN }
    }

    /// Encodes the space as the word that servers send to each other.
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

/// Groups the shared databases by the channels that they have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnChannels {
    /// The group of each database. Databases in one group receive each other's messages. A group is
    /// [`SHARED`], a database's own number, or the first database of the application that has
    /// adopted the database.
    groups: [u8; DATABASE_COUNT as usize],
}

/// The group of all databases without their own channels.
const SHARED: u8 = u8::MAX;

impl OwnChannels {
    /// The state in which no shared database has its own channels.
    pub const NONE: Self = Self { groups: [SHARED; DATABASE_COUNT as usize] };

    /// Returns the groups that the settings define.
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

    /// Returns whether a shared database has channels other than the common ones.
    pub(crate) fn has(&self, database: u8) -> bool {
        self.group_of(database) != SHARED
    }

    /// Returns the shared databases that a message from `database` reaches.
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
