//! The commands, by family. Each file has its rows, and a function for each.
//!
//! **Owns** the arguments, replies and error texts of commands.
//!
//! **May call** `types/` for collections, `execution/` for other keys, and `connection/`,
//! `applications/`, `blocking/`, `cache/`, `events/`, `functions/`, `peers/`, `pubsub/`, `script/`, `queries/` and
//! `tracking/` for the commands about them. It reaches the server through `host/`.

pub(crate) mod abort_on_error;
pub(crate) mod all_keys;
mod arguments;
mod bits;
pub(crate) mod client;
pub(crate) mod cluster;
mod conditions;
pub(crate) mod connection;
mod copies;
mod dumps;
mod exec;
mod expiry;
mod geo;
mod hashes;
mod hyperloglog;
pub(crate) mod keys;
mod lcs;
mod lists;
pub(crate) mod members;
mod multi_key;
mod numbers;
mod pubsub;
pub(crate) mod scripting;
pub(crate) mod sentinel;
mod server;
mod sets;
mod sort;
mod sorted_sets;
mod streams;
mod strings;
pub(crate) mod transactions;

use crate::command::Command;
use crate::{applications, cache, functions, tracking};

/// The rows of all families.
pub(crate) static FAMILIES: &[&[Command]] = &[
    all_keys::COMMANDS,
    applications::commands::COMMANDS,
    bits::COMMANDS,
    cache::commands::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    conditions::COMMANDS,
    connection::COMMANDS,
    copies::COMMANDS,
    dumps::COMMANDS,
    expiry::COMMANDS,
    functions::commands::COMMANDS,
    geo::COMMANDS,
    hashes::COMMANDS,
    hyperloglog::COMMANDS,
    keys::COMMANDS,
    lcs::COMMANDS,
    lists::COMMANDS,
    members::field_expiry::COMMANDS,
    members::timed_fields::COMMANDS,
    multi_key::COMMANDS,
    numbers::COMMANDS,
    pubsub::COMMANDS,
    scripting::COMMANDS,
    sentinel::COMMANDS,
    server::COMMANDS,
    server::acl::COMMANDS,
    server::config::COMMANDS,
    server::introspection::COMMANDS,
    sets::COMMANDS,
    sorted_sets::COMMANDS,
    sort::COMMANDS,
    streams::COMMANDS,
    strings::COMMANDS,
    tracking::commands::COMMANDS,
    transactions::COMMANDS,
];
