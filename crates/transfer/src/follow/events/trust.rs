//! Determines whether the source still holds the data that it held when the migration began (R86).
//!
//! After a failover, the new primary may lack the old primary's last writes. No write was lost if
//! the old primary is still the same process, and became a replica without a full synchronization.
//!
//! * Redis also changes its `master_replid` when its first replica connects. Only a running
//!   `import --follow` can distinguish that change from data loss.
//! * If a primary of a Redis Cluster gives away its last slot, the user must give `--trust-source`,
//!   as after a possible data loss.
//! * A Ringcask source is identified by its store id and by the login, because each application
//!   owns separate keys.
//! * A source whose `INFO` lacks `run_id` counts as unchanged, unless it has lost more than half of
//!   its keys, and more than 100. Without `--trust-source`, such a migration fails to finish if it
//!   would have to delete a key.

use std::collections::BTreeSet;
use std::io;

use super::copier::state_of;
use super::origin::{Origin, Primary};
use crate::connections::redis_address::Redis;
use crate::follow::options::Options;
use crate::migrations::event_migration::{EventMigration, Sighting};
use crate::migrations::stop::Stop;
use crate::writer::target::Target;

/// Advice for a source that may have lost data. The remedy that deletes nothing comes first (R86).
pub(super) const IF_REPLACED: &str = "--finish --without-source keeps Ringcask's keys and ends the migration. If the source has all data, add --trust-source";

/// The warning for a source without ids.
pub(super) const UNRECOGNIZABLE: &str = "warning: the source's INFO has no run_id, so a restart, or another server at its address, may go unnoticed, and its keys would replace Ringcask's. --finish deletes keys only with --trust-source";

/// Slack, in keys, in the check for a source that has lost over half of its keys. It allows for a
/// queue that is drained, which deletes keys legitimately.
const DRAINED_COUNT_MAX: u64 = 100;

/// Refuses a login other than the one that the migration has used so far. Another login may see
/// other keys, and the migration would then delete the copied ones.
pub(super) fn check_login(
    origin: &Origin,
    state: &EventMigration,
    options: &Options,
) -> Result<(), Stop> {
    match &state.source_user {
        Some(user) if origin.user().as_ref() != Some(user) && !options.trust_source => Err(format!(
            "this migration reads its source as {user}, and this address logs in as another, who may have other keys. Give the same address and password as before, or add --trust-source if both reach the same keys"
        ).into()),
        _ => Ok(()),
    }
}

/// Returns the ids of the source's primaries, and the earlier ids whose data they have inherited.
pub(super) fn sighting(origin: &mut Origin, state: &EventMigration) -> io::Result<Sighting> {
    let ids = origin.ids();
    let missing_ids = state.missing_ids(&ids);
    let mut inherited_ids: BTreeSet<String> =
        origin.primaries.iter().filter_map(|it| it.info.earlier_store_id()).collect();
    if !missing_ids.is_subset(&inherited_ids) {
        for shard in origin.read_shards()?.unwrap_or_default() {
            let heir = origin.primary_at(&shard.primary).filter(|it| is_heir(it, &missing_ids));
            let Some(heir) = heir else { continue };
            inherited_ids.extend(shard.replicas.iter().filter_map(|it| earlier_id_of(it, heir)));
        }
    }
    Ok(Sighting { ids, inherited_ids, has_shrunk: false })
}

/// Returns whether `primary` was once a replica of a server with one of these ids.
fn is_heir(primary: &Primary, ids: &BTreeSet<String>) -> bool {
    let history = primary.info.earlier_history();
    history.is_some_and(|history| ids.iter().any(|id| id.ends_with(history)))
}

/// Returns a replica's former id, if `primary` continues the replica's whole replication history.
fn earlier_id_of(replica: &Redis, primary: &Primary) -> Option<String> {
    let info = replica.connect().and_then(|mut connection| connection.info()).ok()?;
    if info.field("master_replid") != primary.info.field("master_replid") {
        return None;
    }
    info.earlier_store_id()
}

/// Returns the ids in `before` of the servers that have stayed primaries since, even if their ids
/// have changed. `before` must be recent.
pub(super) fn unchanged_ids(before: &Origin, origin: &Origin) -> BTreeSet<String> {
    let is_unchanged = |earlier: &&Primary| {
        let present = origin.primary_at(&earlier.redis);
        present.is_some_and(|present| present.info.has_stayed_primary_since(&earlier.info))
    };
    before.primaries.iter().filter(is_unchanged).filter_map(|it| it.info.store_id()).collect()
}

/// Returns whether the source's key count has fallen below half of what the migration has copied.
pub(super) fn has_shrunk(origin: &Origin, target: &mut Target) -> Result<bool, Stop> {
    let mut copied_count = 0;
    for database in state_of(target).filled {
        copied_count += target.key_count(database)?;
    }
    Ok(copied_count > 2 * origin.key_count() + DRAINED_COUNT_MAX)
}
