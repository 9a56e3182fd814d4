//! Connections of Redis clients.
//!
//! ```text
//! bytes ─▶ session ─▶ one key? ──▶ a read with a permit, or writes collected into one batch for the machine
//!                 │      └─▶ in a cluster: routing ─▶ here, or links ─▶ another server: passed_on
//!                 ├─▶ several keys, transactions ─▶ alone: all at one moment, on a server alone
//!                 └─▶ the connection, the server, all keys
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `replies` | the machine's replies in Redis's form |
//! | `alone` | commands for several keys on a server alone |
//! | `clients`, `known_scripts`, `link_state`, `request_ids`, `transaction_state`, `state` | state of the files with similar names |
//! | `redis_session` | a connection: finds commands, and carries them out |
//! | `collected`, `one_key` | collect commands for one key, and carry them out together |
//! | `routed`, `routing` | commands for one key, wherever its server is |
//! | `large_values` | takes commands for large values out of their batch |
//! | `several` | commands for several keys in a cluster |
//! | `links`, `passed_on` | commands that one server passes on to another |
//! | `connection_commands` | `HELLO`, `CLIENT`, `SELECT` and their like |
//! | `command_table` | the replies to `COMMAND` |
//! | `transaction` | `MULTI`, `EXEC`, `WATCH` |
//! | `scripts` | `EVAL`, `SCRIPT` |
//! | `server_commands` | `INFO`, `CONFIG`, `COMMAND` and their like |
//! | `cluster_commands` | `CLUSTER` |
//! | `key_parts` | all keys, part by part and from all servers |
//! | `all_keys` | `SCAN`, `KEYS`, `DBSIZE`, `RANDOMKEY`, `FLUSHALL` |

mod all_keys;
mod alone;
mod clients;
mod cluster_commands;
mod collected;
mod command_table;
mod connection_commands;
mod key_parts;
mod known_scripts;
mod large_values;
mod link_state;
mod links;
mod one_key;
pub(super) mod passed_on;
pub(super) mod redis_session;
pub(super) mod replies;
mod request_ids;
mod routed;
mod routing;
mod scripts;
mod server_commands;
pub(super) mod service;
mod several;
pub(super) mod state;
mod transaction;
mod transaction_state;
