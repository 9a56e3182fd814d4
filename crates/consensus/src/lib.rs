//! The replicated ECS: nodes that agree on the coordinator's decisions by Raft. A single ECS is a
//! group of one.
//!
//! [`Node::step`] is a state machine without I/O. Only the leader runs a
//! [`Coordinator`](cluster::coordinator::Coordinator). The log holds the coordinator's decisions,
//! and servers learn of a decision only after a majority of the nodes has it on disk.
//!
//! ```text
//!   servers, operators ──▶ coordinator ──decisions──▶ Raft ◀──▶ other nodes
//!           ▲                   │ replies               │ Store, then Stored
//!           └──── in order ── queue ◀──committed── state (map, nodes)
//! ```
//!
//! | module | |
//! |---|---|
//! | `node`, `event` | the state machine, with its events and actions |
//! | `ready` | drives the crate `raft`: time, messages, syncs, committed entries |
//! | `leader` | runs the coordinator, and holds back its output until that is committed |
//! | `servers` | connections of servers |
//! | `founding` | how empty nodes with the same flags found a cluster |
//! | `greetings`, `reconfigure` | how nodes find each other; who joins, votes and leaves |
//! | `members`, `state` | the membership and the committed state, which log entries change |
//! | `log`, `stored` | the log in memory, and in the folder (RCECS2) |
//! | `message` | messages between nodes, and the checks that keep invalid ones from `raft` |
//! | `status` | the group's status for operators |
//!
//! The rules are R32 to R39 and R83 of `docs/internals/ecs.md`. Raft is from Ongaro's thesis (2014), as TiKV's crate
//! implements it.
//!
//! Raft sends a heartbeat every 3 ticks. Pre-vote keeps a returning node from deposing the leader,
//! and a leader that does not hear from a majority steps down.

#[macro_use]
extern crate mutant;

mod error;
mod event;
mod founding;
mod greetings;
mod leader;
mod log;
mod members;
mod message;
mod node;
mod ready;
mod reconfigure;
mod servers;
mod state;
mod status;
mod stored;

pub use error::{Damage, Stop};
pub use event::{Action, Event, Outcome, Settings, Write};
pub use members::{Members, NodeId};
pub use message::{MESSAGE_LEN_MAX, Message};
pub use node::Node;
pub use state::State;
pub use stored::{FORMAT, Stored};
