//! Takes the inventory of Ringcask itself before an export, to find the *gaps*: the things that the
//! exported file would lack (R153).

use std::io;

use applications::Stage;
use client::Client;
use record_names::DATABASE_COUNT;
use redis::indexes::SavedIndex;

use super::events;
use super::gaps::{Gap, Kind};
use crate::connections::readable::Readable;
use crate::connections::redis_connection::{RedisConnection, prefix_pattern, unless_refused};
use crate::connections::scope::{self, Scope};

/// What an export asks for, and what its format can hold.
#[derive(Debug)]
pub struct Selection<'a> {
    /// The shared databases, or an application.
    pub scope: &'a Scope,
    /// Only keys with this prefix are wanted.
    pub prefix: &'a [u8],
    /// The kinds that the user wants.
    pub wanted: Vec<Kind>,
    /// The kinds that the file's format can hold.
    pub held: &'a [Kind],
}

/// What an export is known to lack before any key is read.
#[derive(Debug, Default)]
pub struct Foreseen {
    /// What the store has, or may be hiding, and the file would lack.
    pub gaps: Vec<Gap>,
    /// A message for each kind of thing that the store failed to report. This is not an error,
    /// because a store that has lost slots must still export the keys that it has.
    pub unread: Vec<String>,
}

impl Selection<'_> {
    /// Asks the store which wanted things the file would lack.
    pub fn foresee(&self, client: &mut Client) -> Foreseen {
        let Self { scope, prefix, .. } = *self;
        let mut foreseen = Foreseen::default();
        let mut add = |what: &str, found: io::Result<Vec<Gap>>| match found {
            Ok(gaps) => foreseen.gaps.extend(gaps),
            Err(error) => foreseen.unread.push(format!("{what}, if there are any: {error}")),
        };
        let would_lack = |kind| self.wanted.contains(&kind) && !self.held.contains(&kind);
        add("hidden keys", Readable::of(client, scope, prefix).map(|it| self.hidden_keys(&it)));
        if would_lack(Kind::Applications) && scope.name().is_none() {
            add("applications", applications(client, prefix));
        }
        if would_lack(Kind::Functions) {
            add("libraries of functions", functions(client, scope));
        }
        if would_lack(Kind::Indexes) {
            let indexes = indexes_in(client, scope);
            add("indexes", indexes.map(|all| all.iter().map(Gap::index).collect()));
        }
        if would_lack(Kind::Events) {
            add("keyspace events", event_letters(client, scope));
        }
        foreseen.gaps.retain(|gap| self.wanted.contains(&gap.kind));
        foreseen
    }

    /// Returns gaps for the wanted keys that the user may not read.
    fn hidden_keys(&self, readable: &Readable) -> Vec<Gap> {
        let mut hidden = Vec::new();
        if !readable.has_all_keys {
            hidden.push(Gap::hidden("keys outside the user's prefixes"));
        }
        let wants_all = [Kind::OtherKeys, Kind::Indexes].iter().any(|it| self.wanted.contains(it));
        let denied = readable.denied_databases.iter().filter(|it| **it == 0 || wants_all);
        let numbers: Vec<String> = denied.map(ToString::to_string).collect();
        if !numbers.is_empty() {
            hidden.push(Gap::hidden(&format!("the data of database {}", numbers.join(", "))));
        }
        hidden
    }
}

/// Returns a gap for each function library of a scope.
fn functions(client: &mut Client, scope: &Scope) -> io::Result<Vec<Gap>> {
    Ok(match unless_refused(scope.beside(client)?.libraries())? {
        Some(sources) => sources.iter().map(|source| Gap::library(source)).collect(),
        None => vec![Gap::hidden("any libraries of functions")],
    })
}

/// Returns a gap for the scope's keyspace event setting, if the server reports that events are
/// enabled.
fn event_letters(client: &mut Client, scope: &Scope) -> io::Result<Vec<Gap>> {
    let letters = scope.beside(client)?.setting(events::SETTING)?.map(events::effective);
    let letters = letters.filter(|letters| !letters.is_empty());
    let gap =
        letters.map(|it| Gap { kind: Kind::Events, what: format!("{} {it}", events::SETTING) });
    Ok(gap.into_iter().collect())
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

/// Returns a gap for each application whose data an export of the shared databases would lack. With
/// a `prefix`, only matching keys count, and only in the applications that the user can list.
fn applications(client: &mut Client, prefix: &[u8]) -> io::Result<Vec<Gap>> {
    let listed = unless_refused(scope::applications(&mut RedisConnection::beside(client)?))?;
    if listed.is_none() && prefix.is_empty() {
        return Ok(vec![Gap::hidden("any applications")]);
    }
    let mut gaps = Vec::new();
    for application in listed.into_iter().flatten().filter(|it| it.stage == Stage::Ready) {
        let what = format!("the application {}", application.name);
        if has_own_data(client, &application.into(), prefix)? {
            gaps.push(Gap { kind: Kind::Applications, what });
        }
    }
    Ok(gaps)
}

/// Returns whether an application has functions, or has keys or indexes outside the shared
/// databases that it has adopted.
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
