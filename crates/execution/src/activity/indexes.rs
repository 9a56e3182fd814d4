//! This server's statistics for each search index: the documents in the slots that the server
//! leads, and the index's memory for all slots that it holds.

use cluster::SlotId;
use cluster::coordinator::IndexStatus;
use node::{Node, wall_clock};
use search::View;

use super::text::text_of;
use crate::context::server_context::ServerContext;

/// Maximum reported length of an index's name.
const SHOWN_LEN_MAX: usize = 100;

/// Maximum number of reported indexes per application or shared database, so that the reply to the
/// ECS stays short.
const COUNT_MAX: usize = 256;

fn start_of(bytes: &[u8]) -> String {
    match bytes.get(..SHOWN_LEN_MAX).filter(|start| start.len() < bytes.len()) {
        Some(start) => text_of(start) + "…",
        None => text_of(bytes),
    }
}

/// Returns the status of the indexes in `databases`. Each pair holds the number by which clients
/// know a database, and its stored number.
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
            is_unloaded: summary.is_unloaded,
        }));
    }
    all.truncate(COUNT_MAX);
    all
}

/// Removes the failure causes, which may name fields. The ECS's status page needs no login, and so
/// must not show them (R124).
pub(super) fn remove_causes(indexes: &mut [IndexStatus]) {
    indexes.iter_mut().for_each(|index| index.cause = None);
}
