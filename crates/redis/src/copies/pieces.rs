//! Generates the commands that store a key piece by piece, for imports and restores.
//!
//! The commands write elements instead of raw pages, since pages must stay in their head's slot
//! (R51). The first piece replaces the key, so an interrupted import or restore can start the key
//! over.

use std::collections::BTreeMap;
use std::time::Duration;

/// One element, as words in the format of Redis's protocol. An empty word stands for an unknown
/// number.
pub type Row = Vec<Vec<u8>>;

/// The kind of rows that a piece holds. The parts of a stream must come in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Part {
    String,
    Document,
    Hash,
    List,
    Set,
    SortedSet,
    Groups,
    Consumers,
    Pending,
    Stream,
    LastId,
}

/// The type of a word in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum Column {
    Bytes,
    Score,
    Id,
    Number,
    OptionalNumber,
}

impl Part {
    /// All parts, in their order.
    pub const ALL: [Self; 11] = [
        Self::String,
        Self::Document,
        Self::Hash,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Groups,
        Self::Consumers,
        Self::Pending,
        Self::Stream,
        Self::LastId,
    ];

    /// Returns the part's name, and the name and type of each word of a row. A stream entry may
    /// have more fields and values, and a hash field may be followed by its deadline in Unix
    /// milliseconds.
    pub fn layout(self) -> (&'static str, &'static [(&'static str, Column)]) {
        use Column::{Bytes, Id, Number, OptionalNumber, Score};
        match self {
            Self::String => ("string", &[("value", Bytes)]),
            Self::Document => ("json", &[("text", Bytes)]),
            Self::Hash => ("hash", &[("field", Bytes), ("value", Bytes)]),
            Self::List => ("list", &[("element", Bytes)]),
            Self::Set => ("set", &[("member", Bytes)]),
            Self::SortedSet => ("zset", &[("member", Bytes), ("score", Score)]),
            Self::Groups => (
                "groups",
                &[("group", Bytes), ("last delivered id", Id), ("entries read", OptionalNumber)],
            ),
            Self::Consumers => ("consumers", &[("group", Bytes), ("consumer", Bytes)]),
            Self::Pending => (
                "pending",
                &[
                    ("group", Bytes),
                    ("id", Id),
                    ("consumer", Bytes),
                    ("time of delivery", Number),
                    ("deliveries", Number),
                ],
            ),
            Self::Stream => ("stream", &[("id", Id), ("field", Bytes), ("value", Bytes)]),
            Self::LastId => (
                "last_id",
                &[("last id", Id), ("entries added", OptionalNumber), ("largest deleted id", Id)],
            ),
        }
    }

    /// Returns the part's name in files.
    pub fn name(self) -> &'static str {
        self.layout().0
    }

    /// Returns the type of the part's key, as `TYPE` reports it.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Document => record_names::document::TYPE_NAME,
            _ if self >= Self::Groups => "stream",
            _ => self.name(),
        }
    }
}

/// Calls `add` with each command that stores a piece of `key`. Only the last piece has a time to
/// live.
pub fn write_commands(
    (key, part, rows): (&[u8], Part, &[Row]),
    (is_first, ttl): (bool, Option<Duration>),
    add: &mut dyn FnMut(&[&[u8]]),
) {
    let ttl = ttl.map(|ttl| ttl.as_millis().max(1).to_string().into_bytes());
    let with_all = |name: &'static [u8]| {
        let words = rows.iter().flatten().map(Vec::as_slice);
        [name, key].into_iter().chain(words).collect::<Vec<_>>()
    };
    if part == Part::String {
        let expiry = ttl.iter().flat_map(|ttl| [&b"PX"[..], ttl]);
        return add(&with_all(b"SET").into_iter().chain(expiry).collect::<Vec<_>>());
    }
    add(&[b"MULTI"]);
    if is_first && !mutant!("a resumed restore adds to its key") {
        add(&[b"DEL", key]);
    }
    // Create the stream with a temporary group: no other command makes an empty stream and leaves
    // its last id at 0-0.
    if is_first && part.type_name() == "stream" {
        add(&[b"XGROUP", b"CREATE", key, b"-", b"0", b"MKSTREAM"]);
        add(&[b"XGROUP", b"DESTROY", key, b"-"]);
    }
    match part {
        Part::Document => {
            rows.iter().flatten().for_each(|text| add(&[b"JSON.SET", key, b"$", text]))
        }
        Part::Hash => write_fields(key, rows, add),
        Part::List => add(&with_all(b"RPUSH")),
        Part::Set => add(&with_all(b"SADD")),
        Part::SortedSet => {
            let words = rows.iter().flat_map(|row| row.iter().rev()).map(Vec::as_slice);
            add(&[&b"ZADD"[..], key].into_iter().chain(words).collect::<Vec<_>>());
        }
        part => rows.iter().for_each(|row| write_stream_row(key, part, row, add)),
    }
    ttl.iter().for_each(|ttl| add(&[b"PEXPIRE", key, ttl]));
    add(&[b"EXEC"]);
}

fn write_fields(key: &[u8], rows: &[Row], add: &mut dyn FnMut(&[&[u8]])) {
    let pairs = rows.iter().flat_map(|row| row.iter().take(2)).map(Vec::as_slice);
    add(&[&b"HSET"[..], key].into_iter().chain(pairs).collect::<Vec<_>>());
    // If a field occurs twice, its last row wins.
    let mut deadlines = BTreeMap::new();
    for row in rows {
        match row.as_slice() {
            [field, _, at_ms] if !at_ms.is_empty() => deadlines.insert(field, at_ms),
            [field, ..] => deadlines.remove(field),
            [] => None,
        };
    }
    let mut by_deadline = BTreeMap::<&[u8], Vec<&[u8]>>::new();
    for (field, at_ms) in deadlines {
        by_deadline.entry(at_ms).or_default().push(field);
    }
    for (at_ms, fields) in by_deadline {
        let count = fields.len().to_string();
        add(&[&[b"HPEXPIREAT", key, at_ms, b"FIELDS", count.as_bytes()][..], &fields].concat());
    }
}

fn write_stream_row(key: &[u8], part: Part, row: &Row, add: &mut dyn FnMut(&[&[u8]])) {
    let words: Vec<&[u8]> = row.iter().map(Vec::as_slice).collect();
    match (part, words.as_slice()) {
        (Part::Groups, [group, id, []]) => add(&[b"XGROUP", b"CREATE", key, group, id]),
        (Part::Groups, [group, id, count]) => {
            add(&[b"XGROUP", b"CREATE", key, group, id, b"ENTRIESREAD", count]);
        }
        (Part::Consumers, [group, name]) => add(&[b"XGROUP", b"CREATECONSUMER", key, group, name]),
        // Only an existing entry can be claimed, but a pending entry may have been deleted. The
        // stream is still empty, so add a temporary placeholder for each pending entry.
        (Part::Pending, [group, id, name, at_ms, count]) => {
            add(&[b"XADD", key, id, b"", b""]);
            let options = [b"TIME", *at_ms, b"RETRYCOUNT", count, b"FORCE", b"JUSTID"];
            add(&[&[b"XCLAIM", key, group, name, b"0", id][..], &options].concat());
            add(&[b"XTRIM", key, b"MAXLEN", b"0"]);
            add(&[b"XSETID", key, b"0-0", b"ENTRIESADDED", b"0"]);
        }
        (Part::LastId, [id, [], deleted]) => add(&[b"XSETID", key, id, b"MAXDELETEDID", deleted]),
        (Part::LastId, [id, count, deleted]) => {
            add(&[b"XSETID", key, id, b"ENTRIESADDED", count, b"MAXDELETEDID", deleted]);
        }
        _ => add(&[&[b"XADD", key][..], &words].concat()),
    }
}
