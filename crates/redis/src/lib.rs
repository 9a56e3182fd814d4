//! Redis's commands and scripts. Nothing here knows of sockets, threads or other servers.
//!
//! ```text
//! arguments ─▶ Session::accept ─▶ the command's row ─┬─▶ about the connection or the server: answered
//!                                                    └─▶ about keys: a Request
//! Request::run(records) ─▶ changes and a reply, wherever and whenever the caller runs it
//! ```
//!
//! **A command is one row and one function**, both in its family's file in `commands/`. The row has
//! its arity, keys, flags and permissions. Nothing else tests a command's name.
//!
//! | file | what it does |
//! |---|---|
//! | `command`, `table` | what a row is; all rows |
//! | `call` | a command with its arguments |
//! | `session`, `permissions` | a connection: checks commands, and queues those of a transaction |
//! | `server` | what commands need from the server |
//! | `request`, `run_time` | a command, a transaction or a script as a function of records and a time |
//! | `keyspace`, `overlay`, `change`, `read_cache` | what it reads, and its changes until they are written |
//! | `collection`, `tree/` | lists, hashes, sets, sorted sets and streams as records; the tree in their pages |
//! | `forwarded` | a request as servers send it to each other |
//! | `subscriptions`, `exchange`, `envelope` | pub/sub: at this server, among all servers, and after a commit |
//! | `blocking`, `waiters` | how a blocking command waits; who is woken |
//! | `commands/script/`, `script_cache` | Lua; the scripts that a server knows |
//! | `pieces` | the commands with which an import or a restore stores a key |
//! | `listings` | `KEYS` in scripts |
//! | `clients`, `stats` | what `CLIENT LIST`, `SLOWLOG` and `INFO commandstats` show |
//! | `glob` | patterns such as `user:*` |
//!
//! The replies and error texts are those of Redis 7.0. `docs/REDIS.md` lists the differences.

#[macro_use]
extern crate mutant;

mod blocking;
mod call;
mod change;
mod clients;
mod collection;
mod command;
mod commands;
mod envelope;
mod exchange;
mod forwarded;
mod glob;
mod keyspace;
mod listings;
mod overlay;
mod permissions;
pub mod pieces;
mod read_cache;
mod request;
mod run_time;
mod script_cache;
mod server;
mod session;
mod stats;
mod subscriptions;
mod table;
#[cfg(test)]
mod tests;
mod tree;
mod waiters;

pub use blocking::Alarm;
pub use call::{
    CROSS_SLOT, Call, CallContext, Failure, NOT_EXECUTED, Outcome, RESULT_GONE, WRONG_TYPE,
};
pub use change::{Current, Written};
pub use clients::Endpoints;
pub use command::{Command, Merge, Wait};
pub use commands::all_keys::after_deletes;
pub use commands::connection::TOO_MANY_CLIENTS;
pub use commands::script::SHORT_RUN_MAX;
pub use envelope::Notices;
pub use exchange::{Exchange, Peers};
pub use keyspace::{REPLY_LEN_MAX, Records, Version};
pub use permissions::NO_LOGIN;
pub use request::Request;
pub use run_time::RunTime;
pub use server::{CURSOR_END, Facts, KeyPage, Member, Server, Shared};
pub use session::{Accepted, Session};
pub use stats::Meter;
pub use subscriptions::Outlet;
