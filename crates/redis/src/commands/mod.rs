//! The commands, by family. Each file has its rows, and a function for each.

pub(crate) mod all_keys;
mod arguments;
mod client;
mod cluster;
pub(crate) mod connection;
mod copies;
mod expiry;
mod introspection;
mod keys;
mod lists;
mod multi_key;
mod numbers;
pub(crate) mod script;
mod scripting;
mod server;
mod strings;
pub(crate) mod transactions;

use crate::command::Command;

/// The rows of all families.
pub(crate) static FAMILIES: &[&[Command]] = &[
    all_keys::COMMANDS,
    client::COMMANDS,
    cluster::COMMANDS,
    connection::COMMANDS,
    copies::COMMANDS,
    expiry::COMMANDS,
    introspection::COMMANDS,
    keys::COMMANDS,
    lists::COMMANDS,
    multi_key::COMMANDS,
    numbers::COMMANDS,
    scripting::COMMANDS,
    server::COMMANDS,
    strings::COMMANDS,
    transactions::COMMANDS,
];
