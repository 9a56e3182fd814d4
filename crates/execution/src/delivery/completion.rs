//! Copies state from other sources into the settings, so that backups and histories include it
//! (R156). That state is: which shared databases are pinned, their keyspace events, and the
//! eviction rules of applications whose entries predate such rules.
//!
//! Only the primary of the settings' slot does this. Two servers with different maps would keep
//! overwriting each other.

use std::sync::Arc;

use applications::Settings;
use eviction::Databases;
use node::Node;
use record_names::{SYSTEM_DATABASE, token_of};
use redis::{EVICTION_KEY, Request};

use crate::context::server_context::ServerContext;
use crate::request::job::Job;
use crate::request::level::present_context;
use crate::request::reads::run_apart;

/// Adds the missing state to `settings`, which the server has just decoded from `stored`, and
/// stores the result. After a failure, the next read of the settings tries again.
pub(super) fn complete(
    context: &ServerContext,
    node: &Arc<Node>,
    settings: &Settings,
    stored: Option<&[u8]>,
) {
    let map = node.map();
    let slot = node.slot_of(token_of(&record_names::of_key(SYSTEM_DATABASE, EVICTION_KEY)));
    let is_primary = map.slot(slot).primary_id() == Some(node.identity().0);
    if !is_primary {
        return;
    }
    let mut complete = settings.clone();
    complete.give_own_rules();
    complete.pinned =
        Databases::PLAIN.iter().filter(|it| map.placements().pinned.has(*it)).collect();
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
    // Any connection number will do: it only selects links and counters, so clients may use the
    // same number.
    let connection_number = 0;
    run_apart(node, connection_number, &mut [Job::new(node, None, request)]);
}
