//! The commands that work on keys, grouped by family. Each file defines its rows of the command
//! table, and a handler for each row. Commands that need the connection are in `server_commands/`
//! instead.
//!
//! **Owns** the arguments, replies and error texts of commands.
//!
//! **May call** the crate `collections`, `run_state/` to access other keys, `events/` to name
//! keyspace events, `queries/` to parse a cursor, `script/` for random numbers and the time limit,
//! `base/` and `counts/`. A blocking `XREAD` finds its stream's end through `host/`.

pub(crate) mod arguments;
mod bits;
mod conditions;
mod copies;
mod documents;
mod dumps;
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
mod sets;
mod sort;
mod sorted_sets;
mod streams;
mod strings;

use crate::command::Command;

/// The rows of all families.
pub(crate) static FAMILIES: &[&[Command]] = &[
    bits::COMMANDS,
    conditions::COMMANDS,
    copies::COMMANDS,
    documents::COMMANDS,
    dumps::COMMANDS,
    expiry::COMMANDS,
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
    sets::COMMANDS,
    sorted_sets::COMMANDS,
    sort::COMMANDS,
    streams::COMMANDS,
    strings::COMMANDS,
];
