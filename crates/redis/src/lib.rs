//! Implements Redis's commands and scripts, without sockets, threads or knowledge of the cluster.
//!
//! ```text
//! arguments ─▶ Session::receive ─▶ the command's row ─┬─▶ about the connection or the server: answered
//!                                                     └─▶ about keys: a Request
//! Request::run_on(records) ─▶ changes and a reply, wherever and whenever the caller runs it
//! ```
//!
//! **A command is one row of the command table and one handler function**, both in its family's
//! file in `commands/` or `server_commands/`. The row declares the command's arity, keys, flags and
//! permissions. No other code tests a command's name.
//!
//! The folders form layers called *floors*, and a folder never imports one on a higher floor. The
//! folders of floor 2 import each other: a row's type names the session and the keyspace that its
//! handler receives, and both of those hold rows.
//!
//! | floor | where | what it does |
//! |---|---|---|
//! | 7 | `simulation` | what the simulator needs |
//! | 6 | `entry/` | receives the commands of clients and the requests of other servers |
//! | | `copies/` | reads keys for a backup; the commands with which an import or a restore stores them |
//! | 5 | `server_commands/` | the commands about a connection, a server or the cluster |
//! | 4 | `requests/`, `blocking/` | run a request on records; let a client wait |
//! | 3 | `commands/` | the commands on keys, by family |
//! | 2 | `command`, `table`, `call` | what a row is; rows by name; a command with its arguments |
//! | | `run_state/`, `eval/` | the keyspace of a run; scripts on it |
//! | | `queries/` | `SCAN`, `INFO` and similar commands inside a script or a transaction |
//! | | `connection/`, `shared` | the state of one connection, and the state that all connections share |
//! | | `host/` | what commands need from the server |
//! | | `applications/`, `functions/` | logins of applications; libraries of functions |
//! | | `indexes/` | the definitions of indexes; a search at its client's server |
//! | | `cursors/` | the rows of aggregations that clients have yet to read |
//! | | `cache/`, `tracking/` | data limits and eviction; client-side caching |
//! | | `events/` | keyspace notifications |
//! | | `peers/` | messages, counts and clients of all servers |
//! | | `system_keys` | the keys in which servers store cluster-wide state |
//! | 1 | `script/`, `pubsub/` | Lua; this server's subscriptions |
//! | 0 | `waiters/`, `sentinel/` | decide which blocked client is woken, and which server is the master |
//! | | `base/`, `counts/` | errors, flags, limits of memory; counters |
//!
//! Below all of these, the crate `collections` defines the stored forms of lists, hashes, sets,
//! sorted sets and streams.
//!
//! The commands are those of Redis 7.4. Some replies still match Redis 7.0.
//! `docs/reference/redis-differences.md` lists the differences.

#[macro_use]
extern crate mutant;

mod applications;
mod base;
mod blocking;
pub mod cache;
mod call;
mod command;
mod commands;
mod connection;
mod copies;
mod counts;
mod cursors;
mod entry;
mod eval;
mod events;
pub mod functions;
pub mod host;
pub mod indexes;
mod peers;
mod pubsub;
mod queries;
mod requests;
mod run_state;
mod script;
mod sentinel;
mod server_commands;
mod shared;
#[cfg(feature = "mutants")]
pub mod simulation;
mod system_keys;
mod table;
mod tracking;
mod waiters;

pub use base::failure::{
    CROSS_SLOT, Failure, NOT_EXECUTED, Outcome, RESULT_GONE, TOO_MANY_CLIENTS, WRONG_TYPE,
};
pub use base::memory_limits::REPLY_LEN_MAX;
pub use base::run_time::RunTime;
pub use call::{Call, CallContext};
pub use collections::{PresentValue, Written};
pub use command::{Command, Merge, Wait};
pub use connection::clients::Endpoints;
pub use connection::permissions::NO_LOGIN;
pub use connection::session::Session;
pub use connection::stats::Meter;
pub use copies::pieces;
pub use counts::hits::Tally;
pub use cursors::Cursors;
pub use entry::receive::Accepted;
pub use host::{CURSOR_END, Facts, KeyPage, KeySearch, ProcessorTimes, ServerSettings, Traffic};
pub use peers::exchange::{Exchange, Peers, has_messages};
pub use peers::sentinel::Sentinel;
pub use pubsub::envelope::Notices;
pub use pubsub::subscriptions::Outlet;
pub use requests::forwarded::{OUTDATED, UNKNOWN_SOURCE};
pub use run_state::request::Request;
pub use run_state::run_records::Version;
pub use script::{SHORT_RUN_MAX, script_start_count, suspend_scripts};
pub use server_commands::all_keys::after_deletes;
pub use server_commands::cluster::hash_slot;
pub use shared::{Appearance, Shared};
pub use waiters::clients::Alarm;

pub use collections::stream::group::NAME_LEN_MAX as STREAM_NAME_LEN_MAX;
pub use record_names::FieldExpiry;

pub use self::{
    applications::{Directory, LocalApplication, SITE_CLOSED, Visit},
    base::memory_limits,
    connection::slow_log::{SLOW_COUNT_MAX, SlowEntry, SlowLog},
    copies::{copy_reads, piece_body},
    counts::database_counts::{Counted, Counts, DatabaseCounts, RECENT},
    counts::database_errors::{DatabaseErrors, KindCount},
    counts::error_kinds::ErrorKind,
    events::{KeyEvent, letters::all as event_letters},
    pubsub::space::OwnChannels,
    requests::run,
    system_keys::{EVICTION_KEY, LibraryKeys, peeked_value},
    tracking::registry::VersionOf,
};
