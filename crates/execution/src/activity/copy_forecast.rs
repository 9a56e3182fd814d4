//! Estimates what a change of placement will store on this server (R186). The change copies an
//! application's data into a *sibling*, a closed application that is later swapped with the
//! original. `kvclient` compares the estimate with the sibling's quotas before it closes the
//! application.
//!
//! Limit: the estimate assumes that spread keys are distributed evenly over all slots, which is
//! untrue of one large collection.

use applications::{Application, DISK_FOR_COPY, MEMORY_FOR_COPY, Milestone, Quota, Quotas, Task};
use eviction::Databases;
use node::Node;
use record_names::pinned_slot;

use crate::context::server_context::ServerContext;

/// Returns a sibling's memory and disk quotas, each with its name and the expected usage after the
/// copy. Returns `None` unless a change of placement is about to fill the sibling.
pub(super) fn quotas_with_copy(
    context: &ServerContext,
    node: &Node,
    name: &str,
    sibling: &Application,
    quotas: &Quotas,
) -> Option<Vec<(&'static str, Quota)>> {
    // Only a change of placement that has not started to copy gets a forecast.
    let original = context.redis.applications.by_name(sibling.sibling_of.as_deref()?)?.entry();
    let work = original.work.as_ref().filter(|work| work.partner.as_deref() == Some(name))?;
    let (Task::Reshape { is_pinned }, Milestone::Begun) = (&work.task, work.milestone) else {
        return None;
    };
    let totals = context.redis.cache.totals()?;
    let map = node.map();
    let (id, _) = node.identity();
    let slot_count = u64::from(map.slot_count());
    let held_count = map.slots().filter(|(_, slot)| slot.is_member(id)).count() as u64;

    // This server gets a proportional part of a spread database, and all or nothing of a pinned
    // one.
    let mut memory_len = 0;
    let mut disk_len = 0;
    for (from, to) in original.databases.iter().zip(&sibling.databases) {
        let amount = totals.of(Databases::from_iter([*from]));
        if !is_pinned {
            memory_len += amount.memory_len / slot_count * held_count;
            disk_len += amount.len / slot_count * held_count;
        } else if map.slot(node.slot_of(pinned_slot(*to).first_token())).is_member(id) {
            memory_len += amount.memory_len;
            disk_len += amount.len;
        }
    }
    let memory = quotas.key_memory.map(|it| (MEMORY_FOR_COPY, Quota { held: memory_len, ..it }));
    let disk = quotas.disk.map(|it| (DISK_FOR_COPY, Quota { held: disk_len, ..it }));
    Some(memory.into_iter().chain(disk).collect())
}
