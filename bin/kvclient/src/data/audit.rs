//! Audits an import that uses `SCAN`: checks whether the Redis changed meanwhile, and whether
//! Ringcask holds keys that the Redis lacks.

use std::io;

use client::Client;

use terminal::exit_status::{Status, complain};
use terminal::show;
use transfer::connections::redis_info::Info;
use transfer::inventory::Inventory;
use transfer::keys::piece::shown_key;

use transfer::compare::sides::Sides;

/// Runs `import`, and then checks the source for changes and the target for extra keys.
pub(crate) fn around(
    client: &mut Client,
    inventory: &Inventory,
    import: impl FnOnce(&mut Client) -> io::Result<Status>,
) -> io::Result<Status> {
    let counts = inventory.redis.scope().beside(client).and_then(|mut target| target.key_counts());
    let was_empty = counts.is_ok_and(|counts| counts.iter().all(|(_, count)| *count == 0));
    let status = import(client)?;
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    if interrupt.is_raised() {
        return Ok(status);
    }
    let status = status.max(check_changes(inventory));
    if !was_empty && let Err(error) = note_extra_keys(client, inventory) {
        complain(&format!("note: Ringcask may have keys that the Redis lacks: {error}"));
    }
    Ok(status)
}

/// Fails if any server of the source has changed since the inventory, which was taken before the
/// import.
fn check_changes(inventory: &Inventory) -> Status {
    let mut status = Status::Done;
    let mut have_changed = Vec::new();
    for (redis, before) in inventory.infos() {
        let after = redis.connect().and_then(|mut connection| connection.info()).ok();
        let was_linked = before.missed_writes().is_none();
        if was_linked && let Some(missed) = after.as_ref().and_then(Info::missed_writes) {
            complain(&format!("not imported: {missed}"));
            status = Status::Refused;
        }
        have_changed.push(after.and_then(|after| after.has_changed_since(before)));
    }
    if have_changed.contains(&Some(true)) {
        complain(
            &"the Redis changed during the import, so keys may be missing or out of date. `kvclient compare` names them; --follow copies a Redis that is in use",
        );
        return Status::Refused;
    }
    if have_changed.contains(&None) {
        complain(
            &"note: the Redis's INFO does not tell whether it changed during the import; check with `kvclient compare`",
        );
    }
    status
}

fn note_extra_keys(client: &mut Client, inventory: &Inventory) -> io::Result<()> {
    let mut sides = Sides::open(client, inventory)?;
    let mut count = 0_u64;
    let mut first = None;
    for (source, target) in inventory.redis.databases.pairs() {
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
