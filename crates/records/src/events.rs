//! Keyspace events, their classes and their encoding. An event is encoded as the class's letter,
//! then the event's name and the key's [name](record_names), each prefixed with its length.

use std::collections::BTreeMap;

use record_names::varint::{put_bytes, take_bytes};

use crate::gaps::{Gap, Gaps, database_of};

/// A set of classes of events. Each is named by its letter in Redis's `notify-keyspace-events`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Classes(pub u64);

impl Classes {
    /// Every class.
    pub const ALL: Self = Self(u64::MAX);
    /// The class of `del` and `expire`.
    pub const GENERIC: u8 = b'g';
    /// The class of `set`.
    pub const STRING: u8 = b'$';
    /// The class of `expired`.
    pub const EXPIRED: u8 = b'x';
    /// The class of `hexpired`.
    pub const HASH: u8 = b'h';
    /// The class of `new`.
    pub const NEW: u8 = b'n';

    /// The class of `evicted`.
    pub const EVICTED: u8 = b'e';
    /// The class of the one event that each changed key produces for clients' caches (R95). Redis
    /// has no such letter, and no subscriber gets these events.
    pub const CHANGED: u8 = b'T';

    /// Returns the set with or without a class.
    #[must_use]
    #[inline]
    pub fn with(self, letter: u8, is_in: bool) -> Self {
        Self(if is_in { self.0 | Self::bit(letter) } else { self.0 & !Self::bit(letter) })
    }

    /// Returns the classes with these letters.
    pub fn of(letters: impl IntoIterator<Item = u8>) -> Self {
        Self(letters.into_iter().fold(0, |bits, letter| bits | Self::bit(letter)))
    }

    /// Returns a class's bit. Letters have bits 1 to 58, and `$` has bit 0.
    fn bit(letter: u8) -> u64 {
        1 << (letter.saturating_sub(b'@') % 64)
    }

    /// Returns whether the set contains a class.
    #[must_use]
    #[inline]
    pub fn has(self, letter: u8) -> bool {
        self.0 & Self::bit(letter) != 0
    }

    /// Returns whether the set is empty.
    #[must_use]
    #[inline]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the classes of this set that `other` lacks.
    #[must_use]
    #[inline]
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// Something that has happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyEvent<'a> {
    /// The letter of the event's class.
    pub class: u8,
    /// What has happened, such as `lpush`.
    pub what: &'a [u8],
    /// The key's [name](record_names).
    pub name: &'a [u8],
}

impl<'a> KeyEvent<'a> {
    /// Returns the event of a key that has expired.
    pub fn expired(name: &'a [u8]) -> Self {
        Self { class: Classes::EXPIRED, what: b"expired", name }
    }

    /// Returns the event that invalidates clients' caches. `writer` names a client that wants no
    /// invalidation for its own writes, or is empty.
    #[must_use]
    pub fn changed(name: &'a [u8], writer: &'a [u8]) -> Self {
        Self { class: Classes::CHANGED, what: writer, name }
    }

    /// Returns the events of a hash whose last field has expired.
    pub fn of_last_field(name: &'a [u8]) -> [Self; 2] {
        [
            Self { class: Classes::HASH, what: b"hexpired", name },
            Self { class: Classes::GENERIC, what: b"del", name },
        ]
    }

    /// Returns the event of a newly created key.
    #[must_use]
    pub fn created(name: &'a [u8]) -> Self {
        Self { class: Classes::NEW, what: b"new", name }
    }

    /// Returns the events of a put, or of a delete if there is no value.
    pub fn of_write(
        name: &'a [u8],
        value: Option<&[u8]>,
        expires_at_ms: Option<u64>,
    ) -> impl Iterator<Item = Self> + use<'a> {
        let first = match value {
            Some(_) => Self { class: Classes::STRING, what: b"set", name },
            None => Self { class: Classes::GENERIC, what: b"del", name },
        };
        let expiry = expires_at_ms.map(|_| Self { class: Classes::GENERIC, what: b"expire", name });
        std::iter::once(first).chain(expiry).chain([Self::changed(name, b"")])
    }

    #[inline]
    fn put(self, out: &mut Vec<u8>) {
        out.reserve(self.what.len() + self.name.len() + size_of::<u32>());
        out.push(self.class);
        put_bytes(self.what, out);
        put_bytes(self.name, out);
    }
}

/// Events in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Events {
    /// The encoded events, one after the other.
    pub bytes: Vec<u8>,
    /// Whether events of any database and class may be missing. The remaining events are then
    /// useless, because all subscribers are disconnected.
    pub has_gap: bool,
    /// The databases and classes whose events are missing, if all other events are complete. Only a
    /// primary records these gaps, never an update.
    pub gaps: Gaps,
}

impl Events {
    /// Events beyond this many bytes become a gap. As messages they would exceed what may be queued
    /// for a subscriber.
    pub const LEN_MAX: usize = 16 << 20;

    /// Adds an event, if its class is in `classes`.
    pub fn push(&mut self, event: KeyEvent<'_>, classes: Classes) {
        if !classes.has(event.class) || self.has_gap {
            return;
        }
        event.put(&mut self.bytes);
        if self.bytes.len() > Self::LEN_MAX {
            self.lose();
        }
    }

    /// Appends the events of a later update. A gap in either, or more than [`Self::LEN_MAX`] bytes
    /// in all, leaves only a gap.
    pub fn append(&mut self, later: &Self) {
        if self.has_gap || later.has_gap || self.bytes.len() + later.bytes.len() > Self::LEN_MAX {
            self.lose();
        } else {
            self.bytes.extend_from_slice(&later.bytes);
        }
    }

    /// Appends `later` with its gaps. Beyond [`Self::LEN_MAX`] bytes, the events of the databases
    /// with the most bytes become gaps, and the other events stay (R164).
    pub fn merge(&mut self, later: &Self) {
        if self.has_gap || later.has_gap {
            return self.lose();
        }
        self.bytes.extend_from_slice(&later.bytes);
        later.gaps.iter().for_each(|gap| self.gaps.add(gap));
        while self.bytes.len() > Self::LEN_MAX {
            self.drop_largest_database();
        }
    }

    #[cold]
    fn drop_largest_database(&mut self) {
        let mut lens = BTreeMap::<Option<u8>, usize>::new();
        for event in self.iter() {
            *lens.entry(database_of(event.name)).or_default() +=
                event.what.len() + event.name.len();
        }
        let largest = lens.into_iter().max_by_key(|(_, len)| *len).and_then(|(it, _)| it);
        let mut kept = Vec::new();
        for event in self.iter().filter(|event| database_of(event.name) != largest) {
            event.put(&mut kept);
        }
        self.bytes = kept;
        if let Some(database) = largest {
            self.gaps.add(Gap { database, classes: Classes::ALL });
        }
    }

    /// Replaces all events with a gap in all databases and classes.
    pub fn lose(&mut self) {
        *self = Self { has_gap: true, ..Self::default() };
    }

    /// Returns whether events of any database and class may be missing.
    pub fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Returns whether there is neither an event nor a gap.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty() && !self.has_gap && self.gaps.is_empty()
    }

    /// Returns the events.
    pub fn iter(&self) -> impl Iterator<Item = KeyEvent<'_>> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let class = *rest.split_off_first()?;
            Some(KeyEvent { class, what: take_bytes(&mut rest)?, name: take_bytes(&mut rest)? })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_beyond_the_size_limit_become_a_gap() {
        // The event's overhead is 9 bytes: one for the class, four for `new` with its length, and
        // four for the length of the name.
        let longest = vec![b'k'; Events::LEN_MAX - 9];
        for (name, has_gap) in [(longest.clone(), false), ([&longest[..], b"k"].concat(), true)] {
            let mut events = Events::default();
            events.push(KeyEvent::created(&name), Classes::ALL);
            assert_eq!(events.has_gap(), has_gap);
            assert_eq!(events.iter().count(), usize::from(!has_gap));
            events.append(&events.clone());
            assert!(events.has_gap());
        }
    }

    #[test]
    fn merged_events_past_their_limit_lose_only_the_largest_database_r164() {
        let of_key = |database, key: &[u8]| {
            let mut events = Events::default();
            events.push(KeyEvent::created(&record_names::of_key(database, key)), Classes::ALL);
            events
        };
        let small = of_key(17, b"k");
        let longest_len = Events::LEN_MAX - 9 - small.bytes.len();
        let lost = Gap { database: 0, classes: Classes::ALL };
        for (len, count, gap) in [(longest_len, 2, None), (longest_len + 1, 1, Some(lost))] {
            let mut events = of_key(0, &vec![b'k'; len]);
            events.merge(&small);
            assert_eq!((events.iter().count(), events.gaps.iter().next()), (count, gap));
            assert!(events.bytes.ends_with(&small.bytes) && !events.has_gap());
        }
    }
}
