//! Takes a random sample of the keys that an eviction task may evict, with their usage at all
//! copies (R94).

use std::sync::Arc;

use eviction::{Candidate, Task};
use node::{Node, engine_slot};

use super::holdings::primary_slots;
use super::questions;
use crate::context::server_context::ServerContext;

/// Returns a sample from the slots that this server leads.
pub(super) fn sample(context: &ServerContext, node: &Arc<Node>, task: &Task) -> Vec<Candidate> {
    let mut slots: Vec<_> = primary_slots(&node.map(), node.identity().0).iter().collect();
    fastrand::shuffle(&mut slots);
    let slots = slots.into_iter().map(|slot| (engine_slot(slot), fastrand::u64(..)));
    let mut sample = task.sample(&context.store, slots);
    if task.pool.rule.policy.ranks_by_use() && !node.is_standalone() {
        let names = sample.iter().map(|candidate| (candidate.slot, &*candidate.key.key));
        for answer in questions::ask_coldness(node, names) {
            for (candidate, coldness) in sample.iter_mut().zip(answer) {
                candidate.note_coldness(coldness);
            }
        }
    }
    sample
}
