//! What an export would leave out. It may do so only if the user has asked for that (R153).

use std::io;

use applications::Stage;
use clap::ValueEnum;
use client::Client;
use names::DATABASE_COUNT;
use redis::indexes::SavedIndex;

use crate::connections::redis_connection::{RedisConnection, prefix_pattern, unless_refused};
use crate::connections::redis_indexes::IndexName;
use crate::connections::scope::{self, Scope};

/// A part of the data that an export can be told to leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Omittable {
    /// The applications, each of which needs an export of its own.
    Applications,
    /// The libraries of functions.
    Functions,
    /// The definitions of search indexes.
    Indexes,
    /// All keys but the strings of database 0.
    OtherKeys,
    /// The times at which keys expire.
    Expiry,
    /// All that the user may not read.
    Hidden,
    /// The snapshot. Keys are then read one by one, through one server.
    Snapshot,
}

impl Omittable {
    /// Returns what saves this part.
    fn remedy(self) -> &'static str {
        match self {
            Self::Applications => "--app NAME exports an application, and `backup --to` saves all",
            Self::Functions => "a file named .rdb holds functions, except for Redis 6",
            Self::Indexes => "a file named .jsonl holds indexes",
            Self::OtherKeys => "a file named .jsonl or .rdb holds all keys",
            Self::Expiry => "a file named .csv, .tsv, .jsonl or .rdb holds expiry times",
            Self::Hidden => "a user with `admin` and `read`, and without db=, exports everything",
            Self::Snapshot => "a user who may make backups exports a snapshot",
        }
    }
}

/// Data that is there, and that an export does not hold.
#[derive(Clone, Debug)]
pub struct Omission {
    /// The kind of data, as the user names it to leave it out.
    pub part: Omittable,
    /// What it is, such as `the function library jobs`.
    pub what: String,
}

/// Returns how to get what is omitted, and how to do without it. `asked` is left out already.
pub fn advice(omissions: &[Omission], asked: &[Omittable]) -> String {
    let mut parts: Vec<Omittable> = omissions.iter().map(|omission| omission.part).collect();
    parts.sort();
    parts.dedup();
    let remedies: Vec<&str> = parts.iter().map(|part| part.remedy()).collect();
    let values = asked.iter().chain(&parts).filter_map(Omittable::to_possible_value);
    let words: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
    format!("{}. To export only the rest, add --without {}", remedies.join("; "), words.join(","))
}

/// Returns the omission of something that the user may not read, so that it may or may not exist.
pub fn hidden(what: &str) -> Omission {
    Omission { part: Omittable::Hidden, what: format!("{what}, which this user may not read") }
}

/// Returns the libraries of functions of a scope.
pub fn functions(client: &mut Client, scope: &Scope) -> io::Result<Vec<Omission>> {
    Ok(match unless_refused(scope.beside(client)?.libraries())? {
        Some(sources) => sources.iter().map(|source| of_library(source)).collect(),
        None => vec![hidden("any libraries of functions")],
    })
}

/// Returns the omission of the library that has this source.
pub fn of_library(source: &[u8]) -> Omission {
    let what = format!("the function library {}", rdb::library_name(source));
    Omission { part: Omittable::Functions, what }
}

/// Returns the search indexes of those databases of a scope that the user may select.
pub fn indexes_in(client: &mut Client, scope: &Scope) -> io::Result<Vec<SavedIndex>> {
    let mut connection = scope.beside(client)?;
    let mut indexes = Vec::new();
    for database in 0..scope.database_count() {
        indexes.extend(connection.visible_indexes_of(database)?);
    }
    Ok(indexes)
}

/// Returns the omission of an index.
pub fn of_index(index: &SavedIndex) -> Omission {
    Omission { part: Omittable::Indexes, what: IndexName::of(index).to_string() }
}

/// Returns the applications with data that an export of the plain databases lacks. A prefix asks
/// only for the keys of those that the user can list.
pub fn applications(client: &mut Client, prefix: &[u8]) -> io::Result<Vec<Omission>> {
    let listed = unless_refused(scope::applications(&mut RedisConnection::beside(client)?))?;
    if listed.is_none() && prefix.is_empty() {
        return Ok(vec![hidden("any applications")]);
    }
    let mut omissions = Vec::new();
    for application in listed.into_iter().flatten().filter(|it| it.stage == Stage::Ready) {
        let what = format!("the application {}", application.name);
        if has_own_data(client, &application.into(), prefix)? {
            omissions.push(Omission { part: Omittable::Applications, what });
        }
    }
    Ok(omissions)
}

/// Returns whether an application has functions, or keys or indexes outside the plain databases that it has adopted.
fn has_own_data(client: &mut Client, scope: &Scope, prefix: &[u8]) -> io::Result<bool> {
    let Some(mut connection) = unless_refused(scope.beside(client))? else { return Ok(false) };
    let is_own = |database: &u8| scope.stored(*database) >= Some(DATABASE_COUNT);
    for database in (0..scope.database_count()).filter(is_own) {
        connection.select(database.into())?;
        if has_key(&mut connection, prefix)? {
            return Ok(true);
        }
    }
    if !prefix.is_empty() {
        return Ok(false);
    }
    let has_index = indexes_in(client, scope)?.iter().any(|index| is_own(&index.database));
    Ok(has_index || !functions(client, scope)?.is_empty())
}

/// Returns whether the selected database has a key that begins with `prefix`.
fn has_key(connection: &mut RedisConnection, prefix: &[u8]) -> io::Result<bool> {
    let has_any = connection.key_count()? > 0;
    if !has_any || prefix.is_empty() {
        return Ok(has_any);
    }
    let mut next = Some(b"0".to_vec());
    while let Some(cursor) = next {
        let keys;
        (next, keys) = connection.scan(&cursor, &prefix_pattern(prefix))?;
        if !keys.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
