//! Writes: when they are committed and acknowledged (R3, R10).

use crate::storage::Storage;
use crate::storage_types::Position;
use crate::types::ServerId;

/// Returns the position up to which records may be acknowledged. They must be durable, not only written (R3).
pub(crate) fn acknowledged_upto(durable: Position, storage: &dyn Storage) -> Position {
    if mutant!("acknowledgement before fsync") { storage.appended() } else { durable }
}

/// Returns whether a commit waits for a secondary. A commit waits for every member. A member whose
/// removal has been requested (`leaving`) still counts until the ECS has removed it (R10).
pub(crate) fn waits_for(secondary: ServerId, leaving: Option<ServerId>) -> bool {
    let is_skipped = mutant!("acknowledgement before a backup's")
        || leaving == Some(secondary) && mutant!("commit without a member not yet removed");
    !is_skipped
}

/// Returns whether a write's outcome is reported as unknown. That is the case if the slot has lost
/// a copy since the write began, and now has fewer copies than required (R10).
pub(crate) fn is_on_too_few(lacks_copies: bool) -> bool {
    lacks_copies && !mutant!("acknowledged on fewer copies than a write must be on")
}

/// Returns whether a write is committed as soon as it is durable on this server. That is the case
/// if no other server holds the slot (R10).
pub(crate) fn needs_nobody_else(has_secondaries: bool) -> bool {
    !has_secondaries || mutant!("a write committed though others hold the slot")
}
