//! The simulated processes, disks and network around the production state machines.
//!
//! | file | stands in for |
//! |---|---|
//! | `node`, `gather`, `reads`, `write_calls` | a server's process and its threads |
//! | `disk`, `engine`, `watch` | its storage: a model, or the production engine; a check of what permits cover |
//! | `published` | that storage, for reads without the lock |
//! | `reserve` | the writes that the model still accepts when it is full |
//! | `memory` | its memory, where that has a limit |
//! | `network`, `links`, `heartbeats`, `gossip` | its connections with other servers |
//! | `feed` | its feed of events, and a subscriber |
//! | `asks`, `connection` | its connections with clients |
//! | `ecs`, `group/` | a bare coordinator, or the nodes of a replicated ECS |
//!
//! The following production code also makes decisions, but is not simulated. Each item names the
//! decision, its code, and the tests that cover it instead:
//!
//! * When writes wait in the inbox for a sync, when a sync begins (R92), and how a server orders
//!   the attempts that it receives. Code: `node/src/host`, `storage/sync.rs`, `request/local.rs`
//!   and `request/ordered_reads.rs` in a cluster, where the simulator has hosts of its own. Tests:
//!   `tests/redis/routing.rs`, `tests/redis/transactions.rs`, `tests/exclusive/transactions.rs`,
//!   the fault suite.
//! * Which thread gets the lock next, and when the accept loop has stalled. Code:
//!   `node/src/host/lock.rs`, `turns.rs`, `accept_watch.rs`. Tests: unit tests,
//!   `tests/cluster/liveness.rs`, `tests/cluster/failing_copies.rs`.
//! * When a link is dialled, refused or given up. Code: `node/src/peer` without `audience.rs`,
//!   `node/src/ecs/connection.rs`. Tests: `tests/cluster`, the fault suite.
//! * Whether a restarted member may have lost records. Code: `node/src/storage/metadata.rs`. Tests:
//!   unit tests, `tests/cluster/failing_copies.rs`.
//! * Which pages to sweep while primaries change. Code: `node/src/storage/sweeper.rs` in a cluster.
//!   Tests: `tests/redis/sweeps.rs`.
//! * Which values to expire, and when a standalone server sends its events. Code: `node/src/feed`.
//!   Tests: `tests/redis/events.rs`.
//! * When a round of eviction runs, how reports travel, and which writes wait. Code:
//!   `execution/src/cache`, `node/src/cache`. Tests: `tests/redis/eviction`.
//! * When a connection is closed, how confirmations travel, how a removal or a copy finds the keys,
//!   and the placements and libraries of a sibling. Code: `redis/src/applications`,
//!   `execution/src/delivery` and `transfer/src/admin`, where the simulator has hosts of its own.
//!   Tests: `tests/applications`.
//! * Which client gets an invalidation, and after which reply. Code: `redis/src/tracking`. Tests:
//!   `tests/redis/tracking.rs`.
//! * When files are read and copies compared, and how long a backup waits for a repair. Code:
//!   `node/src/scrub`, `node/src/storage/backup_repairs.rs`. Tests: unit tests,
//!   `tests/cluster/damage.rs`.
//! * The cut of a cluster's backup, and the attempts to take a backup's snapshot. Code:
//!   `node/src/storage/backups.rs`, `transfer/src/sources/cluster`. Tests:
//!   `tests/operations/backups_of_transactions.rs`, `tests/operations/history/one_file.rs`.
//! * How long links wait, which databases are caches, and how a restore point becomes a store.
//!   Code: `node/src/history/restore_points.rs`, `node/src/peer/restore_point_links.rs`,
//!   `transfer/src/histories`; any restore point of a standalone server. Tests:
//!   `tests/operations/history`.
//! * Which request waits for memory. Code: large values and quotas in `node/src/request` and `net`.
//!   Tests: `tests/redis/memory.rs`, `tests/exclusive/client_memory`,
//!   `crates/net/tests/readers.rs`.
//! * Which requests run together, and when their replies are sent. Code: `execution/src/clients`,
//!   `execution/src/lines`. Tests: `tests/redis/pipelines`, `tests/server`, `bin/kvserver/tests`.
//! * When a server continues to read from a link. Code: `execution/src/forwarded`. Tests:
//!   `tests/exclusive/groups.rs`, the fault suite.
//! * When a run asks the servers, and when it becomes long. Code: `redis/src/queries`,
//!   `redis/src/script/deadline.rs`, `node/src/request/lock_keeper.rs`. Tests: `tests/redis/execution_paths`.
//! * How waits reach primaries; simulated blocked clients have a model of the store. Code:
//!   `node/src/request/waits.rs`. Tests: `cluster/tests/machine/execution_paths.rs`, `tests/redis/execution_paths`.
//! * Which server Sentinel clients get. Code: `redis/src/sentinel`, `redis/src/peers`. Tests: unit
//!   tests, `tests/redis/failover.rs`.
//! * What `WAITAOF` reports after a relaxed write, and when a server learns the setting. Code:
//!   `execution/src/servers/relaxed_writes.rs`, `node/src/cache/relaxed.rs`. Tests: the tests with
//!   real processes.
//! * Which answers of a search count, and which index is unloaded. Code: `execution/src/indexes`,
//!   `execution/src/servers/search_rounds.rs`. Tests: unit tests, `tests/documents/search`.
//! * When keys are counted. Code: `execution/src/servers/key_counts.rs`. Tests:
//!   `tests/redis/one_redis.rs`.
//! * Whether a script would bring back a value that expired during its run. Code: the check of
//!   expiry in `redis/src/run_state/run_records.rs`. Tests: `tests/cluster/clocks.rs`.
//! * How long a stop waits for workers. Code: `kvserver/src/running.rs`,
//!   `redis/src/waiters/last_pop.rs`. Tests: a unit test, `tests/redis/failover.rs`.
//! * When a stop, a time-out or a limit closes a connection. Code: `kvserver/src/shutdown.rs`,
//!   `net`. Tests: `crates/net/tests`, `tests/cluster/restarts.rs`, `tests/exclusive/restarts.rs`.
//! * Whether a removed file may be truncated. Code: `bitcask/src/disk/gradual_removal.rs`. Tests:
//!   unit tests on the real disk.
//! * Whether a server meets a node that is too old (R155). Code: `node/src/ecs/old_programs.rs`.
//!   Tests: `tests/released`.
//! * What a node's folder holds, which map `rebuild` takes, and whom `recover` asks. Code:
//!   `bin/ecs`. Tests: its own tests, `tests/cluster/ecs_group.rs`, `tests/cluster/lost_copies.rs`.
//! * Which server to ask, and when to try again. Code: `crates/client`. Tests: its own tests, the
//!   fault suite.
//!
//! **Owns** the state machines, their disks, and the messages in flight.
//!
//! **May call** `check/` after each step, `workloads/` with replies, and `faults/` to learn what is
//! broken.

pub mod asks;
pub mod connection;
pub mod disk;
pub mod ecs;
pub mod engine;
pub mod feed;
pub mod gather;
pub mod gossip;
pub mod group;
pub mod heartbeats;
pub mod links;
pub mod memory;
pub mod network;
pub mod node;
pub mod published;
pub mod reads;
mod reserve;
pub mod watch;
mod write_calls;
