//! The decoded contents of dump files and payloads, independent of their encoding. Times are Unix
//! milliseconds.

use std::fmt;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Kind {
    String,
    List,
    Set,
    SortedSet,
    Hash,
    Stream,
    /// A JSON document, as the modules of Redis and Valkey save it. Its only element is its text.
    Document,
}

/// A key of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub struct Key {
    pub database: u64,
    pub name: Vec<u8>,
    pub expires_at_ms: Option<u64>,
}

/// A record of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A key, whose elements follow.
    Key(Key, Kind),
    /// A key whose value was skipped, and the name of its type, which is a module's type or
    /// `array`. A document in an unknown encoding has the type `ReJSON-RL`.
    ForeignKey(Key, String),
    /// The source code of a function library.
    Functions(Vec<u8>),
    /// How many search indexes the Redis had. Their definitions were skipped.
    Indexes(u64),
    /// The type name of any other module that has saved state outside of keys.
    ModuleState(String),
    /// A module has attached data to the next key.
    KeyMetadata,
    /// The name and the value of a property, such as `redis-ver`.
    Property(Vec<u8>, Vec<u8>),
}

/// A part of a value.
///
/// A stream is read in this order: its entries, its counters, and each group with its consumers.
/// Each consumer is followed by its pending entries.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the names of the fields say it")]
pub enum Element {
    /// A string, a document's text, an element of a list, or a member of a set.
    Bytes(Vec<u8>),
    /// A member of a sorted set. Its score is never NaN.
    Scored { member: Vec<u8>, score: f64 },
    /// A field of a hash.
    Field { name: Vec<u8>, value: Vec<u8>, expires_at_ms: Option<u64> },
    /// An entry of a stream. `words` alternates between fields and values.
    Entry { id: Id, words: Vec<Vec<u8>> },
    /// A stream's counters.
    Counters(Counters),
    /// A consumer group.
    Group(Group),
    /// A consumer of a group.
    Consumer { group: Vec<u8>, name: Vec<u8>, seen_at_ms: u64 },
    /// An entry that was delivered and not acknowledged.
    Pending(Pending),
    /// The stream has ids with which `XADD IDMP` detects duplicates. They were skipped.
    ProducerIds,
}

/// The id of a stream's entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names say it")]
pub struct Id {
    pub ms: u64,
    pub sequence: u64,
}

/// A stream's counters, which also reflect entries that no longer exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The highest id that the stream has ever had.
    pub last_id: Id,
    /// The highest id that `XDEL` has deleted.
    pub deleted_id: Id,
    /// How many entries the stream has ever had. Redis counts them since version 7.0.
    pub added_count: Option<u64>,
}

/// A consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The group's name.
    pub name: Vec<u8>,
    /// The id of the last entry that was delivered.
    pub last_id: Id,
    /// How many entries were added up to and including `last_id`, if that is known.
    pub read_count: Option<u64>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub struct Pending {
    pub group: Vec<u8>,
    pub id: Id,
    /// Empty if `XNACK` has released the entry.
    pub consumer: Vec<u8>,
    pub delivered_at_ms: u64,
    pub delivery_count: u64,
}

impl Id {
    /// Encodes the id as big-endian bytes, which sort in the same order as ids.
    pub fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.sequence)).to_be_bytes()
    }

    /// Decodes an id from the bytes that `to_bytes` returns.
    #[allow(clippy::cast_possible_truncation, reason = "the lower half is wanted")]
    pub fn from_bytes(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        Self { ms: (number >> 64) as u64, sequence: number as u64 }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}
