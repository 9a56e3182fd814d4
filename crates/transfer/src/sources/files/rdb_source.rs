//! Reads the keys of a Redis dump (RDB) from any reader, as entries and pieces.
//!
//! Keys and fields keep their absolute expiry times, even those in the past. No byte after the
//! checksum is read. The checksum comes last, so only [`Found::End`] confirms that the dump was
//! intact.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use protocol::Limits;
use rdb::{Element, FileReader, Item, Key, Kind};

use terminal::show;

use super::foreign::OF_REDIS_LOG;
use crate::connections::redis_databases::DatabaseMap;
use crate::inventory::dump::DumpInventory;
use crate::keys::entry::{End, Entry, Found, Place};
use crate::keys::held_key::HeldKey;
use crate::keys::piece::{Part, Row, Tally};
use crate::sources::source::Source;

/// Advice for JSON documents in an unknown encoding. Both suggested methods fall back to `JSON.GET`
/// if a document's payload cannot be read.
const UNKNOWN_ENCODING: &str = "this version cannot read their encoding. `kvclient import redis://HOST:PORT` reads them from a running Redis, also with --follow --by-events";

/// A dump that is being read.
pub(crate) struct RdbSource<R> {
    file: FileReader<R>,
    limits: Limits,
    /// The key whose pieces are being returned.
    held: Option<HeldKey>,
    place: Place,
    /// The databases that are wanted.
    databases: DatabaseMap,
    foreign_keys: Tally,
    /// The documents whose encoding is unknown.
    unreadable_documents: Tally,
    /// The number of keys in each database that Ringcask lacks.
    high_databases: BTreeMap<u64, u64>,
    /// The number of keys in each database that is not wanted.
    unchosen_databases: BTreeMap<u32, u64>,
    libraries: Vec<Vec<u8>>,
    inventory: Option<DumpInventory>,
    left_out: BTreeSet<String>,
    notes: BTreeSet<String>,
}

impl<R: Read> RdbSource<R> {
    /// Reads the dump's header from a buffered reader. A key that exceeds `limits` will be returned
    /// as [`Found::Bad`].
    pub(crate) fn open(reader: R, limits: Limits, databases: DatabaseMap) -> io::Result<Self> {
        Ok(Self {
            file: FileReader::open(reader)?,
            limits,
            held: None,
            place: Place::Key(0, Vec::new()),
            databases,
            foreign_keys: Tally::default(),
            unreadable_documents: Tally::default(),
            high_databases: BTreeMap::new(),
            unchosen_databases: BTreeMap::new(),
            libraries: Vec::new(),
            inventory: None,
            left_out: BTreeSet::new(),
            notes: BTreeSet::new(),
        })
    }

    /// Attaches the inventory that an earlier pass over the whole dump has taken.
    pub(crate) fn with_inventory(self, inventory: DumpInventory) -> Self {
        Self { inventory: Some(inventory), ..self }
    }

    /// Returns a key's target database. If there is none, counts the key as omitted.
    fn database_of(&mut self, key: &Key) -> Option<u8> {
        let source = key.database.try_into().unwrap_or(u32::MAX);
        let target = self.databases.target_of(source);
        match target {
            Ok(Some(_)) => {}
            Ok(None) => *self.unchosen_databases.entry(source).or_default() += 1,
            Err(_) => *self.high_databases.entry(key.database).or_default() += 1,
        }
        target.unwrap_or(None)
    }

    /// Reads a key's value. Returns an entry or a refusal directly, and buffers any other key in
    /// `held`.
    fn read_key(&mut self, key: Key, kind: Kind) -> io::Result<Option<Found>> {
        let Some(database) = self.database_of(&key) else { return Ok(None) };
        self.place = Place::Key(database, key.name.clone());
        let end = key.expires_at_ms.map(End);
        if (kind, database) == (Kind::String, 0)
            && let Some(Element::Bytes(value)) = self.file.next_element()?
        {
            return Ok(Some(Found::Entry(Entry { key: key.name, value, end, version: None })));
        }
        let mut held = HeldKey::new(database, key.name, end, self.limits);
        while let Some(element) = self.file.next_element()? {
            match row_of(kind, element) {
                Some((part, row)) => held.add_row(part, row)?,
                None => self.note("streams lose the ids by which XADD IDMP recognises repetitions"),
            }
        }
        match held.checked() {
            Ok(held) => self.held = Some(held),
            Err(why) => return Ok(Some(Found::Bad(why))),
        }
        Ok(None)
    }

    fn read_item(&mut self, item: Item) -> io::Result<Option<Found>> {
        match item {
            Item::Key(key, kind) => return self.read_key(key, kind),
            Item::ForeignKey(key, type_name) => {
                let Some(database) = self.database_of(&key) else { return Ok(None) };
                if type_name == Part::Document.type_name() {
                    self.unreadable_documents.add(&type_name, database, &key.name);
                } else {
                    self.foreign_keys.add(&type_name, database, &key.name);
                }
            }
            Item::Functions(source) => self.libraries.push(source),
            Item::KeyMetadata => {
                self.left_out.insert("the data that a module has attached to keys".to_owned());
            }
            // Add only a note, and do not count the state as left out: the modules that come with
            // Redis 8 save a state even if nobody uses them.
            Item::ModuleState(name) => {
                self.note(&format!("the state of the module {name} was skipped"))
            }
            Item::Property(name, value) if name == b"aof-base" && value == b"1" => {
                self.left_out.insert(format!(
                    "the later writes, because this is only the base of a Redis log (AOF); {OF_REDIS_LOG}"
                ));
            }
            // The inventory has already reported the indexes.
            Item::Indexes(_) | Item::Property(..) => {}
        }
        Ok(None)
    }

    fn note(&mut self, text: &str) {
        self.notes.insert(text.to_owned());
    }
}

impl<R: Read> Source for RdbSource<R> {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            if let Some(held) = &mut self.held
                && let Some(piece) = held.pop()?
            {
                return Ok(Found::Piece(piece));
            }
            let Some(item) = self.file.next_item()? else { break };
            if let Some(found) = self.read_item(item)? {
                return Ok(found);
            }
        }
        if self.file.is_unchecked() {
            self.note("the dump has no checksum, so damage inside a value cannot be found");
        }
        Ok(Found::End)
    }

    fn place(&self) -> Place {
        self.place.clone()
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.libraries.clone()
    }

    fn inventory(&self) -> Option<&DumpInventory> {
        self.inventory.as_ref()
    }

    fn position(&self) -> u64 {
        self.file.offset()
    }

    fn notes(&self) -> Vec<String> {
        let unchosen = self.databases.unchosen(self.unchosen_databases.clone().into_iter());
        let unchosen = unchosen.iter().map(|keys| format!("not imported: {keys}"));
        self.notes.iter().cloned().chain(unchosen).collect()
    }

    fn left_out(&self) -> Vec<String> {
        let mut lines = self.foreign_keys.lines("Ringcask has no such type");
        lines.extend(self.unreadable_documents.lines(UNKNOWN_ENCODING));
        lines.extend(self.high_databases.iter().map(|(number, count)| {
            let keys = show::count(*count, "key");
            if self.databases.scope.name().is_some() {
                let why = self.databases.scope.missing_database_message((*number).try_into().unwrap_or(u32::MAX));
                return format!("{keys} in database {number}: {why}");
            }
            format!("{keys} in database {number}; Ringcask has databases 0 to 15, and --map-db chooses one of them")
        }));
        lines.extend(self.left_out.iter().cloned());
        lines
    }
}

/// Converts an element into a row. Returns `None` if no `Part` can hold the element.
pub(crate) fn row_of(kind: Kind, element: Element) -> Option<(Part, Row)> {
    let optional = |number: Option<u64>| number.map(text).unwrap_or_default();
    Some(match element {
        Element::Bytes(bytes) if kind == Kind::List => (Part::List, vec![bytes]),
        Element::Bytes(bytes) if kind == Kind::Set => (Part::Set, vec![bytes]),
        Element::Bytes(bytes) if kind == Kind::Document => (Part::Document, vec![bytes]),
        Element::Bytes(bytes) => (Part::String, vec![bytes]),
        // `Debug` writes the shortest digits that parse to the same `f64`, with an exponent where
        // that is shorter.
        Element::Scored { member, score } => {
            (Part::SortedSet, vec![member, format!("{score:?}").into()])
        }
        Element::Field { name, value, expires_at_ms: None } => (Part::Hash, vec![name, value]),
        Element::Field { name, value, expires_at_ms: Some(ms) } => {
            (Part::Hash, vec![name, value, text(ms)])
        }
        Element::Entry { id, mut words } => {
            words.insert(0, text(id));
            (Part::Stream, words)
        }
        Element::Counters(rdb::Counters { last_id, deleted_id, added_count }) => {
            (Part::LastId, vec![text(last_id), optional(added_count), text(deleted_id)])
        }
        Element::Group(rdb::Group { name, last_id, read_count }) => {
            (Part::Groups, vec![name, text(last_id), optional(read_count)])
        }
        Element::Consumer { group, name, .. } => (Part::Consumers, vec![group, name]),
        Element::Pending(rdb::Pending { group, id, consumer, delivered_at_ms, delivery_count }) => {
            let row = vec![group, text(id), consumer, text(delivered_at_ms), text(delivery_count)];
            (Part::Pending, row)
        }
        Element::ProducerIds => return None,
    })
}

fn text(word: impl ToString) -> Vec<u8> {
    word.to_string().into()
}
