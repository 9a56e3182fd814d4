//! An entry on its way in or out, and what else a source may find.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;

use super::piece::{Part, Piece, shown_key};
use super::skew::Skew;
use crate::connections::clock::Clock;

/// A string of database 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Vec<u8>,
    /// The string.
    pub value: Vec<u8>,
    /// When the value expires, if it does.
    pub end: Option<End>,
    /// The value's version, if it was read with the value.
    pub version: Option<u64>,
}

/// When a value ends, in milliseconds since 1970-01-01 UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End(pub u64);

impl End {
    /// A deadline from here on, the year 3084, stands for "never".
    pub(crate) const FAR: Self = Self(1 << 45);

    /// Returns the end of a value that has `ttl` left, by this machine's clock.
    pub fn after(ttl: Duration) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(u64::try_from(now.saturating_add(ttl).as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns the time that a server's clock shows now.
    pub fn now_on(clock: Clock) -> Self {
        Skew::between(Clock::LOCAL, clock).apply(Self::after(Duration::ZERO))
    }

    /// Returns it as the argument of `PEXPIREAT` or `PXAT`, which is positive and has 63 bits.
    pub(crate) fn to_word(self) -> Vec<u8> {
        self.0.clamp(1, i64::MAX.unsigned_abs()).to_string().into_bytes()
    }

    /// Returns how long the value has left at `now`, or `None` if it has ended.
    pub(crate) fn time_left(self, now: Self) -> Option<Duration> {
        self.0.checked_sub(now.0).filter(|ms| *ms > 0).map(Duration::from_millis)
    }
}

impl fmt::Display for End {
    /// Writes the time in UTC. An end after the year 9999 is written as the last moment of it that can be.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = i64::try_from(self.0).unwrap_or(i64::MAX);
        write!(f, "{}", Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX))
    }
}

/// Where an entry was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A line of a file, from 1.
    Line(u64),
    /// A key of another store, with the database that it gets.
    Key(u8, Vec<u8>),
    /// A part of a backup, from 1.
    Part(u64),
}

impl Place {
    /// Returns its number, and the option that continues there.
    pub fn number(&self) -> Option<(u64, &'static str)> {
        match self {
            Self::Line(number) => Some((*number, "--from-line")),
            Self::Part(number) => Some((*number, "--from-part")),
            Self::Key(..) => None,
        }
    }

    /// Returns whether it is before the one with `number`.
    pub fn is_before(&self, number: u64) -> bool {
        self.number().is_some_and(|(own, _)| own < number)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(number) => write!(f, "line {number}"),
            Self::Key(database, key) => write!(f, "key {}", shown_key(*database, key)),
            Self::Part(number) => write!(f, "part {number}"),
        }
    }
}

/// What a source finds next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// An entry.
    Entry(Entry),
    /// A piece of any other key.
    Piece(Piece),
    /// Nothing to store: a blank line or a comment.
    Nothing,
    /// Something that cannot be read as an entry, and why.
    Bad(String),
    /// The same, and what follows cannot be read either.
    Hopeless(String),
    /// The end.
    End,
}

impl Found {
    /// Returns the database and the key of an entry or a piece.
    pub fn key(&self) -> Option<(u8, &[u8])> {
        match self {
            Self::Entry(entry) => Some((0, &entry.key)),
            Self::Piece(piece) => Some((piece.database, &piece.key)),
            _ => None,
        }
    }

    /// Returns the same key in another database.
    pub fn moved_to(self, database: u8) -> Self {
        match self {
            Self::Entry(entry) => Piece { database, ..entry.into() }.into(),
            Self::Piece(piece) => Piece { database, ..piece }.into(),
            other => other,
        }
    }
}

impl From<Piece> for Found {
    /// Returns an entry if the piece is a string of database 0.
    fn from(piece: Piece) -> Self {
        if piece.database != 0 || piece.part != Part::String {
            return Self::Piece(piece);
        }
        let value = piece.rows.into_iter().flatten().next().unwrap_or_default();
        Self::Entry(Entry { key: piece.key, value, end: piece.end, version: None })
    }
}
