//! Takes a random sample of the keys that a task may evict, with their uses at all copies (R94).

use std::sync::Arc;

use eviction::{Candidate, SampleProgress, Task};
use node::{Node, engine_slot};

use super::holdings::{amounts, primary_slots};
use super::questions;
use crate::context::server_context::ServerContext;

/// Returns a sample from the slots whose primary this server is.
pub(super) fn sample(context: &ServerContext, node: &Arc<Node>, task: &Task) -> Vec<Candidate> {
    let mut slots: Vec<_> = primary_slots(&node.map(), node.identity().0).iter().collect();
    fastrand::shuffle(&mut slots);
    let mut progress = SampleProgress::default();
    let mut sample = Vec::new();
    for slot in slots {
        let held = context.store.with_usage_in(engine_slot(slot), amounts);
        let key_count = held.evictable(task.pool).key_count;
        let count = task.slot_sample_count(key_count, progress).try_into().unwrap_or(usize::MAX);
        if count > 0 {
            let is_wanted = |database, has_expiry| task.takes(database, has_expiry);
            let keys = context.store.sample(engine_slot(slot), count, fastrand::u64(..), is_wanted);
            sample.extend(keys.into_iter().map(|key| Candidate { slot: slot.index(), key }));
        }
        progress.passed_count += key_count;
        progress.taken_count = sample.len() as u64;
    }
    if task.pool.rule.policy.goes_by_use() && !node.is_standalone() {
        let names = sample.iter().map(|candidate| (candidate.slot, &*candidate.key.key));
        for answer in questions::ask_coldness(node, names) {
            for (candidate, coldness) in sample.iter_mut().zip(answer) {
                candidate.note_coldness(coldness);
            }
        }
    }
    sample
}
