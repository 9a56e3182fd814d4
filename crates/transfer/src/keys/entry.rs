//! The basic types of an import or export: an `Entry`, its expiry time, and the other results that
//! reading a source can yield.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;

use super::piece::{Part, Piece, shown_key};
use super::skew::Skew;
use crate::connections::clock::Clock;

/// A key with a string value in database 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Vec<u8>,
    /// The string value.
    pub value: Vec<u8>,
    /// When the value expires, if it does.
    pub end: Option<End>,
    /// The value's version, if it was read with the value.
    pub version: Option<u64>,
}

/// An expiry time, in milliseconds since 1970-01-01 UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End(pub u64);

impl End {
    /// An expiry time at or after this one, in the year 3084, means "never".
    pub(crate) const FAR: Self = Self(1 << 45);

    /// Returns the expiry time of a value that has `ttl` left, by this machine's clock.
    pub fn after(ttl: Duration) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self(u64::try_from(now.saturating_add(ttl).as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns the current time on a server's clock.
    pub fn now_on(clock: Clock) -> Self {
        Skew::between(Clock::LOCAL, clock).apply(Self::after(Duration::ZERO))
    }

    /// Formats the time as an argument of `PEXPIREAT` or `PXAT`, which must be positive and fit
    /// into 63 bits.
    pub(crate) fn to_word(self) -> Vec<u8> {
        self.0.clamp(1, i64::MAX.unsigned_abs()).to_string().into_bytes()
    }

    /// Returns the value's remaining time to live at `now`, or `None` if it has expired.
    pub(crate) fn time_left(self, now: Self) -> Option<Duration> {
        self.0.checked_sub(now.0).filter(|ms| *ms > 0).map(Duration::from_millis)
    }
}

impl fmt::Display for End {
    /// Writes the time in UTC. A time after the year 9999 is written as the latest time that can be
    /// represented.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = i64::try_from(self.0).unwrap_or(i64::MAX);
        write!(f, "{}", Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX))
    }
}

/// The position in a source at which an entry was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A line of a file, counted from 1.
    Line(u64),
    /// A key of another store, with its database number in the target.
    Key(u8, Vec<u8>),
    /// A part of a backup, counted from 1.
    Part(u64),
}

impl Place {
    /// Returns the line or part number, and the option that resumes at that position.
    pub fn number(&self) -> Option<(u64, &'static str)> {
        match self {
            Self::Line(number) => Some((*number, "--from-line")),
            Self::Part(number) => Some((*number, "--from-part")),
            Self::Key(..) => None,
        }
    }

    /// Returns whether this is a line or part with a lower number than `number`.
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

/// The next item that a source yields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// An entry.
    Entry(Entry),
    /// A piece of a key that is not a string in database 0.
    Piece(Piece),
    /// Nothing to store: a blank line or a comment.
    Nothing,
    /// Input that cannot be read as an entry, with the reason.
    Bad(String),
    /// Like `Bad`, but the rest of the source cannot be read either.
    Hopeless(String),
    /// The end of the source.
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

    /// Returns the same entry or piece, assigned to another database.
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
