//! The commands about a connection, a server or the whole cluster, grouped by family. Each file
//! defines its rows of the command table, and a handler for each row. Most handlers run on their
//! connection's thread, and get its session.
//!
//! **Owns** the arguments, replies and error texts of these commands.
//!
//! **May call** `connection/` for the session, and `applications/`, `cache/`, `cursors/`, `eval/`,
//! `events/`, `functions/`, `indexes/`, `peers/`, `pubsub/`, `queries/`, `script/`, `sentinel/`, `tracking/`
//! and `waiters/` for the commands about them. `requests/`, `commands/`, `run_state/`, `base/` and
//! `counts/` serve them all. It reaches the server through `host/`.

pub(crate) mod all_keys;
pub(crate) mod app;
mod cache;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod connection;
mod durability;
mod exec;
mod functions;
mod pubsub;
mod scripting;
mod search;
pub(crate) mod sentinel;
mod server;
mod tracking;
mod transactions;

use crate::command::Command;

/// The rows of all families.
pub(crate) static FAMILIES: &[&[Command]] = &[
    all_keys::COMMANDS,
    app::commands::COMMANDS,
    cache::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    connection::COMMANDS,
    functions::COMMANDS,
    pubsub::COMMANDS,
    scripting::COMMANDS,
    search::COMMANDS,
    sentinel::COMMANDS,
    server::COMMANDS,
    server::acl::COMMANDS,
    server::config::COMMANDS,
    server::introspection::COMMANDS,
    tracking::COMMANDS,
    transactions::COMMANDS,
];
