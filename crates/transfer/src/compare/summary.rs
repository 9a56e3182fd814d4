//! Summarizes a key for comparison: its type, a digest of its elements, and its expiry times.
//!
//! The digest does not depend on the order in which a scan returns elements, nor on duplicates. To
//! achieve that, the hashes of one collection's elements are kept in memory, 24 bytes each.
//!
//! Redis does not replicate all of a stream's statistics. So the digest omits delivery times and
//! counts, a consumer group's read count, and consumers without pending entries.
//!
//! The 64-bit digest also omits the count that a HyperLogLog caches.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;
use std::str::FromStr;
use std::time::Duration;

use crate::keys::entry::{End, Found};
use crate::keys::piece::{Part, Piece, Row};
use crate::keys::skew::Skew;
use crate::migrations::deadlines;
use crate::sources::source::Source;

/// The difference that is reported for a key that the Redis lacks.
pub const ONLY_IN_TARGET: &str = "only in Ringcask";

/// A key's summary.
#[derive(Debug)]
pub(crate) struct Summary {
    type_name: &'static str,
    digest: u64,
    pub end: Option<End>,
    /// Whether the key is a stream with consumer groups, which the digest covers only in part.
    pub(crate) has_groups: bool,
    /// The hash and the expiry time of each field that expires, sorted by hash.
    field_ends: Vec<(u64, End)>,
}

impl Summary {
    /// Returns whether the key, or one of its fields, expires before this time.
    pub(crate) fn has_deadline_before(&self, time: End) -> bool {
        self.field_ends.iter().map(|(_, end)| end).chain(&self.end).any(|end| *end < time)
    }

    /// Changes the expiry times to those that the key will have when its migration is finished.
    /// Until then, a migration by replication postpones them.
    pub(crate) fn shift_back(&mut self, skew: Skew) {
        for End(at_ms) in self.field_ends.iter_mut().map(|(_, end)| end).chain(&mut self.end) {
            *at_ms = deadlines::shift_back(*at_ms, skew).unwrap_or(*at_ms);
        }
    }
}

/// Reads all keys of a source, and returns a summary of each.
pub(crate) fn summarize(source: &mut dyn Source) -> io::Result<HashMap<Vec<u8>, Summary>> {
    let mut summaries = HashMap::new();
    let mut elements = Vec::new();
    let mut has_groups = false;
    loop {
        let piece = match source.next()? {
            Found::Entry(entry) => Piece::from(entry),
            Found::Piece(piece) => piece,
            Found::Nothing => continue,
            Found::Bad(why) | Found::Hopeless(why) => return Err(io::Error::other(why)),
            Found::End => return Ok(summaries),
        };
        if piece.number == 1 {
            elements.clear();
            has_groups = false;
        }
        has_groups |= piece.part == Part::Groups;
        for row in &piece.rows {
            elements.extend(element(piece.part, elements.len(), row));
        }
        if piece.is_last {
            elements.sort_unstable();
            elements.dedup();
            let summary = Summary {
                type_name: piece.part.type_name(),
                digest: elements.iter().fold(0, |sum, (hash, _)| sum.wrapping_add(*hash)),
                end: piece.end,
                has_groups,
                field_ends: elements
                    .iter()
                    .filter_map(|(hash, end)| Some((*hash, (*end)?)))
                    .collect(),
            };
            summaries.insert(piece.key, summary);
        }
    }
}

/// Returns the hash and the expiry time of a row, or `None` if the digest omits the row.
fn element(part: Part, index: usize, row: &Row) -> Option<(u64, Option<End>)> {
    let mut hasher = DefaultHasher::new();
    let mut end = None;
    part.name().hash(&mut hasher);
    match (part, row.as_slice()) {
        (Part::Consumers, _) => return None,
        // Bytes 8 to 15 of a HyperLogLog cache its count, which a read may update.
        (Part::String, [value]) if value.starts_with(b"HYLL") && value.len() > 16 => {
            (value.get(..8), value.get(16..)).hash(&mut hasher);
        }
        (Part::Document, [text]) => sorted_text(text).as_ref().unwrap_or(text).hash(&mut hasher),
        (Part::List, _) => (index, row).hash(&mut hasher),
        (Part::Hash, [field, value, rest @ ..]) => {
            (field, value).hash(&mut hasher);
            end = rest.first().and_then(|at_ms| parse(at_ms)).map(End);
        }
        // Different versions format the same score with different digits. Adding 0 turns -0 into 0.
        (Part::SortedSet, [member, score]) => {
            (member, parse::<f64>(score).map(|score| (score + 0.0).to_bits())).hash(&mut hasher);
        }
        (Part::Groups, [group, id, _]) => (group, id).hash(&mut hasher),
        (Part::Pending, [group, id, consumer, ..]) => (group, id, consumer).hash(&mut hasher),
        (Part::LastId, [id, ..]) => id.hash(&mut hasher),
        _ => row.hash(&mut hasher),
    }
    Some((hasher.finish(), end))
}

/// Returns a JSON document with its members sorted. Their order is not stable in Redis, where
/// deleting one member moves another.
fn sorted_text(text: &[u8]) -> Option<Vec<u8>> {
    let mut root = json::Value::parse(text, &mut json::Cost::default()).ok()?;
    root.sort_members();
    root.to_text(&mut json::Cost::default()).ok()
}

fn parse<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// Describes how a key in Ringcask differs from the same key in the Redis. Returns `None` if the
/// two match.
pub(crate) fn difference(
    source: &Summary,
    target: Option<&Summary>,
    tolerance: Duration,
) -> Option<String> {
    let Some(target) = target else { return Some("only in the Redis".to_owned()) };
    let is_near =
        |one: End, other: End| Duration::from_millis(one.0.abs_diff(other.0)) <= tolerance;
    let shown = |end: Option<End>| end.map_or("never".to_owned(), |end| format!("at {end}"));
    let ends = source.end.zip(target.end);
    let mut fields = source.field_ends.iter().zip(&target.field_ends);
    if source.type_name != target.type_name {
        Some(format!("a {} in the Redis, a {} in Ringcask", source.type_name, target.type_name))
    } else if source.digest != target.digest {
        Some(format!("the {} differs", source.type_name))
    } else if !ends.map_or(source.end == target.end, |(one, other)| is_near(one, other)) {
        Some(format!(
            "expires {} in the Redis, {} in Ringcask",
            shown(source.end),
            shown(target.end)
        ))
    } else if source.field_ends.len() != target.field_ends.len()
        || !fields.all(|(one, other)| one.0 == other.0 && is_near(one.1, other.1))
    {
        Some("the expiry of a field differs".to_owned())
    } else {
        None
    }
}
