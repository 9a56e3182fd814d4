//! Creates and drops the indexes of a backup or of another application in Ringcask (R174).

use std::time::{Duration, Instant};
use std::{io, thread};

use redis::indexes::SavedIndex;
use resp::Reply;
use terminal::exit_status::complain;

use super::pieces::Existing;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::redis_indexes::{IndexName, UNLOADED, is_unloaded};

/// The pause between two looks at an index that is being built.
const BUILD_PAUSE: Duration = Duration::from_millis(50);

/// The longest wait for that: tens of millions of documents. The servers then go on by themselves.
const BUILD_MAX: Duration = Duration::from_secs(600);

/// A server compares its indexes with their memory every 10 ms. This leaves time for a busy one.
pub(super) const MEMORY_CHECK_WAIT: Duration = Duration::from_millis(100);

/// Creates an index, and waits until it is built, so that a swap finds it ready. It may be repeated.
pub(crate) fn create(
    connection: &mut RedisConnection,
    index: &SavedIndex,
    existing: Existing,
) -> io::Result<()> {
    let present = connection.indexes_of(index.database)?;
    let namesake = present.iter().find(|other| other.name == index.name);
    let is_replaced = existing == Existing::Replace && namesake.is_some_and(|it| it != index);
    if is_replaced {
        connection.call(&[b"FT.DROPINDEX", &index.name], |_| Some(()))?;
    }
    if namesake.is_some_and(|it| it != index) {
        let how = if is_replaced { "is replaced" } else { "stays" };
        complain(&format!("note: {} had another definition, which {how}", IndexName::of(index)));
    }
    if is_replaced || namesake.is_none() {
        let mut words = vec![b"FT.CREATE", &*index.name];
        words.extend(index.args.iter().map(Vec::as_slice));
        connection.call(&words, |_| Some(()))?;
    }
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
