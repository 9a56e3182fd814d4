//! `app apply --keep-serving`: skips the changes that would break running clients. It is meant for
//! tools that apply stored settings, which may be older than an operator's last change.
//!
//! | change | is |
//! |---|---|
//! | fewer databases, or the end of `--cluster-clients` | left out |
//! | a lower limit that the data nearly fills, unless any key may be evicted | left out |
//! | a policy that evicts less, at a limit that the data nearly fills | refused, because the old one would go on deleting keys |

use applications::{Description, Kind, Options};
use eviction::Policy;
use terminal::answer::{Answer, refused};
use terminal::show;
use transfer::admin::connection::Admin;
use transfer::admin::report::size;

/// The data nearly fills a limit once it reaches this percentage. The status and the alerts warn at
/// the same level.
const NEARLY_FULL_PERCENT: u128 = 80;

/// Removes the harmful changes from `options`, and returns a note for each.
///
/// # Errors
/// Fails if the new policy would soon refuse writes, or if the data cannot be counted.
pub(super) fn drop_harmful_changes(
    admin: &mut Admin<'_>,
    present: &Description,
    options: &mut Options,
) -> Result<Vec<String>, Answer> {
    let name = &present.name;
    let mut notes = Vec::from_iter(keep_limit(admin, present, options)?);
    let database_count = present.databases.len();
    if let Some(count) = options.database_count.take_if(|it| usize::from(*it) < database_count) {
        notes.push(format!(
            "{name} keeps its {}; `kvclient app set {name} --databases {count}` gives some up",
            show::count(database_count, "database")
        ));
    }
    if present.has_cluster_clients && options.has_cluster_clients == Some(false) {
        options.has_cluster_clients = None;
        notes.push(format!(
            "{name} still serves cluster clients; `kvclient app set {name} --cluster-clients=false` ends that"
        ));
    }
    Ok(notes)
}

/// Removes a lowered limit from `options` if that limit would soon make the application refuse
/// writes. Returns a note if the limit was removed.
fn keep_limit(
    admin: &mut Admin<'_>,
    present: &Description,
    options: &mut Options,
) -> Result<Option<String>, Answer> {
    let Description { name, rule, .. } = present;
    let new_kind = options.kind.filter(|kind| *kind != present.kind);
    let policy = options.policy.or(new_kind.map(Kind::policy)).unwrap_or(rule.policy);
    let len_max = options.len_max.unwrap_or(rule.len_max);
    if len_max == 0 || policy.evicts_any_key() {
        return Ok(None);
    }
    let is_lower = rule.len_max == 0 || len_max < rule.len_max;
    let is_stricter = evicts_less(policy, rule.policy);
    if !is_lower && !is_stricter {
        return Ok(None);
    }

    let len = data_len(admin, name)?;
    if !nearly_fills(len, len_max) {
        return Ok(None);
    }
    let danger = format!(
        "{name} has {}, so with {} and a limit of {} its writes would soon be refused",
        size(len),
        policy.name(),
        size(len_max)
    );
    if is_stricter {
        return Err(refused(format!("{danger}; nothing was changed, so give a higher limit too")));
    }
    options.len_max = None;
    Ok(Some(format!("{danger}; it keeps the limit that it has")))
}

/// Returns whether `policy` keeps keys that `other` may evict.
fn evicts_less(policy: Policy, other: Policy) -> bool {
    (other.evicts_any_key() && !policy.evicts_any_key()) || (other.evicts() && !policy.evicts())
}

fn nearly_fills(len: u64, len_max: u64) -> bool {
    u128::from(len) * 100 >= u128::from(len_max) * NEARLY_FULL_PERCENT
}

/// Returns the live bytes of one copy of an application's data.
fn data_len(admin: &mut Admin<'_>, name: &str) -> Result<u64, Answer> {
    let counted = admin.stats()?;
    if !counted.silent_servers.is_empty() {
        let servers = counted.silent_servers.join(", ");
        return Err(refused(format!(
            "nothing was changed: no answer from {servers}, so the data of {name} cannot be compared with its limit"
        )));
    }
    Ok(counted.items.iter().find(|it| it.name == name).map_or(0, |it| it.bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_nearly_fills_a_limit_at_80_percent() {
        assert!(!nearly_fills(799, 1000));
        assert!(nearly_fills(800, 1000));
        assert!(nearly_fills(u64::MAX, u64::MAX));
    }
}
