//! Changes the target's function libraries, but only those that the migration owns (R86).
//!
//! The checkpoint records each library before the migration loads it. Only recorded libraries are
//! replaced or deleted, because all programs that use the shared databases share one set of
//! functions. Every step is idempotent.

use std::collections::BTreeSet;

use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::RedisConnection;
use crate::inventory::gaps::library_clash;
use crate::migrations::stop::Stop;
use crate::writer::target::Target;

/// Returns the names of the libraries that the migration owns.
pub(super) fn own(target: &Target) -> BTreeSet<String> {
    target.checkpoint.as_ref().map(|stored| stored.libraries.clone()).unwrap_or_default()
}

/// Claims libraries for the migration, and loads them into the target.
pub(super) fn load(redis: &Redis, target: &mut Target, sources: &[&[u8]]) -> Result<(), Stop> {
    claim(redis, target, sources)?;
    sources.iter().try_for_each(|source| execute(target, &[b"LOAD", b"REPLACE", source]))
}

/// Replaces all of the migration's libraries with these. Deletes first, because a new library may
/// define the same functions as a dropped one.
pub(super) fn replace_all(
    redis: &Redis,
    target: &mut Target,
    sources: &[&[u8]],
) -> Result<(), Stop> {
    let names = sources.iter().copied().map(rdb::library_name).collect();
    delete(target, &(&own(target) - &names))?;
    load(redis, target, sources)
}

/// Deletes those of the named libraries that the migration owns.
pub(super) fn delete(target: &mut Target, names: &BTreeSet<String>) -> Result<(), Stop> {
    for name in names & &own(target) {
        execute(target, &[b"DELETE", name.as_bytes()])?;
        target.update(|checkpoint| checkpoint.libraries.retain(|own| *own != name))?;
    }
    Ok(())
}

/// Applies a `FUNCTION` command that the source has replicated. `words` holds its arguments.
pub(super) fn apply(redis: &Redis, target: &mut Target, words: &[Vec<u8>]) -> Result<(), Stop> {
    let Some((verb, args)) = words.split_first() else { return Ok(()) };
    match (verb.to_ascii_uppercase().as_slice(), args) {
        (b"LOAD", [.., source]) => load(redis, target, &[source]),
        (b"DELETE", [name]) => delete(target, &[name.escape_ascii().to_string()].into()),
        (b"FLUSH", _) => delete(target, &own(target)),
        (b"RESTORE", [payload, policy @ ..]) => {
            let sources = rdb::read_libraries(payload, rdb::STRING_LEN_MAX)
                .map_err(|error| format!("cannot apply FUNCTION RESTORE: {error}"))?;
            if policy.iter().any(|word| word.eq_ignore_ascii_case(b"FLUSH")) {
                delete(target, &own(target))?;
            }
            claim(redis, target, &sources.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
            execute(target, &[b"RESTORE", payload, b"REPLACE"])
        }
        _ => Err(format!("cannot apply FUNCTION {}: it is not known", verb.escape_ascii()).into()),
    }
}

/// Records the libraries as the migration's own, or fails if one would replace another program's
/// library. If the target already holds a library with the same code, the migration does not become
/// its owner.
fn claim(redis: &Redis, target: &mut Target, sources: &[&[u8]]) -> Result<(), Stop> {
    if sources.is_empty() {
        return Ok(());
    }
    let present = target.retry(RedisConnection::libraries_by_name)?;
    let mut names = own(target);
    for source in sources {
        let name = rdb::library_name(source);
        let is_free = names.contains(&name) || redis.databases.fills_application();
        if is_free || !present.contains_key(&name) {
            names.insert(name);
        } else if let Some(why) = library_clash(&present, source) {
            return Err(format!(
                "cannot store the function library {name}: {why}, or add --without functions"
            )
            .into());
        }
    }
    target.update(|checkpoint| checkpoint.libraries.clone_from(&names))
}

/// Executes a `FUNCTION` command after all earlier changes.
fn execute(target: &mut Target, args: &[&[u8]]) -> Result<(), Stop> {
    target.flush()?;
    let words = [&[&b"FUNCTION"[..]], args].concat();
    target.retry(|connection| match connection.call(&words, |_| Some(())) {
        Err(error) if error.to_string() == "ERR Library not found" => Ok(()),
        done => done,
    })
}
