//! Estimates the size that a server's keys would have in Ringcask, without reading the keys in
//! full.
//!
//! ```text
//!   MEMORY USAGE, TYPE ──▶ for a collection: its number of elements ──▶ a few of them
//! ```

use std::io;

use resp::Reply;

use super::stored_size::{Entries, head_len};
use crate::connections::key_sizes::SizeCommand;
use crate::connections::redis_connection::{RedisConnection, integer};
use crate::keys::piece::{Part, Row};

/// How many elements of a collection are sampled. The other elements are assumed to have the
/// sample's mean size.
const SAMPLE_COUNT: &[u8] = b"8";
const SAMPLE_LAST_INDEX: &[u8] = b"7";

/// A Redis counts unread replies toward its `maxmemory` (R112). So a collection is sampled only if
/// its elements take at most this many bytes on average, and only `FLIGHT_KEY_COUNT` collections
/// are sampled at once. Longer elements, which Redis does not pack, are estimated from the size
/// that Redis reports.
const ELEMENT_LEN_MAX: u64 = 256;
const FLIGHT_KEY_COUNT: usize = 128;

/// The minimum overhead that Redis's `MEMORY USAGE` includes besides a key's name and value.
const REDIS_KEY_OVERHEAD_LEN: usize = 24;

/// The typical length of a consumer's name, used to estimate pending entries.
const CONSUMER_NAME_LEN: usize = 24;

/// The size estimates for one key.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measure {
    /// The size of the key's name and value as the server reports it, if known. A missing key has
    /// size 0.
    pub(super) told_len: Option<u64>,
    /// The same size, estimated from the number of elements. Only for a collection.
    pub(super) counted_len: Option<u64>,
    pub(super) page_count: u64,
}

/// A collection that is being measured.
struct Collection<'k> {
    /// The collection's position among the measured keys.
    index: usize,
    key: &'k [u8],
    part: Part,
    told_len: u64,
    element_count: u64,
}

/// Measures the keys of the selected database of one server.
pub(super) struct Meter {
    gauge: SizeCommand,
    /// Whether the server is Ringcask, which limits the memory of its replies by itself.
    is_ringcask: bool,
}

impl Meter {
    pub(super) fn of(connection: &mut RedisConnection, is_ringcask: bool) -> Self {
        Self { gauge: SizeCommand::of(connection), is_ringcask }
    }

    /// Returns a measure for each key.
    pub(super) fn measure(
        &self,
        connection: &mut RedisConnection,
        keys: &[Vec<u8>],
    ) -> io::Result<Vec<Measure>> {
        let reported = |(key, len): (&Vec<u8>, Option<usize>)| {
            let told_len = len.map(|len| match self.gauge {
                _ if len == 0 => 0,
                SizeCommand::StringLength => (len + key.len()) as u64,
                SizeCommand::MemoryUsage if self.is_ringcask => len as u64,
                SizeCommand::MemoryUsage => {
                    len.saturating_sub(REDIS_KEY_OVERHEAD_LEN).max(1) as u64
                }
            });
            Measure { told_len, ..Measure::default() }
        };
        let lens = self.gauge.measure(connection, keys)?;
        let mut measures: Vec<Measure> = keys.iter().zip(lens).map(reported).collect();
        let collections = find_collections(connection, keys, &measures)?;
        for flight in collections.chunks(FLIGHT_KEY_COUNT) {
            for (collection, entries) in flight.iter().zip(self.sample(connection, flight)?) {
                let Some(measure) = measures.get_mut(collection.index) else { continue };
                let own_len = collection.key.len() as u64 + head_len(collection.part);
                measure.counted_len = Some(entries.stored_len().saturating_add(own_len));
                measure.page_count = entries.page_count();
            }
        }
        Ok(measures)
    }

    /// Samples each collection, and returns the tree entries that it would have in Ringcask.
    fn sample(
        &self,
        connection: &mut RedisConnection,
        flight: &[Collection<'_>],
    ) -> io::Result<Vec<Entries>> {
        let is_read = |it: &Collection<'_>| self.is_ringcask || it.mean_len() <= ELEMENT_LEN_MAX;
        for collection in flight {
            if is_read(collection) {
                connection.add(&collection.sample_request());
            }
            if collection.part == Part::Stream {
                connection.add(&[b"XINFO", b"GROUPS", collection.key]);
            }
        }
        connection.send()?;
        let mut all = Vec::new();
        for collection in flight {
            let mut rows = Vec::new();
            if is_read(collection) {
                rows = connection.reply(|reply| rows_in(collection.part, reply))?;
            }
            let mut entries = collection.entries(&rows);
            if collection.part == Part::Stream {
                entries += connection.reply(pending_entries_in)?;
            }
            all.push(entries);
        }
        Ok(all)
    }
}

impl Collection<'_> {
    fn mean_len(&self) -> u64 {
        self.told_len / self.element_count.max(1)
    }

    fn count_command(&self) -> &'static [u8] {
        match self.part {
            Part::Hash => b"HLEN",
            Part::List => b"LLEN",
            Part::Set => b"SCARD",
            Part::SortedSet => b"ZCARD",
            _ => b"XLEN",
        }
    }

    fn sample_request(&self) -> Vec<&[u8]> {
        match self.part {
            Part::Hash => vec![b"HRANDFIELD", self.key, SAMPLE_COUNT, b"WITHVALUES"],
            Part::List => vec![b"LRANGE", self.key, b"0", SAMPLE_LAST_INDEX],
            Part::Set => vec![b"SRANDMEMBER", self.key, SAMPLE_COUNT],
            Part::SortedSet => vec![b"ZRANDMEMBER", self.key, SAMPLE_COUNT],
            _ => vec![b"XREVRANGE", self.key, b"+", b"-", b"COUNT", SAMPLE_COUNT],
        }
    }

    /// Estimates the entries of all elements from the sampled `rows`, or, if there are none, from
    /// the size that the server reported.
    fn entries(&self, rows: &[Row]) -> Entries {
        if !rows.is_empty() {
            return Entries::of(self.part, rows).scaled(self.element_count, rows.len() as u64);
        }
        Entries::of_size(self.part, self.mean_len()).scaled(self.element_count, 1)
    }
}

/// Returns those of the measured keys that are collections, with their numbers of elements.
fn find_collections<'k>(
    connection: &mut RedisConnection,
    keys: &'k [Vec<u8>],
    measures: &[Measure],
) -> io::Result<Vec<Collection<'k>>> {
    let lens = measures.iter().map(|measure| measure.told_len.unwrap_or(0));
    let present: Vec<_> = keys.iter().zip(lens).enumerate().filter(|(_, it)| it.1 > 0).collect();
    for (_, (key, _)) in &present {
        connection.add(&[b"TYPE", key]);
    }
    connection.send()?;
    let mut collections = Vec::new();
    for (index, (key, told_len)) in present {
        if let Some(part) = connection.reply(collection_type_in)? {
            collections.push(Collection { index, key, part, told_len, element_count: 0 });
        }
    }
    for collection in &collections {
        connection.add(&[collection.count_command(), collection.key]);
    }
    connection.send()?;
    for collection in &mut collections {
        collection.element_count = connection.reply(integer)?.map_or(0, i64::unsigned_abs);
    }
    Ok(collections)
}

fn collection_type_in(reply: &Reply<'_>) -> Option<Part> {
    let types = [Part::Hash, Part::List, Part::Set, Part::SortedSet, Part::Stream];
    types.into_iter().find(|part| *reply == Reply::Simple(part.name().as_bytes()))
}

/// Returns the rows in the reply to a [`Collection::sample_request`]. An error reply yields no
/// rows.
fn rows_in(part: Part, reply: &Reply<'_>) -> Vec<Row> {
    let Reply::Array(items) = reply else { return Vec::new() };
    let item_count = if part == Part::Hash { 2 } else { 1 };
    items.chunks(item_count).map(words_in).collect()
}

fn words_in(items: &[Reply<'_>]) -> Row {
    let words = |item: &Reply<'_>| match item {
        Reply::Bulk(word) => vec![word.to_vec()],
        Reply::Array(items) => words_in(items),
        _ => Vec::new(),
    };
    items.iter().flat_map(words).collect()
}

/// Estimates the tree entries for the pending entries of all groups in a reply to `XINFO GROUPS`.
fn pending_entries_in(reply: &Reply<'_>) -> Entries {
    let mut entries = Entries::default();
    let Reply::Array(groups) = reply else { return entries };
    for group in groups {
        let Reply::Array(fields) = group else { continue };
        if let [_, Reply::Bulk(name), _, _, Reply::Bulk(b"pending"), Reply::Integer(count), ..] =
            fields.as_slice()
        {
            let row = vec![name.to_vec(), Vec::new(), vec![0; CONSUMER_NAME_LEN]];
            entries += Entries::of(Part::Pending, &[row]).scaled(count.unsigned_abs(), 1);
        }
    }
    entries
}
