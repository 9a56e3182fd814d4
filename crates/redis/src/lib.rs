//! Redis's commands and scripts. Nothing here knows of sockets, threads or other servers.
//!
//! ```text
//! arguments ─▶ Session::receive ─▶ the command's row ─┬─▶ about the connection or the server: answered
//!                                                     └─▶ about keys: a Request
//! Request::run_on(records) ─▶ changes and a reply, wherever and whenever the caller runs it
//! ```
//!
//! **A command is one row and one function**, both in its family's file in `commands/`. The row has
//! its arity, keys, flags and permissions. Nothing else tests a command's name.
//!
//! | where | what it does |
//! |---|---|
//! | `connection/` | checks a client's commands, and answers them or makes requests of them |
//! | `execution/` | runs a request on records, and collects its changes |
//! | `commands/` | the commands, by family |
//! | `types/` | lists, hashes, sets, sorted sets and streams as records; the tree in their pages |
//! | `script/` | Lua |
//! | `queries/` | `SCAN`, `INFO` and their like inside a script or a transaction |
//! | `applications/` | logins of applications, and the command `APP` |
//! | `cache/`, `tracking/` | limits of data and eviction; clients' own caches |
//! | `functions/` | libraries of functions |
//! | `events/` | keyspace notifications |
//! | `pubsub/`, `blocking/` | messages; clients that wait |
//! | `peers/` | the master for Sentinel clients; counts and clients of all servers |
//! | `command`, `flag`, `table`, `call` | what a row is; its flags; all rows; a command with its arguments |
//! | `host/`, `shared` | what commands need from the server; the state that its connections share |
//! | `compat/` | released interfaces that no request of a server passes |
//! | `system_keys` | the keys in which servers keep what holds for the whole cluster |
//! | `pieces` | the commands with which an import or a restore stores a key |
//! | `memory_limits` | the memory of requests, and what connections hold |
//! | `digits` | the text of floats |
//! | `glob` | patterns such as `user:*` |
//! | `key_indexes` | the positions of a command's keys |
//!
//! The commands are those of Redis 7.4. Some replies are still those of 7.0.
//! `docs/reference/redis-differences.md` lists the differences.

#[macro_use]
extern crate mutant;

mod applications;
mod blocking;
#[doc(hidden)]
pub mod cache;
mod call;
mod command;
mod commands;
mod compat;
mod connection;
#[doc(hidden)]
pub mod copy_reads;
mod digits;
mod events;
mod execution;
mod flag;
#[doc(hidden)]
pub mod functions;
mod glob;
#[doc(hidden)]
pub mod host;
mod key_indexes;
#[doc(hidden)]
pub mod memory_limits;
mod peers;
#[doc(hidden)]
pub mod piece_body;
pub mod pieces;
mod pubsub;
mod queries;
mod script;
mod shared;
#[cfg(feature = "mutants")]
#[doc(hidden)]
pub mod simulation;
mod system_keys;
mod table;
mod tracking;
mod types;

pub use blocking::wait::Alarm;
pub use call::{
    CROSS_SLOT, Call, CallContext, Failure, NOT_EXECUTED, Outcome, RESULT_GONE, WRONG_TYPE,
};
pub use command::{Command, Merge, Wait};
pub use commands::all_keys::after_deletes;
pub use commands::cluster::hash_slot;
pub use commands::connection::TOO_MANY_CLIENTS;
pub use compat::Current;
pub use compat::records::Records;
pub use compat::server::Server;
pub use connection::clients::Endpoints;
pub use connection::hits::Tally;
pub use connection::permissions::NO_LOGIN;
pub use connection::session::{Accepted, Session};
pub use connection::stats::Meter;
pub use execution::change::{PresentValue, Written};
#[doc(hidden)]
pub use execution::forwarded::UNKNOWN_SOURCE;
pub use execution::keyspace::REPLY_LEN_MAX;
pub use execution::request::Request;
pub use execution::run_records::Version;
pub use execution::run_time::RunTime;
pub use host::{CURSOR_END, Facts, KeyPage, Member, ProcessorTimes, ServerSettings, Traffic};
pub use peers::sentinel::Sentinel;
pub use pubsub::envelope::Notices;
pub use pubsub::exchange::{Exchange, Peers};
pub use pubsub::subscriptions::Outlet;
pub use script::{SHORT_RUN_MAX, script_start_count, suspend_scripts};
pub use shared::{Appearance, Shared};

#[doc(hidden)]
pub use names::FieldExpiry;

// What only the other crates of the workspace use.
#[doc(hidden)]
pub use self::{
    applications::{Directory, LocalApplication},
    connection::database_counts::{Counted, Counts, DatabaseCounts, RECENT},
    connection::slow_log::{SLOW_COUNT_MAX, SlowEntry, SlowLog},
    events::KeyEvent,
    execution::run,
    pubsub::space::OwnChannels,
    system_keys::{EVICTION_KEY, LibraryKeys, peeked_value},
    tracking::registry::VersionOf,
    types::stream::group::NAME_LEN_MAX as STREAM_NAME_LEN_MAX,
};
