//! A running server without a client protocol. It runs the state machines of [`cluster`], which make
//! all decisions. A standalone server is a cluster of one.
//!
//! ```text
//!  a front end ─▶ request/ ─▶ peer/: forwarded to another server
//!                    │
//!                    ▼                          ┌─▶ storage/: records, syncs, maps
//!  peer/, ecs/ ─▶ host/: the state machine ─────┼─▶ peer/: records for replicas
//!                                               └─▶ ecs/: registrations, accusations
//! ```
//!
//! | folder | what it does |
//! |---|---|
//! | `request/` | takes a client's request to its primary, here or elsewhere, and back |
//! | `host/` | runs the state machine: its lock, its actions, and the server's threads |
//! | `peer/` | the connections with other servers |
//! | `ecs/` | the connections to the ECS, and the ECS of a standalone server |
//! | `storage/` | the storage engine, syncs, metadata and backups |
//! | `scrub/` | reads all files now and then, and logs damage |
//! | `feed/` | keyspace notifications: their setting, their way to all servers, and expiry |
//! | `cache/` | evicts keys, holds up writes at a limit, and finds hot keys |
//! | `metrics/` | counts and times, and what operators can ask |
//! | `compat/` | released functions that the servers no longer call |
//!
//! A [`Node`] holds them together. `clock` is the clock of leases, and [`wall_clock`] the time of day.
//! `simulation` lets the simulator replace both, and decide which thread runs.

#[macro_use]
extern crate mutant;

mod cache;
mod clock;
mod compat;
mod ecs;
mod feed;
mod host;
mod metrics;
mod node;
mod peer;
mod request;
mod scrub;
#[doc(hidden)]
pub mod simulation;
mod storage;
pub mod wall_clock;

pub use cache::hot_keys::HotKey;
pub use ecs::address::EcsAddress;
#[doc(hidden)]
pub use ecs::standalone;
#[doc(inline)]
pub use ecs::standalone::highest_epoch;
pub use feed::Subscribers;
pub use feed::setting::SettingError;
pub use host::lifecycle::End;
pub use host::start::Start;
pub use host::threads::Threads;
pub use metrics::{failed_requests, latencies, request_counts, sync_times};
pub use node::Node;
pub use peer::accept::{Accepted, PeerConnection};
#[doc(hidden)]
pub use peer::audience;
pub use peer::broadcast::Broadcast;
pub use request::batch::{Batch, Outcome};
pub use request::key_pages::CURSOR_END;
#[doc(hidden)]
pub use request::listing::Listed;
pub use request::multi_key::{COLLECTION_REASON, MultiKey};
pub use request::operations::{BATCH_COUNT_MAX, Operation, Program, Task};
#[doc(hidden)]
pub use request::optimistic_reads;
pub use request::permitted_reads::KeyRead;
pub use request::pipeline::Pipeline;
pub use request::pool::Pool;
#[doc(hidden)]
pub use request::read_runs;
pub use request::routable::{Attempt, Client, Routable, ScriptSettings};
pub use scrub::ScrubSettings;
pub use scrub::report::VerifyReport;
pub use storage::adapter::{NodeStorage, engine_slot};
pub use storage::backups::{Cut, CutProgress};
#[doc(hidden)]
pub use storage::copies;
pub use storage::descriptors;
pub use storage::disk_watch::DiskWatch;
pub use storage::expiring_fields::RemoveFields;
pub use storage::held_copy::{HeldCopy, Pass};
pub use storage::metadata::{Metadata, MetadataError};
pub use storage::metadata_updates::StoppedNode;
pub use storage::sweeper::sweep_pause;
