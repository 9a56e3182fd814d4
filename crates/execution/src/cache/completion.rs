//! Writes into the settings what has another origin, so that backups and histories have all of it
//! (R156): the pins and the events of plain databases, and the rules of old entries.
//!
//! Only the primary of the settings does that. Two servers with different maps would take turns.

use std::sync::Arc;

use eviction::Databases;
use names::{SYSTEM_DATABASE, token_of};
use node::Node;
use redis::{EVICTION_KEY, Request};
use settings::Settings;

use crate::context::server_context::ServerContext;
use crate::request::job::Job;
use crate::request::level::present_context;
use crate::request::reads::run_apart;

/// Stores what the settings lack, which the server has just read from the bytes `stored`. After a
/// failure, the next read finds the same lack.
pub(super) fn complete(
    context: &ServerContext,
    node: &Arc<Node>,
    settings: &Settings,
    stored: Option<&[u8]>,
) {
    let map = node.map();
    let slot = node.slot_of(token_of(&names::of_key(SYSTEM_DATABASE, EVICTION_KEY)));
    let is_primary = map.slot(slot).primary_id() == Some(node.identity().0);
    if !is_primary {
        return;
    }
    let mut complete = settings.clone();
    complete.give_own_rules();
    complete.pinned = Databases::PLAIN.iter().filter(|it| map.forms().pinned.has(*it)).collect();
    let letters = node.notification_setting().letters;
    complete.event_letters =
        redis::event_letters().filter(|it| letters.has(*it)).map(char::from).collect();
    if complete == *settings {
        return;
    }

    complete.revision += 1;
    let new = complete.to_stored();
    let cx = present_context(context.call_context, node);
    let request = Request::exchange_settings(stored.unwrap_or_default(), &new, cx);
    // It only selects links and counters, so clients may have the same.
    let connection_number = 0;
    run_apart(node, connection_number, &mut [Job::new(node, None, request)]);
}
