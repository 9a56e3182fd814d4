//! Checks an import by `SCAN`: whether the Redis changed meanwhile, and whether Ringcask has keys
//! that the Redis lacks.

use std::io;

use client::Client;

use terminal::exit_status::{Status, complain};
use terminal::show;
use transfer::connections::redis_address::Redis;
use transfer::connections::redis_info::Info;
use transfer::keys::piece::shown_key;

use transfer::compare::sides::Sides;

/// Runs an import from `redis`, and adds what it cannot see by itself.
pub(crate) fn around(
    client: &mut Client,
    redis: &Redis,
    import: impl FnOnce(&mut Client) -> io::Result<Status>,
) -> io::Result<Status> {
    // The import explains why a Redis cannot be reached.
    let Ok(before) = redis.connect().map(|mut it| it.info()) else { return import(client) };
    let counts = redis.scope().beside(client).and_then(|mut target| target.key_counts());
    let was_empty = counts.is_ok_and(|counts| counts.iter().all(|(_, count)| *count == 0));
    let mut status = import(client)?;
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    if interrupt.is_raised() {
        return Ok(status);
    }
    let after = redis.connect().and_then(|mut connection| connection.info());
    let was_linked = before.as_ref().is_ok_and(|info| info.missed_writes().is_none());
    if was_linked && let Some(missed) = after.as_ref().ok().and_then(Info::missed_writes) {
        complain(&format!("not imported: {missed}"));
        status = status.max(Status::Refused);
    }
    match before.ok().zip(after.ok()).and_then(|(before, after)| after.has_changed_since(&before)) {
        Some(false) => {}
        Some(true) => {
            complain(
                &"the Redis changed during the import, so keys may be missing or out of date. `kvclient compare` names them; --follow copies a Redis that is in use",
            );
            status = status.max(Status::Refused);
        }
        None => complain(
            &"note: the Redis's INFO does not tell whether it changed during the import; check with `kvclient compare`",
        ),
    }
    if !was_empty && let Err(error) = note_extra_keys(client, redis) {
        complain(&format!("note: Ringcask may have keys that the Redis lacks: {error}"));
    }
    Ok(status)
}

fn note_extra_keys(client: &mut Client, redis: &Redis) -> io::Result<()> {
    let mut sides = Sides::open(client, redis)?;
    let mut count = 0_u64;
    let mut first = None;
    for (source, target) in redis.databases.pairs() {
        sides.choose(source, target);
        if !sides.has_source_database() {
            continue;
        }
        sides.visit_extra_keys(|key| {
            count += 1;
            first.get_or_insert_with(|| shown_key(target, key));
            Ok(())
        })?;
    }
    if let Some(first) = first {
        let keys = show::count(count, "key");
        complain(&format!(
            "note: Ringcask has {keys} that the Redis lacks (the first is {first}). An import deletes nothing; `kvclient compare` names them all"
        ));
    }
    Ok(())
}
