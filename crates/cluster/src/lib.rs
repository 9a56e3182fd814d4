//! The decision logic of a Ringcask cluster, as state machines without sockets, threads, clocks or disks.
//!
//! ```text
//!  clients, peers, the ECS, clock, disk            (a process, or the simulator)
//!        │ events                    ▲ actions
//!        ▼                           │
//!   Server::step(now, event, storage, actions)         one kvserver
//!   Heartbeats::beat(now, vitals)                      one kvserver: signs of life, beside the Server
//!   Router::step(now, event, view, actions)            one client connection: order, forwarding, retries
//!   Transaction::step(now, event, view, actions)       one request over several slots: locks, votes, commit
//!   Coordinator::step(now, event, actions)             the ECS
//!   LeaderSearch::step(now, event, actions)            one kvserver: which node of the ECS it speaks to
//!   Gossip::step(now, event, actions)                  one kvserver: live servers, newer maps, and loads
//! ```
//!
//! * A [`Map`] says which servers hold each slot. Only the [`coordinator`] changes it. Servers
//!   request changes, and a request succeeds only if it names the slot's current epoch.
//! * A [`Server`] holds slots as primary, replica or learner. Replication follows PacificA (Lin et
//!   al., 2008), and reads at replicas follow CRAQ (Terrace and Freedman, 2009).
//! * [`gossip`] spreads hints between servers. Nothing depends on them for safety.
//! * The rules that keep the promises of `docs/internals/promises.md` are small functions in `rules/`.
//!
//! | folder | what it has |
//! |---|---|
//! | `server/` | one server: requests, replication, liveness, membership, locks and votes |
//! | `router/` | routes one connection's commands to their primaries |
//! | `txn/` | the coordinator of a transaction, its steps and its records |
//! | `execution_paths/` | the three execution paths of a request, and the choice among them |
//! | `feed/` | delivers the events of keyspace notifications to all servers |
//! | `history/` | restore points, and the requests of a recorder |
//! | `coordinator/` | the decisions of the ECS |
//! | `gossip/` | hints between servers |
//! | `map/` | the map and its changes |
//! | `lines/` | messages as lines of text |
//! | `rules/` | the rules of the design |
//!
//! `docs/internals/request-paths.md` follows requests through these state machines.
//!
//! Everything is deterministic: no code iterates over a hash map, and random numbers come from a given seed. So a simulated run can be
//! repeated from its seed. With the feature `mutants`, tests break one rule at a time and check that the simulator notices.
//!
//! The coordinator knows nothing of the ECS's nodes. The crate `consensus` replicates its decisions.

#[macro_use]
extern crate mutant;

mod clocks;
mod config;
pub mod coordinator;
mod event;
pub mod execution_paths;
pub mod feed;
pub mod fence;
pub mod gossip;
mod heartbeats;
pub mod history;
pub mod leader_search;
pub mod lines;
mod map;
pub mod memory_limit;
mod message;
#[cfg(feature = "mutants")]
mod mutants;
mod pauses;
mod pending_keys;
mod permit;
mod request_id;
pub mod router;
mod rules;
pub mod server;
mod slot_copies;
mod storage;
mod storage_types;
mod sweep;
pub mod txn;
mod types;
mod update;
mod write;

pub use clocks::{AgreedTime, SKEW_MAX_MS};
pub use config::{Config, ConfigError};
pub use event::{
    Action, Ask, Cause, Condition, Deadline, Event, Link, OpId, PageTicket, ReadTicket, Refusal,
    Reply, StopReason, WriteOutcome,
};
pub use heartbeats::Heartbeats;
pub use history::backup_label::BackupLabel;
pub use map::feature::Feature;
pub use map::level::{Guarded, Level};
pub use map::listed::{Server as ServerInfo, Slot, Standing};
pub use map::marks::{CopyState, LogEnd, Mark, Marks};
pub use map::names::{Endpoint, EndpointError, Names};
pub use map::placements::{Placements, SharedPlacements};
pub use map::zone::{Zone, ZoneError};
pub use map::{Delta, DeltaError, Map};
pub use message::{
    Beacon, Change, CommitPoint, CopyReport, FromEcs, Heartbeat, HeartbeatHandshake, ListRequest,
    Listing, Message, RecordName, RepairMessage, RequestEntry, SlotMessage, State, SyncTimes,
    ToEcs, Vitals, Wait, WaitReport,
};
#[cfg(feature = "mutants")]
pub use mutant::is_planted;
#[cfg(feature = "mutants")]
pub use mutants::{
    APPLICATION_MUTANTS, CACHE_MUTANTS, COLLECTION_MUTANTS, ELASTIC_MUTANTS, EXPIRY_MUTANTS,
    FEED_MUTANTS, GOSSIP_MUTANTS, GROUP_COMMIT_MUTANTS, GROUP_MUTANTS, HISTORY_MUTANTS,
    LINEAGE_MUTANTS, LISTING_MUTANTS, MEMORY_MUTANTS, MUTANTS, OPEN_BATCH_MUTANTS,
    PLACEMENT_MUTANTS, Planted, RELAXED_MUTANTS, REPAIR_MUTANTS, STANDALONE_MUTANTS,
    STANDBY_MUTANTS, TRANSACTION_MUTANTS,
};
pub use permit::{PermitSnapshot, Permits};
pub use record_names::Pinned;
pub use router::write_counts::WriteCounts;
pub use server::{
    BatchCounts, Identity, ListMark, ListState, Notice, Role, Server, SlotStatus,
    TransactionCounts, Verification, Waits,
};
pub use server::{LeaveObstacle, UnfinishedCopy};
pub use slot_copies::SlotCopy;
pub use storage::Storage;
pub use storage_types::{Entry, Page, PendingInfo, Position, Refused};
pub use sweep::{CutSweep, Owner, Sweep};
pub use types::{
    Bytes, Epoch, Incarnation, Lsn, Number, Record, Request, ServerId, Session, SlotId, SlotLoad,
    Time, Version,
};
pub use update::{Compute, Current, NewState, Purpose, Records, Update};
pub use write::{Durability, Write};

pub use self::{
    map::replica_sets::ReplicaSet, map::slot_set::SlotSet, rules::expiry::has_just_expired,
    update::Extent,
};
