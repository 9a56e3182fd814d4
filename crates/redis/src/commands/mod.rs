//! The commands on keys, by family. Each file has its rows, and a function for each.
//! None of them knows a connection: such commands are in `server_commands/`.
//!
//! **Owns** the arguments, replies and error texts of commands.
//!
//! **May call** the crate `collections`, `run_state/` for other keys, `events/` to name their
//! changes, `queries/` to read a cursor, `script/` for random numbers and the time limit, `base/`
//! and `counts/`. A blocking `XREAD` finds its stream's end through `host/`.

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
