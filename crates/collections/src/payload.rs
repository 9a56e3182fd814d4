//! Converts between stored values and the elements of Redis's payloads.

use rdb::{Counters, Element, PayloadWriter};
use record_names::varint::{put_bytes, take_bytes};

use super::collection::{Collection, Database, Kind};
use super::members::ALL;
use super::scores;
use super::stream::entries::Stream;
use super::stream::group::{Consumer, Group, Pending};
use super::stream::id::Id;
use super::tree::{End, Order};
use crate::failure::{Failure, Outcome};

/// The error for a payload that contradicts itself.
pub const BAD_FORMAT: &str = "ERR Bad data format";

/// Up to this many bytes of a list's elements are buffered, so that they can be added a leaf at a
/// time.
const WAITING_LEN_MAX: usize = 8 << 10;

/// The first members of a set or a sorted set are buffered until they take this much memory. They
/// are then sorted and added a leaf at a time. Any later members are added one by one.
const MEMBERS_LEN_MAX: usize = 16 << 20;

/// The approximate memory overhead of a buffered member, besides its own bytes.
const MEMBER_HEAD_LEN: usize = 64;

const KINDS: [(Kind, rdb::Kind); 5] = [
    (Kind::List, rdb::Kind::List),
    (Kind::Hash, rdb::Kind::Hash),
    (Kind::Set, rdb::Kind::Set),
    (Kind::SortedSet, rdb::Kind::SortedSet),
    (Kind::Stream, rdb::Kind::Stream),
];

impl From<rdb::Error> for Failure {
    fn from(error: rdb::Error) -> Self {
        match error {
            rdb::Error::Checksum | rdb::Error::Version { .. } => {
                "ERR DUMP payload version or checksum are wrong".into()
            }
            rdb::Error::TooLong { .. } | rdb::Error::Unwritable { .. } => {
                format!("ERR {error}").into()
            }
            _ => BAD_FORMAT.into(),
        }
    }
}

fn stored_id(id: rdb::Id) -> Id {
    Id::new(id.ms, id.sequence)
}

fn dumped_id(id: Id) -> rdb::Id {
    rdb::Id::from_bytes(id.to_bytes())
}

/// Returns the type of a payload's collection, or `None` for a string or a document.
pub fn kind_of(kind: rdb::Kind) -> Option<Kind> {
    KINDS.into_iter().find(|(_, dumped)| *dumped == kind).map(|(stored, _)| stored)
}

/// Checks the length of an unpacked value, which may be longer than its payload.
pub fn check_len(value: &[u8], len_max: usize) -> Outcome<()> {
    if value.len() > len_max {
        return Err(format!("ERR a value has at most {len_max} bytes").into());
    }
    Ok(())
}

/// Returns the payload of a key's value, if it has one.
pub fn dump(db: &Database<'_>, key: &[u8]) -> Outcome<Option<Vec<u8>>> {
    let single = match db.string(key)? {
        Some(value) => Some((rdb::Kind::String, value)),
        None => db.document_text(key)?.map(|text| (rdb::Kind::Document, text)),
    };
    if let Some((kind, value)) = single {
        db.collect(value.len())?;
        let mut writer = PayloadWriter::new(kind);
        writer.add(&Element::Bytes(value))?;
        return Ok(Some(writer.finish()?));
    }
    let collection = db.open_any(key, &KINDS.map(|(stored, _)| stored))?;
    let mut writer = match KINDS.into_iter().find(|(stored, _)| *stored == collection.kind) {
        Some((_, dumped)) if collection.exists() => PayloadWriter::new(dumped),
        _ => return Ok(None),
    };
    let mut added = Ok(());
    let mut add = |element| {
        if added.is_ok() {
            added = writer.add(&element);
        }
    };
    match collection.kind {
        Kind::List => collection.main.each(ALL, Order::Ascending, |_, value| {
            add(Element::Bytes(value.into()));
        }),
        Kind::Set => collection.each_member(ALL, Order::Ascending, |member, _| {
            add(Element::Bytes(member.into()));
        }),
        Kind::SortedSet => collection.each_member(ALL, Order::Ascending, |member, score| {
            add(Element::Scored { member: member.into(), score: scores::decode(score) });
        }),
        Kind::Hash => {
            collection.second.expect_ascending(collection.len());
            collection.each_member(ALL, Order::Ascending, |name, value| {
                let expires_at_ms = collection.deadline_of(name);
                add(Element::Field { name: name.into(), value: value.into(), expires_at_ms });
            });
        }
        Kind::Stream => dump_stream(&Stream::open(db, key)?, &mut add),
        Kind::String => unreachable!("no string is opened as a collection"),
    }
    db.check()?;
    added?;
    Ok(Some(writer.finish()?))
}

fn dump_stream(stream: &Stream<'_>, add: &mut dyn FnMut(Element)) {
    stream.trees.main.each(ALL, Order::Ascending, |key, mut fields| {
        let words = std::iter::from_fn(|| take_bytes(&mut fields)).map(Vec::from).collect();
        add(Element::Entry { id: dumped_id(Id::ending(key)), words });
    });
    add(Element::Counters(Counters {
        last_id: dumped_id(stream.last_id),
        deleted_id: dumped_id(stream.deleted_id),
        added_count: Some(stream.added_count),
    }));
    for group in stream.groups() {
        add(Element::Group(rdb::Group {
            name: group.name.clone(),
            last_id: dumped_id(group.last_id),
            read_count: group.read_count,
        }));
        for Consumer { name, seen_at_ms, .. } in stream.consumers(&group) {
            add(Element::Consumer { group: group.name.clone(), name, seen_at_ms });
        }
        for pending in stream.pending_at(&group, stream.all_pending(&group, None)) {
            add(Element::Pending(rdb::Pending {
                group: group.name.clone(),
                id: dumped_id(pending.id),
                consumer: pending.consumer,
                delivered_at_ms: pending.delivered_at_ms,
                delivery_count: pending.delivery_count,
            }));
        }
    }
}

/// A collection that is being built from a payload. Nothing is stored before it is saved.
pub enum Restored<'d> {
    /// A list, and its buffered elements, each prefixed with its length.
    List(Collection<'d>, Vec<u8>),
    /// A set or a sorted set, and the first members, which are buffered while the collection is
    /// still empty.
    Members(Collection<'d>, WaitingMembers),
    /// A hash.
    Hash(Collection<'d>),
    /// A stream.
    Stream(Stream<'d>),
}

/// Buffered members with their scores, and their approximate memory in bytes.
#[derive(Default)]
pub struct WaitingMembers {
    scored: Vec<(Vec<u8>, f64)>,
    len: usize,
}

impl<'d> Restored<'d> {
    /// Begins with an empty collection.
    pub fn new(empty: Collection<'d>) -> Self {
        if empty.kind == Kind::List {
            return Self::List(empty, Vec::new());
        }
        if matches!(empty.kind, Kind::Set | Kind::SortedSet) {
            return Self::Members(empty, WaitingMembers::default());
        }
        if empty.kind != Kind::Stream {
            return Self::Hash(empty);
        }
        Self::Stream(Stream {
            trees: empty,
            exists: true,
            last_id: Id::MIN,
            deleted_id: Id::MIN,
            added_count: 0,
            wake_count: 0,
        })
    }

    /// Adds an element.
    ///
    /// # Errors
    /// The element is too long, or is a duplicate.
    pub fn add(&mut self, element: Element, len_max: usize) -> Outcome<()> {
        match self {
            Self::List(list, waiting) => add_to_list(list, waiting, element, len_max),
            Self::Members(set, waiting) if set.len() == 0 => {
                add_to_waiting(set, waiting, element, len_max)
            }
            Self::Members(collection, _) | Self::Hash(collection) => {
                add_to_collection(collection, element, len_max)
            }
            Self::Stream(stream) => add_to_stream(stream, element, len_max),
        }
    }

    /// Adds the buffered elements. Call this after the last element.
    ///
    /// # Errors
    /// A member is a duplicate.
    pub fn finish(&mut self) -> Outcome<()> {
        match self {
            Self::List(list, waiting) => push_waiting(list, waiting),
            Self::Members(set, waiting) if set.len() == 0 => fill_with_waiting(set, waiting)?,
            Self::Members(..) | Self::Hash(_) | Self::Stream(_) => {}
        }
        Ok(())
    }

    /// Stores the collection with this expiry, once it is [finished](Self::finish).
    pub fn save(self, db: &Database<'_>, expires_at_ms: Option<u64>) -> Outcome<()> {
        match self {
            Self::List(mut collection, _)
            | Self::Members(mut collection, _)
            | Self::Hash(mut collection) => {
                collection.expires_at_ms = expires_at_ms;
                db.save(collection)
            }
            Self::Stream(mut stream) => {
                stream.trees.expires_at_ms = expires_at_ms;
                stream.save(db)
            }
        }
    }
}

fn add_to_list(
    list: &mut Collection<'_>,
    waiting: &mut Vec<u8>,
    element: Element,
    len_max: usize,
) -> Outcome<()> {
    let Element::Bytes(value) = element else { return Err(BAD_FORMAT.into()) };
    check_len(&value, len_max)?;
    if waiting.len() + value.len() < WAITING_LEN_MAX {
        put_bytes(&value, waiting);
    } else {
        push_waiting(list, waiting);
        list.push_to_tree(End::Right, [value]);
    }
    Ok(())
}

fn push_waiting(list: &mut Collection<'_>, waiting: &mut Vec<u8>) {
    let mut rest = &waiting[..];
    list.push_to_tree(End::Right, std::iter::from_fn(|| take_bytes(&mut rest)));
    waiting.clear();
}

fn add_to_waiting(
    set: &mut Collection<'_>,
    waiting: &mut WaitingMembers,
    element: Element,
    len_max: usize,
) -> Outcome<()> {
    let (member, score) = match element {
        Element::Bytes(member) => (member, 1.0),
        Element::Scored { member, score } => (member, score),
        _ => return Err(BAD_FORMAT.into()),
    };
    check_len(&member, len_max)?;
    set.hold_item(member.len());
    waiting.len += MEMBER_HEAD_LEN + member.len();
    waiting.scored.push((member, score));
    if waiting.len < MEMBERS_LEN_MAX { Ok(()) } else { fill_with_waiting(set, waiting) }
}

fn fill_with_waiting(set: &mut Collection<'_>, waiting: &mut WaitingMembers) -> Outcome<()> {
    let members = std::mem::take(waiting).scored;
    set.fill(&members);
    if set.len() == members.len() { Ok(()) } else { Err(BAD_FORMAT.into()) }
}

fn add_to_collection(
    collection: &mut Collection<'_>,
    element: Element,
    len_max: usize,
) -> Outcome<()> {
    let count_before = collection.len();
    let is_new = match element {
        Element::Bytes(member) => {
            check_len(&member, len_max)?;
            collection.put_member(&member, &[])
        }
        Element::Scored { member, score } => {
            check_len(&member, len_max)?;
            collection.put_score(&member, score);
            collection.len() > count_before
        }
        Element::Field { name, value, expires_at_ms } => {
            check_len(&name, len_max)?;
            check_len(&value, len_max)?;
            let is_new = collection.put_member(&name, &value);
            if let Some(at_ms) = expires_at_ms {
                collection.set_deadline(&name, at_ms);
            }
            is_new
        }
        _ => return Err(BAD_FORMAT.into()),
    };
    if is_new { Ok(()) } else { Err(BAD_FORMAT.into()) }
}

fn add_to_stream(stream: &mut Stream<'_>, element: Element, len_max: usize) -> Outcome<()> {
    match element {
        Element::Entry { id, words } => {
            let mut fields = Vec::new();
            words.iter().for_each(|word| put_bytes(word, &mut fields));
            check_len(&fields, len_max)?;
            stream.trees.main.put(&id.to_bytes(), &fields);
        }
        Element::Counters(Counters { last_id, deleted_id, added_count }) => {
            stream.last_id = stored_id(last_id);
            stream.deleted_id = stored_id(deleted_id);
            stream.added_count = added_count.unwrap_or(stream.len() as u64);
        }
        Element::Group(rdb::Group { name, last_id, read_count })
            if stream.group(&name).is_none() =>
        {
            stream.put_group(&Group { name, last_id: stored_id(last_id), read_count })?;
        }
        Element::Consumer { group, name, seen_at_ms } => {
            let group = stream.group(&group).ok_or(BAD_FORMAT)?;
            stream.put_consumer(&group, &Consumer::active(&name, seen_at_ms))?;
        }
        Element::Pending(rdb::Pending { group, id, consumer, delivered_at_ms, delivery_count }) => {
            let group = stream.group(&group).ok_or(BAD_FORMAT)?;
            // An entry that `XNACK` has released comes without a consumer, but needs one here.
            if consumer.is_empty() && stream.consumer(&group, &consumer).is_none() {
                stream.see_consumer(&group, &consumer, delivered_at_ms)?;
            }
            let pending = Pending { id: stored_id(id), delivered_at_ms, delivery_count, consumer };
            stream.put_pending(&group, &pending);
        }
        Element::ProducerIds => {}
        _ => return Err(BAD_FORMAT.into()),
    }
    Ok(())
}
