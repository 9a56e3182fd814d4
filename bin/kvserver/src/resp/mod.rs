//! The front end for Redis's protocol. The crate `redis` knows the commands, and `node` executes them.
//!
//! | file | what it does |
//! |---|---|
//! | `session`, `connection` | a client: finds commands, and has the crate `redis` accept them |
//! | `window` | collects its requests, and executes them together |
//! | `output`, `replies` | send the node's replies in order, and in Redis's form |
//! | `key_by_key`, `collector` | execute a command in parts, and collect their replies |
//! | `job`, `member` | a request as the node sees it, and as a group does |
//! | `budget` | the thresholds of the ways of execution |
//! | `run_time`, `stored` | the time of its run, and the records at that time |
//! | `server`, `questions` | what commands such as `SCAN` need from this server, and from the others |
//! | `exact_count`, `scans` | count and list the keys of all servers |
//! | `forwarded`, `in_flight` | execute the requests that other servers forward |
//! | `link_requests`, `link_replies` | their form, and that of their replies |
//! | `compat/` | what only older servers need |
//! | `messages`, `events` | how messages, hints and events reach subscribers and other servers |
//! | `watchers`, `key_counts` | keep Sentinel's answers and `INFO keyspace` recent |
//! | `field_remover` | removes the expired fields of hashes |
//! | `scheduling` | the priority of clients' threads |
//! | `service` | the ports `--redis-port` and `--sentinel-port` |
//!
//! **Owns** the connections of Redis clients, the order and wording of their replies, and the form
//! of forwarded requests.
//!
//! **May call** the crates `redis` and `node`, `cache/` for eviction, and `memory/` for the size of
//! the machine.

mod budget;
mod collector;
mod compat;
mod connection;
mod events;
mod exact_count;
mod field_remover;
mod forwarded;
mod in_flight;
mod job;
mod key_by_key;
mod key_counts;
mod link_replies;
mod link_requests;
mod member;
mod messages;
mod output;
mod questions;
mod replies;
mod run_time;
mod scans;
mod scheduling;
mod server;
mod service;
mod session;
mod stored;
mod watchers;
mod window;

pub(crate) use budget::BudgetName;
pub(crate) use events::EventSubscribers;
pub(crate) use field_remover::FieldRemover;
pub(crate) use forwarded::ForwardedSession;
pub(crate) use key_counts::KeyCountCache;
pub(crate) use questions::peek;
pub(crate) use service::{Port, RedisService};
pub(crate) use session::RespSession;
pub(crate) use watchers::Watchers;
