//! The state machine of one server in a cluster. A server must keep every acknowledged write while
//! disks, connections and other servers fail. It does no I/O here, so that the simulator can test
//! this.
//!
//! [`Server::step`] takes an event and returns actions for the host to execute.
//!
//! | module | what it does |
//! |---|---|
//! | `server_machine` | the shared state, and which mechanism handles each event |
//! | `requests/` | reads, writes and updates of clients, and their waits |
//! | `replication/` | records, commits, and copies for other servers |
//! | `repair/` | repairs of damaged records, and comparisons of copies |
//! | `lineage/` | disks that were restored from old images, and copies that differ |
//! | `liveness/` | leases, heartbeats and failure detection |
//! | `membership/` | maps, requests to the ECS, changes of members, and the stop |
//! | `txn/` | locks, votes and commits of transactions |
//! | `history/` | restore points, and what is kept for a recorder |
//! | `events` | the events of writes, until they are sent |
//! | `disk` | what is durable, and whether the disk has failed |
//! | `peer` | another server |
//! | `quiet_slots` | the idle slots, which a query over all slots can skip |
//! | `slot_status` | the state of a slot, for tests and people |
//!
//! Each folder keeps its state in structs whose fields only it can see. In a folder, `pub(super)`
//! marks what its own files share, and `pub(crate)` what the other folders may call.
//!
//! **Owns** all state of a server but its records, which the host keeps in a
//! [`Storage`](crate::Storage).
//!
//! **May call** `execution_paths/` to run updates;
//! `map/` and `rules/`; `txn/` for the steps and records of transactions; `feed/` for
//! events; `history/` for a recorder's requests.

mod disk;
mod events;
mod history;
mod lineage;
mod liveness;
mod membership;
mod peer;
mod quiet_slots;
mod repair;
mod replication;
mod requests;
mod server_machine;
mod slot_status;
mod txn;

pub use lineage::{Notice, UnfinishedCopy};
pub use membership::LeaveObstacle;
pub use repair::Verification;
pub(crate) use replication::{LocalSlot, Newest};
pub use requests::{BatchCounts, ListMark, ListState, Waits};
pub(crate) use requests::{ChangeSize, OpenBatch, UNCOMMITTED};
pub use server_machine::{Identity, Server};
pub use slot_status::{Role, SlotStatus};
pub(crate) use txn::{Awaited, Intent};
pub use txn::{Mark, TransactionCounts};

/// Whether to check the invariants that cost too much in production. Tests have the feature
/// `mutants`.
const HAS_SLOW_CHECKS: bool = cfg!(any(debug_assertions, feature = "mutants"));
