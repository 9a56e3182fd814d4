//! Finds out whether the source still has the data of the one that a move began with (R86).
//!
//! After a failover the new primary may lack the last writes of the old one. The old one proves the
//! opposite if it is the same process, and has become a replica without a full synchronization.
//!
//! * A Redis also changes its `master_replid` when its first replica connects. Only a running
//!   follower can tell that from a loss.
//! * A primary of a Redis Cluster that has given away its last slot needs `--trust-source` too.
//! * A Ringcask source goes by its store's id, and by the login, because each application has keys of
//!   its own.
//! * A source whose `INFO` has no `run_id` counts as the same one unless it has lost over half of
//!   its keys, and over 100. Without the flag, finishing fails if it would have to delete a key of
//!   such a move.

use std::collections::BTreeSet;
use std::io;

use super::copier::state_of;
use super::origin::{Origin, Primary};
use crate::connections::redis_address::Redis;
use crate::follow::options::Options;
use crate::moves::event_move::{EventMove, Sighting};
use crate::moves::stop::Stop;
use crate::writer::target::Target;

/// What the user can do about a source that may have lost data. The way that deletes nothing comes
/// first (R86).
pub(super) const IF_REPLACED: &str = "--finish --without-source keeps Ringcask's keys and ends the move. If the source has all data, add --trust-source";

/// The warning for a source without ids.
pub(super) const UNRECOGNIZABLE: &str = "warning: the source's INFO has no run_id, so a restart, or another server at its address, may go unnoticed, and its keys would replace Ringcask's. --finish deletes keys only with --trust-source";

/// A source may lack so many keys, besides half of all, because a drained queue takes them along.
const DRAINED_COUNT_MAX: u64 = 100;

/// Refuses another login than the one that the move has used. It would delete what that has copied.
pub(super) fn check_login(
    origin: &Origin,
    state: &EventMove,
    options: &Options,
) -> Result<(), Stop> {
    match &state.source_user {
        Some(user) if origin.user().as_ref() != Some(user) && !options.trust_source => Err(format!(
            "this move reads its source as {user}, and this address logs in as another, who may have other keys. Give the same address and password as before, or add --trust-source if both reach the same keys"
        ).into()),
        _ => Ok(()),
    }
}

/// Returns what the source shows of the primaries that `state` knows.
pub(super) fn sighting(origin: &mut Origin, state: &EventMove) -> io::Result<Sighting> {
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

/// Returns whether a primary has been the replica of one of these.
fn is_heir(primary: &Primary, ids: &BTreeSet<String>) -> bool {
    let history = primary.info.earlier_history();
    history.is_some_and(|history| ids.iter().any(|id| id.ends_with(history)))
}

/// Returns the id that a replica had before, if `primary` continues all of its history.
fn earlier_id_of(replica: &Redis, primary: &Primary) -> Option<String> {
    let info = replica.connect().and_then(|mut connection| connection.info()).ok()?;
    if info.field("master_replid") != primary.info.field("master_replid") {
        return None;
    }
    info.earlier_store_id()
}

/// Returns the ids of a recent look whose primaries have stayed what they were, whatever their ids are now.
pub(super) fn unchanged_ids(before: &Origin, origin: &Origin) -> BTreeSet<String> {
    let is_unchanged = |earlier: &&Primary| {
        let present = origin.primary_at(&earlier.redis);
        present.is_some_and(|present| present.info.has_stayed_primary_since(&earlier.info))
    };
    before.primaries.iter().filter(is_unchanged).filter_map(|it| it.info.store_id()).collect()
}

/// Returns whether the source lacks most of the keys that the move has copied.
pub(super) fn has_shrunk(origin: &Origin, target: &mut Target) -> Result<bool, Stop> {
    let mut copied_count = 0;
    for database in state_of(target).filled {
        copied_count += target.key_count(database)?;
    }
    Ok(copied_count > 2 * origin.key_count() + DRAINED_COUNT_MAX)
}
