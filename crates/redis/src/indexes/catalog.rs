//! The definitions of all indexes (R174). They are stored in system keys that share one slot:
//!
//! | key | value |
//! |---|---|
//! | `i` | the version: a random number, and the databases with indexes as a mask, both in hex |
//! | `{i}N` | the definitions of stored database `N`, as an array of RESP: `{ [ id, name, argument … ] } …` |
//!
//! The arguments consist of the [aliases], and the arguments of `FT.CREATE` and of each `FT.ALTER`.
//! A change atomically writes the version and one database's definitions.

use std::sync::{Arc, Mutex, PoisonError};

use record_names::{SYSTEM_DATABASE, databases_in};
use resp::{Protocol, Reply, Writer, read_reply};
use search::Schema;

use super::aliases::{self, Aliases};
use crate::base::failure::Outcome;
use crate::base::memory_limits::MemoryTurn;
use crate::call::CallContext;
use crate::host::Servers;
use crate::run_state::request::Request;
use crate::system_keys::peeked_value;

pub(super) const VERSION_KEY: &[u8] = b"i";

const UNREADABLE: &str = "ERR the stored definitions of indexes cannot be read";

/// The placeholder schema of a definition that cannot be parsed.
const UNUSED_SCHEMA: [&[u8]; 3] = [b"SCHEMA", b"unused", b"TAG"];

/// An index's definition, as `FT.CREATE` and later commands have set it.
#[derive(Clone, Debug)]
pub struct Definition {
    /// A random id. An index that is dropped and created again gets a new one.
    pub id: u64,
    /// The stored number of the index's database.
    pub database: u8,
    /// The index's name in that database.
    pub name: Vec<u8>,
    /// The index's alternative names.
    pub aliases: Aliases,
    /// The arguments after the name.
    pub args: Vec<Vec<u8>>,
    /// The parsed arguments, or a placeholder if `flaw` is set.
    pub schema: Arc<Schema>,
    /// Why this version cannot parse the stored arguments. Such an index is listed, saved and
    /// dropped like any other, but is never built.
    pub flaw: Option<search::Error>,
}

impl Definition {
    /// Returns whether `name` is the index's name or one of its aliases.
    pub(crate) fn is_called(&self, name: &[u8]) -> bool {
        self.name == name || self.aliases.contains(name)
    }

    /// Checks that the index can be built and searched.
    ///
    /// # Errors
    /// The stored arguments cannot be parsed.
    pub fn check(&self) -> Outcome<()> {
        let Some(flaw) = &self.flaw else { return Ok(()) };
        let name = self.name.escape_ascii();
        let advice = "drop it with FT.DROPINDEX, and create it again";
        Err(format!("ERR the definition of the index {name} is not valid: {flaw}; {advice}").into())
    }
}

/// All definitions.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The value of the version key; `None` if no index was ever created.
    pub(super) version: Option<Vec<u8>>,
    /// The definitions of all databases.
    pub definitions: Vec<Arc<Definition>>,
}

/// This server's cached catalog.
#[derive(Debug, Default)]
pub struct KnownIndexes {
    catalog: Mutex<Arc<Catalog>>,
    read_turn: MemoryTurn,
}

/// Returns the system key that holds a stored database's definitions.
#[must_use]
pub fn definitions_key(database: u8) -> Vec<u8> {
    format!("{{i}}{database}").into_bytes()
}

/// Returns a new catalog version. `databases` is the mask of the databases with indexes.
pub(super) fn new_version(databases: u64) -> Vec<u8> {
    format!("{:032x} {databases:x}", fastrand::u128(..)).into_bytes()
}

/// Returns the mask of the databases with indexes, as a catalog version records it.
pub(super) fn databases_of(version: Option<&[u8]>) -> Outcome<u64> {
    let Some(version) = version else { return Ok(0) };
    let mask = str::from_utf8(version).ok().and_then(|text| text.split(' ').nth(1));
    Ok(mask.and_then(|mask| u64::from_str_radix(mask, 16).ok()).ok_or(UNREADABLE)?)
}

/// Returns the stored form of one database's definitions, which is empty if there are none.
pub(super) fn to_stored(definitions: &[Arc<Definition>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    if definitions.is_empty() {
        return bytes;
    }
    let mut out = Writer::new(&mut bytes, Protocol::Resp2);
    out.array(definitions.len());
    for definition in definitions {
        let words = aliases::join(&definition.aliases, &definition.args);
        out.array(2 + words.len());
        out.bulk(definition.id.to_string());
        out.bulk(&definition.name);
        words.iter().for_each(|word| out.bulk(word));
    }
    bytes
}

/// Returns the items of an array, if all are bulk strings.
pub(super) fn strings_in<'r>(reply: &Reply<'r>) -> Option<Vec<&'r [u8]>> {
    let Reply::Array(items) = reply else { return None };
    items.iter().map(|item| if let Reply::Bulk(it) = item { Some(*it) } else { None }).collect()
}

pub(super) fn from_stored(database: u8, bytes: &[u8]) -> Option<Vec<Definition>> {
    let (Reply::Array(items), _) = read_reply(bytes).ok()?? else { return None };
    let definition_in = |item| {
        let strings = strings_in(item)?;
        let [id, name, words @ ..] = &strings[..] else { return None };
        let (aliases, args) = aliases::split(words);
        let (schema, flaw) = match Schema::parse(args) {
            Ok(schema) => (schema, None),
            Err(flaw) => (Schema::parse(&UNUSED_SCHEMA).ok()?, Some(flaw)),
        };
        Some(Definition {
            id: str::from_utf8(id).ok()?.parse().ok()?,
            database,
            name: name.to_vec(),
            aliases,
            args: args.iter().map(|arg| arg.to_vec()).collect(),
            schema: Arc::new(schema),
            flaw,
        })
    };
    items.iter().map(definition_in).collect()
}

impl Catalog {
    /// Returns the definitions of a stored database, in the order of their creation.
    pub(crate) fn of_database(&self, database: u8) -> impl Iterator<Item = &Arc<Definition>> {
        self.definitions.iter().filter(move |definition| definition.database == database)
    }

    /// Returns the index with this name or alias.
    pub(crate) fn find(&self, database: u8, name: &[u8]) -> Option<Arc<Definition>> {
        self.of_database(database).find(|definition| definition.is_called(name)).cloned()
    }
}

impl KnownIndexes {
    /// Returns the cached catalog. A later call never returns an older one.
    #[must_use]
    pub fn get(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the cluster's current catalog. Reads only the version if the cached catalog is still
    /// valid.
    ///
    /// # Errors
    /// The system keys cannot be read.
    pub fn read(&self, servers: &dyn Servers, cx: CallContext) -> Outcome<Arc<Catalog>> {
        let read = |key: &[u8]| {
            peeked_value(&servers.read(vec![Request::peek(SYSTEM_DATABASE, key, cx)]).concat())
        };
        let known_as = |version: &_| Some(self.get()).filter(|known| known.version == *version);
        if let Some(known) = known_as(&read(VERSION_KEY)?) {
            return Ok(known);
        }
        // Read the version again while holding the lock, so that no older catalog replaces a newer
        // one.
        let _turn = self.read_turn.take();
        let version = read(VERSION_KEY)?;
        if let Some(known) = known_as(&version) {
            return Ok(known);
        }
        // The definitions may change after the version was read. That does no harm: the next read
        // sees a new version, and reloads them.
        let mut definitions = Vec::new();
        for database in databases_in(databases_of(version.as_deref())?) {
            if let Some(stored) = read(&definitions_key(database))? {
                let own = from_stored(database, &stored).ok_or(UNREADABLE)?;
                definitions.extend(own.into_iter().map(Arc::new));
            }
        }
        let catalog = Arc::new(Catalog { version, definitions });
        *self.catalog.lock().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&catalog);
        Ok(catalog)
    }
}
