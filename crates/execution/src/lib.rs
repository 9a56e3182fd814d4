//! Executes requests in both protocols, from the bytes that a connection reads to the reply.
//!
//! This crate is internal to `kvserver`. Its API is unstable: any release may change all of it.
//!
//! ```text
//! a Redis client ──▶ clients/ ───┐
//! another server ──▶ forwarded/ ─┴─▶ request/ ─▶ the crate `node` ─▶ a run of the crate `redis`
//! a line client ───▶ lines/ ───────────────────▶ the crate `node`
//! ```
//!
//! | where | what it does |
//! |---|---|
//! | `clients/`, `lines/` | the connections of Redis clients, and of the line protocol |
//! | `forwarded/` | the links on which other servers forward requests |
//! | `request/` | chooses a Redis request's execution path, and runs the request on records |
//! | `servers/` | cluster-wide queries for `SCAN`, `INFO` and similar commands |
//! | `wire/` | the wire format of errors, and of forwarded requests and their replies |
//! | `delivery/` | delivers the cluster's settings, such as passwords and closings, to this server |
//! | `cache/` | the eviction rounds |
//! | `indexes/` | this server's indexes, and its answers to searches |
//! | `activity/` | reports for operators on each database and application |
//! | `context/` | the state that all connections share |
//! | `subscribers` | delivers keyspace events and invalidations to clients |
//! | `field_remover` | removes expired hash fields, using ordinary requests |
//!
//! `docs/internals/request-paths.md` follows four requests through these files.

pub mod activity;
mod cache;
mod clients;
mod context;
mod delivery;
mod field_remover;
mod forwarded;
mod indexes;
mod lines;
mod recycle;
mod request;
mod servers;
mod subscribers;
mod wire;

pub use cache::rounds::Evictor;
pub use clients::session::{Port, RespSession};
pub use context::connection_limit::ConnectionLimit;
pub use context::database_use::DatabaseUse;
pub use context::facts::ServerFacts;
pub use context::history_watch::HistoryWatch;
pub use context::idle_timeouts::IdleTimeouts;
pub use context::key_count_cache::KeyCountCache;
pub use context::memory::{MemoryGauge, MemoryMetrics};
pub use context::server_context::ServerContext;
pub use context::shared_delivery::SharedDelivery;
pub use context::shared_rounds::SharedRounds;
pub use context::site_mark::SiteMark;
pub use delivery::thread::SettingsDelivery;
pub use field_remover::FieldRemover;
pub use forwarded::admission::Admission;
pub use forwarded::session::ForwardedSession;
pub use indexes::registry::LocalIndexes;
pub use indexes::thread::Indexer;
pub use lines::info;
pub use lines::session::LineSession;
pub use request::budget::BudgetName;
pub use servers::handle::exchange_of;
pub use servers::key_counts::report_key_counts;
pub use subscribers::EventSubscribers;

// The simulator runs these without a node.
pub use request::job::{EndWatch, Job};
pub use wire::link_reply::LinkReply;
pub use wire::link_requests::Tag;
