//! A running server without a client protocol. It runs the state machines of [`cluster`], which make
//! all decisions. A standalone server is a cluster of one.
//!
//! ```text
//!  a front end ─▶ pipeline (router) ─▶ links ─▶ another server
//!       │             └─▶ local ─┐                                     ┌─▶ peers: records for replicas
//!       └────────────▶ submit ◀──┘                                     ├─▶ ecs_connection
//!  peers, the ECS, ticks ─┴─▶ host ─▶ machine (a lock) ─▶ storage ─────┼─▶ metadata: maps
//!                                                                      └─▶ batch: outcomes
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `pipeline` | runs a connection's router |
//! | `pool` | lends memory to connections |
//! | `local`, `links` | execute its tries here, and forward them |
//! | `transactions`, `step_link` | run a request over several slots, and carry its steps |
//! | `broadcast`, `audience` | carry messages and hints to all other servers |
//! | `multi_key` | executes `txn` and `snapshot` of the line protocol as such requests |
//! | `permitted_reads`, `key_pages` | read keys, and list them, without the lock |
//! | `submit`, `inbox` | give operations to the state machine |
//! | `batch`, `operations` | collect their outcomes |
//! | `host`, `machine` | step the state machine, and execute its actions |
//! | `lock`, `turns` | decide who gets its lock next |
//! | `storage`, `immediate_commits`, `pending_pages` | connect it to the storage engine |
//! | `sync`, `unsynced_replies`, `sync_times` | sync, hold replies until then, and time syncs |
//! | `metadata` | stores the map and the cluster's number |
//! | `accept` | tells the connections of other servers apart |
//! | `peers`, `heartbeats`, `gossip` | serve them |
//! | `ecs_connection`, `ecs_welcome`, `ecs_address`, `standalone` | the ECS, and that of a server without one |
//! | `ecs_outage`, `unreachable_peers`, `accept_watch` | notice and log problems |
//! | `disk_watch`, `merge_report`, `descriptors` | watch the disk, log merges, and reserve file descriptors |
//! | `request_counts`, `latencies` | count and time requests |
//! | `failed_requests` | counts the requests that are refused or have an unknown outcome |
//! | `sweeper` | deletes the pages of collections that are gone |
//! | `backups` | copies the store, alone or as part of a cluster's backup |
//! | `queries` | answers questions about the cluster |
//! | `clock`, `wall_clock` | the clock of leases, and the time of day |
//! | `threads` | starts and stops the server |

#[macro_use]
extern crate mutant;

mod accept;
mod accept_watch;
#[doc(hidden)]
pub mod audience;
mod backups;
mod batch;
mod broadcast;
mod clock;
pub mod descriptors;
mod disk_watch;
mod ecs_address;
mod ecs_connection;
mod ecs_outage;
mod ecs_welcome;
pub mod failed_requests;
mod gossip;
mod heartbeats;
mod host;
mod immediate_commits;
mod inbox;
mod key_pages;
pub mod latencies;
mod links;
mod local;
mod lock;
mod machine;
mod merge_report;
mod metadata;
mod multi_key;
mod operations;
mod peers;
mod pending_pages;
mod permitted_reads;
mod pipeline;
mod pool;
mod queries;
pub mod request_counts;
mod standalone;
mod step_link;
mod storage;
mod submit;
mod sweeper;
mod sync;
pub mod sync_times;
mod threads;
mod transactions;
mod turns;
mod unreachable_peers;
mod unsynced_replies;
pub mod wall_clock;

pub use accept::{Accepted, PeerConnection};
pub use backups::{Cut, CutProgress};
pub use batch::{Batch, Outcome};
pub use broadcast::Broadcast;
pub use disk_watch::DiskWatch;
pub use ecs_address::EcsAddress;
pub use host::{End, Node};
pub use key_pages::CURSOR_END;
pub use local::{Attempt, Routable};
pub use metadata::{Metadata, MetadataError};
pub use multi_key::{COLLECTION_REASON, MultiKey};
pub use operations::{BATCH_COUNT_MAX, Operation, Program, Task};
pub use permitted_reads::KeyRead;
pub use pipeline::{Client, Pipeline};
pub use pool::Pool;
pub use standalone::highest_epoch;
pub use storage::{NodeStorage, engine_slot};
pub use sweeper::sweep_pause;
pub use threads::{Start, StoppedNode, Threads};
