//! Checks that a migration by events can copy the source completely, and would not follow its own
//! writes.

use super::origin::Origin;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::scope::{self, Scope};
use crate::follow::completeness::Completeness;
use crate::inventory::gaps::Kind;
use crate::migrations::stop::Stop;
use crate::writer::target::Target;

/// What the source has in common with the target. A Ringcask can be the source too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// Source and target are different stores.
    Separate,
    /// Source and target are in one store, but in different scopes, each with its own functions.
    SameStore,
    /// Source and target are different databases of one application, or both are shared databases.
    /// They share all functions.
    SameScope,
}

/// How to treat parts of the source that the migration would leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gaps {
    Refuse,
    /// Only warn: the migration has already begun, and its finishing step will refuse the gaps.
    Warn,
}

/// Refuses a source that cannot be copied completely.
pub(super) fn check(
    redis: &Redis,
    origin: &Origin,
    target: &mut Target,
    gaps: Gaps,
) -> Result<Relation, Stop> {
    if origin.primaries.iter().any(|primary| primary.info.is_replica()) {
        return Err("this Redis is a replica, which may itself lag; follow its primary".into());
    }
    let target_info = target.retry(RedisConnection::info)?;
    let mut ids = origin.primaries.iter().filter_map(|primary| primary.info.ringcask_id());
    let is_same_store = ids.any(|id| target_info.ringcask_id() == Some(id));
    let relation =
        if is_same_store { check_same_store(redis, target)? } else { Relation::Separate };

    let inventory = origin.inventory(redis);
    let mut completeness = Completeness::of(&inventory, target)?;
    if relation == Relation::SameScope {
        completeness.gaps.retain(|gap| gap.kind != Kind::Functions);
    }
    match gaps {
        Gaps::Refuse => completeness.refuse_gaps()?,
        Gaps::Warn => completeness.warn_of_gaps()?,
    }
    if relation == Relation::Separate {
        inventory.print_notes("imported");
    }
    inventory.note_uncopied_events(&completeness.present);
    Ok(relation)
}

/// Refuses a migration within one store that would follow its own writes.
fn check_same_store(redis: &Redis, target: &Target) -> Result<Relation, Stop> {
    let source = scope_of_source(redis, target);
    if let Some(database) = overlapping_databases(redis, &source).first() {
        return Err(format!(
            "database {database} would be both source and target, because both addresses are of the same Ringcask; --map-db names others, such as 0:1"
        ).into());
    }
    // The source's scope may be unknown, because only an administrator can find out which
    // application a password belongs to.
    let is_source_known = source.name().is_some() || !redis.has_password_of_application();
    Ok(if is_source_known && source == *redis.scope() {
        Relation::SameScope
    } else {
        Relation::SameStore
    })
}

/// Returns the target databases that are also source databases, assuming that both sides are one
/// store.
fn overlapping_databases(redis: &Redis, source: &Scope) -> Vec<u8> {
    let sources = redis.databases.pairs().into_iter();
    let read: Vec<u8> = sources.filter_map(|(it, _)| source.stored(it.try_into().ok()?)).collect();
    let mut shared = redis.databases.targets();
    shared.retain(|database| redis.scope().stored(*database).is_some_and(|it| read.contains(&it)));
    shared
}

/// Returns the scope of the source's login, assuming that source and target are one store.
fn scope_of_source(redis: &Redis, target: &Target) -> Scope {
    let find = || {
        let name = redis.connect().ok()?.user().ok()?;
        let mut own = RedisConnection::to(target.link.server(), &target.link.config).ok()?;
        scope::applications(&mut own).ok()?.into_iter().find(|it| it.name == name)
    };
    if redis.has_password_of_application() {
        find().map_or(Scope::PLAIN, Scope::from)
    } else {
        Scope::PLAIN
    }
}
