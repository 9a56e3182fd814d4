//! The catalog of all function libraries in a cluster. It is stored as a RESP array:
//!
//! ```text
//! version { [ name, source, { [ function, description or null, [ flag … ] ] } … ] } …
//! ```
//!
//! The stored form lists the functions, so that a server need not run a library to learn them.

use std::collections::BTreeMap;
use std::sync::Arc;

use resp::{Protocol, Reply, Writer, read_reply};

use super::library::Library;
use crate::base::failure::Outcome;
use crate::script::Function;

/// A catalog of function libraries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalog {
    /// The value of the version key; `None` if no library was ever loaded.
    pub(crate) version: Option<Vec<u8>>,
    libraries: BTreeMap<Vec<u8>, Arc<Library>>,
    /// Maps each function's lowercase name to its library and its index in that library.
    functions: BTreeMap<Vec<u8>, (Arc<Library>, usize)>,
}

fn text(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

impl Catalog {
    pub(crate) fn libraries(&self) -> impl Iterator<Item = &Library> {
        self.libraries.values().map(|library| &**library)
    }

    pub(crate) fn function_count(&self) -> usize {
        self.functions.len()
    }

    /// Returns a function with its library. As in Redis, the name is case-insensitive.
    pub(crate) fn find(&self, name: &[u8]) -> Option<(&Library, &Function)> {
        let (library, index) = self.functions.get(&name.to_ascii_lowercase())?;
        Some((library, library.functions.get(*index)?))
    }

    /// Adds a library. Fails if its name, or the name of one of its functions, is already taken.
    pub(crate) fn add(&mut self, library: &Arc<Library>) -> Outcome<()> {
        if self.libraries.contains_key(&library.name) {
            return Err(format!("ERR Library '{}' already exists", text(&library.name)).into());
        }
        if let Some(known) = library.functions.iter().find(|it| self.find(&it.name).is_some()) {
            return Err(format!("ERR Function {} already exists", text(&known.name)).into());
        }
        for (index, function) in library.functions.iter().enumerate() {
            self.functions.insert(function.name.to_ascii_lowercase(), (Arc::clone(library), index));
        }
        self.libraries.insert(library.name.clone(), Arc::clone(library));
        Ok(())
    }

    /// Removes a library, and returns whether it existed.
    pub(crate) fn remove(&mut self, name: &[u8]) -> bool {
        let Some(library) = self.libraries.remove(name) else { return false };
        for function in &library.functions {
            self.functions.remove(&function.name.to_ascii_lowercase());
        }
        true
    }

    pub(crate) fn clear(&mut self) {
        self.libraries.clear();
        self.functions.clear();
    }

    /// Returns whether both catalogs have the same sources.
    pub(super) fn has_sources_of(&self, other: &Self) -> bool {
        self.libraries().map(|it| &it.script.sha).eq(other.libraries().map(|it| &it.script.sha))
    }

    pub(super) fn to_stored(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut out = Writer::new(&mut bytes, Protocol::Resp2);
        out.array(1 + self.libraries.len());
        out.bulk(self.version.as_deref().unwrap_or_default());
        for library in self.libraries() {
            out.array(2 + library.functions.len());
            out.bulk(&library.name);
            out.bulk(&library.script.source);
            for Function { name, description, flags } in &library.functions {
                out.array(3);
                out.bulk(name);
                match description {
                    Some(description) => out.bulk(description),
                    None => out.null(),
                }
                out.array(flags.len());
                flags.iter().for_each(|flag| out.bulk(flag));
            }
        }
        bytes
    }

    pub(super) fn from_stored(bytes: &[u8]) -> Option<Self> {
        let (Reply::Array(items), _) = read_reply(bytes).ok()?? else { return None };
        let [Reply::Bulk(version), libraries @ ..] = &items[..] else { return None };
        let mut catalog = Self { version: Some(version.to_vec()), ..Self::default() };
        for library in libraries {
            let Reply::Array(items) = library else { return None };
            let [Reply::Bulk(name), Reply::Bulk(source), functions @ ..] = &items[..] else {
                return None;
            };
            let functions = functions.iter().map(stored_function).collect::<Option<_>>()?;
            catalog.add(&Arc::new(Library::new(name, source, functions))).ok()?;
        }
        Some(catalog)
    }
}

fn stored_function(function: &Reply<'_>) -> Option<Function> {
    let bulk =
        |reply: &Reply<'_>| if let Reply::Bulk(it) = reply { Some(it.to_vec()) } else { None };
    let Reply::Array(items) = function else { return None };
    let [name, description, Reply::Array(flags)] = &items[..] else { return None };
    let flags =
        flags.iter().map(|flag| String::from_utf8(bulk(flag)?).ok()).collect::<Option<_>>()?;
    Some(Function { name: bulk(name)?, description: bulk(description), flags })
}

/// Returns the sources of all libraries, if this record is the system key that stores them.
#[must_use]
pub fn sources_in(name: &[u8], value: &[u8]) -> Option<Vec<Vec<u8>>> {
    if record_names::key_in(name)?
        != (record_names::SYSTEM_DATABASE, crate::system_keys::LIBRARIES_KEY)
    {
        return None;
    }
    sources_of(value)
}

/// Returns the sources in the stored value of any catalog; `None` if the value is damaged.
#[must_use]
pub fn sources_of(value: &[u8]) -> Option<Vec<Vec<u8>>> {
    Some(Catalog::from_stored(value)?.libraries().map(|it| it.script.source.clone()).collect())
}
