//! Old messages have no effect (R9), and repeated ones do no harm (R12, R24).

use crate::message::{RequestEntry, SlotMessage};
use crate::types::{Incarnation, Number, Session, Version};

/// Returns whether a replica or learner accepts a message about a slot. `is_current` means that the
/// message has the current epoch and comes from the slot's primary (R9).
pub(crate) fn is_taken(message: &SlotMessage, is_current: bool, is_holder: bool) -> bool {
    let is_prepare = matches!(message, SlotMessage::Prepare { .. });
    is_current || is_holder && is_prepare && mutant!("epoch unchecked in prepares")
}

/// Returns whether an acknowledgement counts. The message must have been sent under the secondary's
/// present serial number, which changes with its session and with the slot's epoch (R9).
pub(crate) fn counts_acknowledgement(serial: u64, acknowledged_serial: u64) -> bool {
    serial == acknowledged_serial || mutant!("epoch unchecked in acknowledgements")
}

/// Returns whether a message belongs to the newest session. A new session ends the old one, whose thread may still hold unread
/// messages (R12).
pub(crate) fn is_of_newest(newest: Option<Session>, session: Session) -> bool {
    newest == Some(session) || mutant!("two sessions alive")
}

/// Returns whether this server's map shows the outcome of a request to the ECS. It does once the
/// map that came with the answer has been applied (R9).
pub(crate) fn is_settled(answered_at: Version, in_force: Version) -> bool {
    answered_at <= in_force || mutant!("settled before the map is in force")
}

/// Returns the last request that an answer of the ECS settles: the request that the answer names,
/// not the newest that was sent (R9).
pub(crate) fn settled_upto(answered: Number, newest: Number) -> Number {
    if mutant!("requests to the ECS unnumbered") { newest } else { answered }
}

/// Returns whether the ECS handles a request. The request's number must be higher than that of
/// every request handled before (R9).
pub(crate) fn is_newest_request(
    number: (Incarnation, Number),
    handled: (Incarnation, Number),
) -> bool {
    number > handled || mutant!("requests to the ECS unnumbered")
}

/// Returns a client's remembered last request. It is used to answer a repeated request, which is
/// not executed again (R24).
pub(crate) fn remembered(last: Option<RequestEntry>) -> Option<RequestEntry> {
    last.filter(|_| !mutant!("request ids ignored"))
}

/// Returns whether a write that changes nothing must still record its request id. It must if it is
/// a retry. Otherwise the lost first attempt could arrive later, and take effect after the client
/// was told that nothing changed (R24).
pub(crate) fn must_fence(is_retry: bool) -> bool {
    is_retry && !mutant!("a retry without a change leaves no record")
}
