//! The state machine of one server: its slots, peers and leases.
//!
//! [`Server::step`] takes an event and returns actions for the host to carry out.
//!
//! | file | what it does |
//! |---|---|
//! | `server_machine` | the state, and how it handles events |
//! | `clients` | reads and writes of clients |
//! | `execute` | updates: commands, transactions and scripts |
//! | `unreplicated` | writes to slots that no other server holds |
//! | `locks`, `votes` | transactions over several slots, as the primary of one |
//! | `cuts` | the moment of a cluster's backup |
//! | `defer`, `lease_waits` | operations that wait until their slot is served again |
//! | `credit`, `credit_queue` | writes that wait until their followers have room |
//! | `primary` | as a slot's primary: new records, commits |
//! | `catch_up` | as a primary: brings followers up to date at the start of a session or an epoch |
//! | `transfer` | as a primary: copies committed records to a learner, at a limited rate |
//! | `member_changes` | as a primary: requests promotions, hand-overs and removals |
//! | `follower` | as a slot's backup or learner |
//! | `sessions` | connections between servers, and the order of their messages |
//! | `heartbeat_links` | connections for heartbeats, and the clocks that these show |
//! | `beacons`, `standstill` | the messages that carry leases, and detection of paused clocks |
//! | `stalls` | servers that are heard and make no progress |
//! | `failure_detection` | accuses servers that are silent or stalled |
//! | `map_changes` | new maps: stored first, then applied |
//! | `ecs_requests` | registration and requests to the ECS |
//! | `stopping` | gives up its roles before the process ends |
//! | `loads`, `load_report` | reports each slot's stored bytes and operations to the ECS |
//! | `floors` | tombstones and request ids that may be forgotten |
//! | `damage` | copies that cannot be read as a whole |
//! | `slot_status` | the state of a slot, for tests and people |

pub(crate) mod liveness;
pub(crate) mod membership;
pub(crate) mod peer;
pub(crate) mod replica;
pub(crate) mod replication;
pub(crate) mod requests;
mod server_machine;
pub(crate) mod slot_set;
mod slot_status;
pub(crate) mod txn;

pub use crate::server::requests::wait_queue::Waits;
pub use crate::server::txn::backup_cuts::Mark;
pub use crate::server::txn::locks::TransactionCounts;
pub use server_machine::{Identity, Server};
pub use slot_status::{Role, SlotStatus};
