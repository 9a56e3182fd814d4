//! Checks that a source and a target fit together.

use terminal::exit_status::complain;

use super::origin::Origin;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::RedisConnection;
use crate::moves::stop::Stop;
use crate::writer::target::Target;

/// Refuses a source of which some keys cannot be copied. Returns whether it is the target's own cluster.
pub(super) fn check(redis: &Redis, origin: &Origin, target: &mut Target) -> Result<bool, Stop> {
    let target_info = target.retry(RedisConnection::info)?;
    let mut is_same_store = false;
    for primary in &origin.primaries {
        if primary.info.is_replica() {
            return Err("this Redis is a replica, which may itself lag; follow its primary".into());
        }
        if !primary.survey.left_out.is_empty() {
            return Err(format!("cannot copy {}", primary.survey.left_out.join("; nor ")).into());
        }
        let mut shared = redis.databases.targets();
        shared.retain(|database| redis.databases.target_of((*database).into()) != Ok(None));
        is_same_store |= match (primary.info.ringcask_id(), target_info.ringcask_id()) {
            (Some(source_id), Some(target_id)) => source_id == target_id,
            _ if !primary.info.is_ringcask() || target.checkpoint.is_some() => false,
            // An older server has no id. The target's databases must be empty, so only keys in one
            // of the same number show another store.
            _ => {
                let key_count = |database: &u8| primary.survey.key_counts.get(&(*database).into());
                !shared.is_empty() && shared.iter().all(|it| key_count(it) == Some(&0))
            }
        };
        if is_same_store && let Some(database) = shared.first() {
            return Err(format!(
                "database {database} would be both source and target, because both addresses are of the same Ringcask; --map-db names others, such as 0:1"
            ).into());
        }
    }
    Ok(is_same_store)
}

/// Names the databases that stay behind.
pub(super) fn note_other_databases(origin: &Origin) {
    for keys in origin.primaries.iter().flat_map(|primary| &primary.survey.unchosen) {
        complain(&format!("note: not imported: {keys}"));
    }
}
