//! Checks an import by `SCAN`: whether the Redis changed meanwhile, and whether Ringcask has keys
//! that the Redis lacks.

use std::io;

use client::Client;

use crate::data::piece::shown_key;
use crate::data::redis_address::Redis;
use crate::data::redis_connection::{Info, RedisConnection};
use crate::exit_status::{Status, complain};
use crate::show;

use super::sides::Sides;

/// Runs an import from `redis`, and adds what it cannot see by itself.
pub(crate) fn around(
    client: &mut Client,
    redis: &Redis,
    import: impl FnOnce(&mut Client) -> io::Result<Status>,
) -> io::Result<Status> {
    // The import explains why a Redis cannot be reached.
    let Ok(before) = redis.connect().map(|mut it| it.info()) else { return import(client) };
    let counts = RedisConnection::beside(client).and_then(|mut target| target.key_counts());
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
    match before.ok().zip(after.ok()).and_then(|(before, after)| has_changed(&before, &after)) {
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

/// Returns whether a client has written between two replies to `INFO`, if they tell.
fn has_changed(before: &Info, after: &Info) -> Option<bool> {
    if after.field("ringcask_version").is_some() {
        return None;
    }
    let count_before = before.number("rdb_changes_since_last_save")?;
    let count_after = after.number("rdb_changes_since_last_save")?;
    let is_same = |name: &str| before.field(name) == after.field(name);
    if ["run_id", "rdb_last_save_time", "rdb_saves", "rdb_bgsave_in_progress"]
        .into_iter()
        .all(is_same)
    {
        return Some(count_after != count_before);
    }
    // A save subtracts the changes before its start. Those that are left came later.
    let is_save_over =
        is_same("rdb_bgsave_in_progress") && after.number("rdb_bgsave_in_progress") == Some(0);
    let has_saved = is_save_over && !is_same("rdb_last_save_time");
    (count_after > count_before || has_saved && count_after > 0).then_some(true)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_in_between_is_never_taken_for_a_quiet_redis() {
        let info = |count: u8, saved_at: u8| {
            Info(format!(
                "rdb_changes_since_last_save:{count}\nrdb_last_save_time:{saved_at}\nrdb_bgsave_in_progress:0"
            ))
        };
        for (after, expected) in [
            (info(5, 1), Some(false)),
            (info(6, 1), Some(true)),
            (info(5, 2), Some(true)),
            (info(0, 2), None),
            (Info(String::new()), None),
        ] {
            assert_eq!(has_changed(&info(5, 1), &after), expected);
        }
    }
}
