//! A server in a cluster, or a standalone server. It runs [`cluster::Server`], the state machine that makes all decisions.
//!
//! ```text
//!  clients' lines ─▶ session ─▶ submit ───┐                            ┌─▶ peers: connections with other servers
//!  peers' lines ───▶ peers ───────────────┤                            ├─▶ ecs_connection: one connection
//!  the ECS's lines ─▶ ecs_connection ─────┼─▶ host ─▶ machine (a lock) ─┼─▶ metadata: maps are on disk before they are in force
//!  ticks, ends of syncs ──────────────────┘                            └─▶ replies to clients
//! ```
//!
//! Files import only files in the same line of this table or above it:
//!
//! | file | what it does |
//! |---|---|
//! | `clock` | the clock of leases |
//! | `turns`, `patience` | who gets the machine's lock next; how long a command waits |
//! | `heartbeat_state` | the heartbeat connections, behind a small lock |
//! | `metadata` | stores the map and the cluster's number on disk |
//! | `operations` | clients' operations inside the machine, and their replies |
//! | `unsynced_replies` | holds replies back until the disk has synced |
//! | `immediate_commits` | writes records that need no other server |
//! | `storage` | connects the machine to the storage engine |
//! | `standalone` | the ECS of a server that runs without one |
//! | `machine` | steps the machine and sorts its actions |
//! | `client_requests`, `inbox` | requests on their way to the machine |
//! | `ecs_outage`, `unreachable_peers`, `accept_watch` | notice and log problems |
//! | `ecs_connector`, `gossip_state`, `syncer` | state of the files with similar names below |
//! | `host` | the server itself: gives the machine events and carries out its actions |
//! | `lock` | waits for the machine's lock |
//! | `permitted_reads` | reads keys without the machine's lock |
//! | `queries` | answers questions about the cluster |
//! | `submit` | gives clients' requests to the machine |
//! | `sync` | decides which thread syncs |
//! | `peers`, `ecs_connection`, `gossip` | connections with other servers and the ECS |
//! | `heartbeats` | sends and receives heartbeats, without the machine's lock |
//! | `redis/` | connections of Redis clients |
//! | `first_line` | tells the connections of clients from those of servers |
//! | `session` | the connection of a client that sends lines |
//! | `threads` | starts and stops the server and its threads |

mod accept_watch;
mod backups;
mod client_requests;
pub(crate) mod clock;
mod ecs_connection;
mod ecs_connector;
mod ecs_outage;
mod first_line;
mod gossip;
mod gossip_state;
mod heartbeat_state;
mod heartbeats;
mod host;
mod immediate_commits;
mod inbox;
mod lock;
mod machine;
mod metadata;
mod operations;
mod patience;
mod peers;
mod permitted_reads;
mod queries;
mod redis;
mod session;
mod standalone;
mod storage;
mod submit;
mod sync;
mod syncer;
mod threads;
mod turns;
mod unreachable_peers;
mod unsynced_replies;

pub(crate) use self::first_line::ClusterService;
pub(crate) use self::host::{End, Node};
pub(crate) use self::metadata::Metadata;
pub use self::metadata::MetadataError;
pub(crate) use self::redis::service::RedisService;
pub(crate) use self::standalone::highest_epoch;
pub(crate) use self::threads::{Start, Threads};
