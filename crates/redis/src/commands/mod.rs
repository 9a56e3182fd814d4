//! The commands, by family. Each file has its rows, and a function for each.

pub(crate) mod all_keys;
mod client;
mod cluster;
pub(crate) mod connection;
mod expiry;
mod introspection;
mod keys;
mod multi_key;
mod numbers;
pub(crate) mod script;
mod scripting;
mod server;
mod strings;
pub(crate) mod transactions;

use crate::command::Command;

/// The rows of all families.
pub(crate) static FAMILIES: [&[Command]; 13] = [
    all_keys::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    connection::COMMANDS,
    expiry::COMMANDS,
    introspection::COMMANDS,
    keys::COMMANDS,
    multi_key::COMMANDS,
    numbers::COMMANDS,
    scripting::COMMANDS,
    server::COMMANDS,
    strings::COMMANDS,
    transactions::COMMANDS,
];
