//! Creates and drops the indexes of a backup or of another application in Ringcask (R174).

use std::time::{Duration, Instant};
use std::{io, thread};

use redis::indexes::SavedIndex;
use resp::Reply;
use terminal::exit_status::complain;

use super::pieces::Existing;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::redis_indexes::{IndexName, UNLOADED, is_unloaded};

/// The pause between two polls of an index that is being built.
const BUILD_PAUSE: Duration = Duration::from_millis(50);

/// The longest wait for an index to be built, enough for tens of millions of documents. After that,
/// the servers continue building by themselves.
const BUILD_MAX: Duration = Duration::from_secs(600);

/// How long to wait before checking for unloaded indexes. A server checks its indexes' memory every
/// 10 ms, and this allows for a busy server.
pub(super) const MEMORY_CHECK_WAIT: Duration = Duration::from_millis(100);

/// Creates an index with its aliases, and waits until it is built, so that it is ready for a swap.
/// This is idempotent.
pub(crate) fn create(
    connection: &mut RedisConnection,
    index: &SavedIndex,
    existing: Existing,
) -> io::Result<()> {
    let present = connection.indexes_of(index.database)?;
    let namesake = present.iter().find(|other| other.is_called(&index.name));
    if namesake.is_none_or(|it| it.name != index.name || it.args != index.args) {
        if let Some(other) = namesake {
            let how = if existing == Existing::Replace { "is replaced" } else { "stays" };
            let name = IndexName::of(index);
            complain(&format!("note: {name} had another definition, which {how}"));
            if existing != Existing::Replace {
                return await_built(connection, index);
            }
            let command = if other.name == index.name { "FT.DROPINDEX" } else { "FT.ALIASDEL" };
            connection.call(&[command.as_bytes(), &index.name], |_| Some(()))?;
        }
        let mut words = vec![b"FT.CREATE", &*index.name];
        words.extend(index.args.iter().map(Vec::as_slice));
        connection.call(&words, |_| Some(()))?;
    }
    // Wait first, so that an alias moves only to an index that can answer queries.
    await_built(connection, index)?;
    set_aliases(connection, index, existing)
}

/// Gives an index its aliases. With `Existing::Replace`, it takes those aliases from other indexes,
/// and removes any other aliases that the index has.
fn set_aliases(
    connection: &mut RedisConnection,
    index: &SavedIndex,
    existing: Existing,
) -> io::Result<()> {
    let present = connection.indexes_of(index.database)?;
    let owner_of = |name: &[u8]| present.iter().find(|other| other.is_called(name));
    for alias in &index.aliases {
        match owner_of(alias) {
            Some(owner) if owner.name == index.name => {}
            Some(owner) if existing != Existing::Replace => {
                let owner = IndexName::of(owner);
                complain(&format!("note: {} still stands for {owner}", alias.escape_ascii()));
            }
            owner => {
                if let Some(namesake) = owner.filter(|owner| owner.name == *alias) {
                    complain(&format!("note: an alias replaces {}", IndexName::of(namesake)));
                    connection.call(&[b"FT.DROPINDEX", alias], |_| Some(()))?;
                }
                connection.call(&[b"FT.ALIASUPDATE", alias, &index.name], |_| Some(()))?;
            }
        }
    }
    if existing == Existing::Replace
        && let Some(created) = owner_of(&index.name)
    {
        for alias in created.aliases.difference(&index.aliases) {
            let name = IndexName::of(index);
            complain(&format!("note: {name} loses its alias {}", alias.escape_ascii()));
            connection.call(&[b"FT.ALIASDEL", alias], |_| Some(()))?;
        }
    }
    Ok(())
}

fn await_built(connection: &mut RedisConnection, index: &SavedIndex) -> io::Result<()> {
    let begun_at = Instant::now();
    while connection.call(&[b"FT.INFO", &index.name], is_indexing)?
        && begun_at.elapsed() < BUILD_MAX
    {
        thread::sleep(BUILD_PAUSE);
    }
    Ok(())
}

/// Drops an index if it exists, and keeps its keys.
pub(crate) fn remove(connection: &mut RedisConnection, index: &IndexName) -> io::Result<()> {
    let present = connection.indexes_of(index.database)?;
    if present.iter().any(|other| other.name == index.name) {
        connection.call(&[b"FT.DROPINDEX", &index.name], |_| Some(()))?;
    }
    Ok(())
}

/// Checks that no server has unloaded an index for lack of memory (R175).
pub(super) fn check_fits(connection: &mut RedisConnection, index: &SavedIndex) -> io::Result<()> {
    if is_unloaded(connection, index)? { Err(io::Error::other(UNLOADED)) } else { Ok(()) }
}

fn is_indexing(info: &Reply<'_>) -> Option<bool> {
    let Reply::Array(items) = info else { return None };
    Some(items.as_chunks().0.contains(&[Reply::Bulk(b"indexing"), Reply::Integer(1)]))
}
