//! Takes a client's operation from its arrival until it has a reply or a record. On the way the
//! operation may have to wait for its slot, for a lock, or for *credit* (free space in the send
//! windows of the slot's secondaries). It must not overtake a write that it depends on.
//!
//! ```text
//! unreplicated ─▶ defer ─▶ credit ─▶ operation ─▶ reads, writes, execute, or a step in txn/
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `unreplicated` | the short path for slots that no other server holds |
//! | `defer`, `lease_waits`, `wait_queue` | waits until the slot is served again |
//! | `credit`, `credit_queue` | waits for credit, for a turn or for a locked key |
//! | `operation` | begins an operation |
//! | `reads` | gets, and the *permits* that let other threads read without the server's lock |
//! | `misses` | gets that find no value, which may be about to be renewed |
//! | `listing` | when the keys of a slot may be listed or counted |
//! | `writes` | puts and deletes |
//! | `execute` | updates: commands, transactions and scripts |
//! | `open_batch`, `sealing` | the writes of a slot that share one append, and when that happens |
//! | `repeats`, `packed_reply` | answers a repeated request with its first result |
//! | `full_disks` | which changes a full disk accepts |
//! | `overtaking` | keeps writes behind one that was refused |
//! | `state` | the queues, and how other folders wake them |
//!
//! **Owns** `Requests`: the operations that wait, the open batches, and the turn for scripts. Only
//! this folder gives permits.
//!
//! **May call** `replication/` to append records; `liveness/` for leases; `txn/` for locks and
//! steps; `membership/` for damage and whether a slot may be served.

mod credit;
mod credit_queue;
mod defer;
mod execute;
mod full_disks;
mod lease_waits;
mod listing;
mod misses;
mod open_batch;
mod operation;
mod overtaking;
mod packed_reply;
mod reads;
mod repeats;
mod sealing;
mod state;
mod unreplicated;
mod wait_queue;
mod writes;

pub(super) use credit::WAIT_MAX;
pub(crate) use full_disks::ChangeSize;
pub use listing::{ListMark, ListState};
pub(super) use misses::has_just_expired;
pub(crate) use open_batch::{OpenBatch, UNCOMMITTED};
pub(super) use operation::{Begun, ClientOperation};
pub use sealing::BatchCounts;
pub(super) use sealing::leaves_batches_open;
pub(super) use state::Requests;
pub use wait_queue::Waits;
