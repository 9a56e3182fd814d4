//! Redis's commands, as functions of the keys' values. Nothing here knows of sockets, slots or servers.
//!
//! ```text
//! arguments ─▶ table: which command is it? ─▶ Call ─▶ run on one key's value, or on a Keyspace ─▶ reply, and the key's new state
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `call` | what a command is, and a command with its arguments |
//! | `strings`, `expiry`, `numbers` | commands for one key |
//! | `change` | what a command does to a key |
//! | `keyspace` | commands on several keys at one moment, also those of transactions and scripts |
//! | `overlay`, `read_cache` | their changes until they are written, and the large values that they read |
//! | `several_keys` | commands for several keys |
//! | `execute` | any command for keys, scripts among them |
//! | `command_rights` | the rights that each command needs |
//! | `one_slot` | commands for several keys, transactions and scripts in a cluster |
//! | `script` | Lua scripts |
//! | `table` | all commands with their arity, flags and keys |
//! | `glob` | patterns such as `user:*` |
//!
//! The replies and error texts are those of Redis 7.0. `docs/REDIS.md` lists the differences.

pub(crate) mod call;
pub(crate) mod change;
pub(crate) mod command_rights;
pub(crate) mod execute;
mod expiry;
pub(crate) mod glob;
pub(crate) mod keyspace;
mod numbers;
pub(crate) mod one_slot;
pub(crate) mod overlay;
pub(crate) mod read_cache;
pub(crate) mod script;
mod several_keys;
pub(crate) mod strings;
pub(crate) mod table;
#[cfg(test)]
mod tests;
