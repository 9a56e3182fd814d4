//! Stores function libraries in Ringcask. Search [indexes](SavedIndex) are passed in the same
//! lists, encoded as library sources, and are stored here too.

use std::{io, thread};

use redis::indexes::SavedIndex;
use terminal::exit_status::complain;

use super::indexes;
use super::link::{Link, final_refusal};
use super::pieces::Existing;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::scope::Scope;
use crate::inventory::gaps::{Kind, Without, index_clash, library_clash};

/// Describes a library source for a message, as in `the function library jobs` or
/// `the index books`.
pub fn describe(source: &[u8]) -> String {
    match SavedIndex::in_source(source) {
        Some(index) => format!("the index {}", index.name.escape_ascii()),
        None => format!("the function library {}", rdb::library_name(source)),
    }
}

/// Returns how many of these sources are libraries, and how many are indexes.
pub fn counts<'s>(sources: impl IntoIterator<Item = &'s Vec<u8>>) -> (usize, usize) {
    let is_library = |source: &&Vec<u8>| SavedIndex::in_source(source).is_none();
    let (libraries, indexes): (Vec<_>, Vec<_>) = sources.into_iter().partition(is_library);
    (libraries.len(), indexes.len())
}

/// Which libraries and indexes are stored. By default all are stored, and existing ones are treated
/// like existing keys.
#[derive(Debug, Default)]
pub struct LibraryRule {
    /// The kinds that the user does not want.
    pub without: Without,
    /// Whether a library or an index of the target may belong to another program, and so must never
    /// be replaced (R86).
    pub protects_present: bool,
}

impl LibraryRule {
    /// Returns whether the user wants a library or an index.
    pub fn wants(&self, source: &[u8]) -> bool {
        let is_index = SavedIndex::in_source(source).is_some();
        self.without.wants(if is_index { Kind::Indexes } else { Kind::Functions })
    }

    /// Loads a library, or creates an index. This is idempotent.
    fn load(
        &self,
        connection: &mut RedisConnection,
        source: &[u8],
        existing: Existing,
    ) -> io::Result<()> {
        let is_protected = existing == Existing::Replace && self.protects_present;
        if let Some(index) = SavedIndex::in_source(source) {
            if is_protected {
                refuse(index_clash(&connection.indexes_of(index.database)?, &index))?;
            }
            return indexes::create(connection, &index, existing);
        }
        if existing == Existing::Replace && !is_protected {
            return connection.call(&[b"FUNCTION", b"LOAD", b"REPLACE", source], |_| Some(()));
        }
        match connection.call(&[b"FUNCTION", b"LOAD", source], |_| Some(())) {
            Err(error) if error.to_string().starts_with("ERR Library '") => {}
            loaded => return loaded,
        }
        let clash = library_clash(&connection.libraries_by_name()?, source);
        if is_protected {
            return refuse(clash);
        }
        if clash.is_some() {
            complain(&format!("note: {} had other code, which stays", describe(source)));
        }
        Ok(())
    }
}

fn refuse(clash: Option<String>) -> io::Result<()> {
    clash.map_or(Ok(()), |why| {
        Err(io::Error::other(format!("{why}. A restore replaces it with --replace")))
    })
}

/// Library sources, and the scope in which they are stored.
#[derive(Debug)]
pub struct Libraries {
    /// The shared databases, or the application, that receives the libraries.
    pub scope: Scope,
    /// The source code of each library.
    pub sources: Vec<Vec<u8>>,
}

impl Libraries {
    /// Loads the libraries, and retains only those that the cluster accepts. Returns a line for
    /// each failure.
    pub(crate) fn load(
        &mut self,
        link: &mut Link,
        rule: &LibraryRule,
        existing: Existing,
    ) -> Vec<String> {
        self.sources.retain(|source| rule.wants(source));
        self.retain(link, |connection, source| rule.load(connection, source, existing))
    }

    /// Retains the sources for which `work` succeeds. Returns a line for each failure.
    fn retain(
        &mut self,
        link: &mut Link,
        work: impl Fn(&mut RedisConnection, &[u8]) -> io::Result<()>,
    ) -> Vec<String> {
        link.enter(&self.scope);
        let owner = self.scope.name().map(|name| format!(" of {name}")).unwrap_or_default();
        let mut failures = Vec::new();
        self.sources.retain(|source| {
            let done = link.retry(|connection| final_refusal(work(connection, source)));
            let Err(error) = done.flatten() else { return true };
            failures.push(format!("{}{owner}: {error}", describe(source)));
            false
        });
        failures
    }
}

/// Loads the libraries of applications, and then the source's `own` libraries according to `rule`.
/// Returns those that the cluster has accepted, and a line for each failure.
pub(super) fn load_all(
    mut all: Vec<Libraries>,
    mut own: Libraries,
    rule: &LibraryRule,
    link: &mut Link,
    existing: Existing,
) -> (Vec<Libraries>, Vec<String>) {
    let mut failures = Vec::new();
    for of_application in &mut all {
        failures.extend(of_application.load(link, &LibraryRule::default(), existing));
    }
    failures.extend(own.load(link, rule, existing));
    all.push(own);
    (all, failures)
}

/// Removes from `all` the indexes that do not fit into memory, and returns a line for each. Call
/// this after all indexes are built, because a later index may push out an earlier one (R175).
pub(super) fn remove_unloaded(all: &mut [Libraries], link: &mut Link) -> Vec<String> {
    let (_, index_count) = counts(all.iter().flat_map(|it| &it.sources));
    if index_count == 0 {
        return Vec::new();
    }
    thread::sleep(indexes::MEMORY_CHECK_WAIT);
    let check = |connection: &mut RedisConnection, source: &[u8]| {
        SavedIndex::in_source(source).map_or(Ok(()), |it| indexes::check_fits(connection, &it))
    };
    all.iter_mut().flat_map(|libraries| libraries.retain(link, check)).collect()
}
