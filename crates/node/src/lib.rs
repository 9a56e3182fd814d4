//! A running server without a client protocol. It runs the state machines of [`cluster`], which
//! make all decisions. A standalone server is a cluster of one.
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
//! | `history/` | takes restore points, and reads records for a recorder |
//! | `scrub/` | reads all files now and then, and logs damage |
//! | `compaction/` | erases from the files what was deleted, when an operator asks |
//! | `feed/` | keyspace notifications: their setting, their delivery to all servers, and expiry |
//! | `cache/` | evicts keys, holds up writes at a limit, and finds hot keys |
//! | `metrics/` | counts and times, and what operators can ask |
//!
//! A [`Node`] ties these parts together. `clock` is the clock for leases, and [`wall_clock`] gives
//! the time of day. `simulation` lets the simulator replace both clocks, and decide which thread
//! runs.

#[macro_use]
extern crate mutant;

mod cache;
mod clock;
mod compaction;
mod ecs;
mod feed;
mod history;
mod host;
mod metrics;
mod node;
mod peer;
mod request;
mod scrub;
pub mod simulation;
mod storage;
pub mod wall_clock;

pub use cache::hot_keys::HotKey;
pub use compaction::{CompactionRefused, CompactionReport, CompactionStage};
pub use ecs::address::EcsAddress;
pub use ecs::old_programs::find_old_node;
#[doc(inline)]
pub use ecs::standalone::highest_epoch;
pub use feed::Subscribers;
pub use feed::setting::SettingError;
pub use host::lifecycle::End;
pub use host::start::Start;
pub use host::threads::Threads;
pub use metrics::{aside_folders, failed_requests, latencies, request_counts, sync_times};
pub use node::Node;
pub use peer::accept::{Accepted, PeerConnection};
pub use peer::broadcast::Broadcast;
pub use peer::fence::read_stamp;
pub use request::front_end::{Attempt, Client};
pub use request::key_pages::{CURSOR_END, KeyQuery, SlotKeys};
pub use request::multi_key::MultiKey;
pub use request::operations::{BATCH_COUNT_MAX, Operation, Program, Task};
pub use request::outcomes::{OperationOutcome, Outcomes};
pub use request::permitted_reads::KeyRead;
pub use request::pipeline::Pipeline;
pub use request::pool::Pool;
pub use scrub::ScrubSettings;
pub use scrub::report::VerifyReport;
pub use storage::adapter::NodeStorage;
pub use storage::backups::{Cut, CutProgress};
pub use storage::conversions::engine_slot;
pub use storage::descriptors;
pub use storage::disk_watch::DiskWatch;
pub use storage::expiring_fields::RemoveFields;
pub use storage::held_copy::{HeldCopy, Pass};
pub use storage::largest::{LARGEST_COUNT_MAX, LargeKey};
pub use storage::linked_copy::LinkedCopy;
pub use storage::metadata::{Metadata, MetadataError};
pub use storage::metadata_updates::StoppedNode;
pub use storage::sweeper::sweep_pause;

pub use self::{
    ecs::promotion, ecs::standalone, history::jobs::Prepared as PreparedHistory, peer::audience,
    request::front_end, request::listing::Listed, request::multi_key::MultiKeyJob,
    request::optimistic_reads, request::read_runs, request::server, storage::copies,
};
