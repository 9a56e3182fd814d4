//! Says which subscriptions a message or a question is about (R104).
//!
//! A subscription belongs to the database that its connection had selected. A database with its own
//! channels reaches only itself, and any other reaches all those without.
//!
//! Servers send a space as one word: the kind's prefix, and `@` with the bits of the databases unless
//! these are all. So the word is that of older servers until a database has its own channels.

use std::borrow::Cow;

use eviction::Databases;
use resp::parse_integer;

use crate::call::CallContext;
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

impl CallContext {
    /// Returns the subscriptions of a kind that its database reaches.
    #[inline]
    pub(crate) fn channel_space(&self, kind: Kind) -> ChannelSpace {
        let own = Databases(self.own_channels);
        let bits = if own.has(self.database) { 1 << self.database } else { !own.0 };
        ChannelSpace { kind, databases: Databases(bits & Databases::PLAIN.0) }
    }
}
