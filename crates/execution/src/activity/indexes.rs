//! This server's part of each search index: the documents in the slots that it leads, and the memory
//! of all its copies.

use cluster::SlotId;
use cluster::coordinator::IndexStatus;
use node::{Node, wall_clock};
use search::View;

use super::text::text_of;
use crate::context::server_context::ServerContext;

/// Most bytes of a name that are told.
const SHOWN_LEN_MAX: usize = 100;

/// Most indexes of one owner that are told, so that the answer to the ECS stays short.
const COUNT_MAX: usize = 256;

fn start_of(bytes: &[u8]) -> String {
    match bytes.get(..SHOWN_LEN_MAX).filter(|start| start.len() < bytes.len()) {
        Some(start) => text_of(start) + "…",
        None => text_of(bytes),
    }
}

/// Returns the indexes of some stored databases, each with its owner's number for it.
pub(super) fn own_indexes(
    context: &ServerContext,
    node: &Node,
    databases: impl IntoIterator<Item = (u8, u8)>,
) -> Vec<IndexStatus> {
    let map = node.map();
    let own = Some(node.identity().0);
    let view = &View {
        has_slot: &|slot| SlotId::new(slot).is_some_and(|slot| map.slot(slot).primary_id() == own),
        has_key: None,
        now_ms: wall_clock::now_ms(),
    };
    let mut all = Vec::new();
    for (database, stored) in databases {
        let mut summaries = context.indexes.summaries(stored, view);
        summaries.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        all.extend(summaries.into_iter().map(|(definition, summary)| IndexStatus {
            database,
            name: start_of(&definition.name),
            id: format!("{:x}", definition.id),
            documents: summary.document_count,
            memory_bytes: summary.memory_len,
            left_out: summary.failure_count,
            cause: summary.failure.map(|(_, why)| why),
            is_unloaded: summary.is_freed,
        }));
    }
    all.truncate(COUNT_MAX);
    all
}

/// Removes what the ECS must not get: its page has no login, so it shows no names of fields (R124).
pub(super) fn remove_causes(indexes: &mut [IndexStatus]) {
    indexes.iter_mut().for_each(|index| index.cause = None);
}
