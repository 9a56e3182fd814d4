//! The coordinator: the state machine of the ECS. It decides which servers are on the ring and which hold each slot.
//!
//! [`Coordinator::step`] handles one event and returns actions. Each decision is one [`Entry`] and
//! makes one new version of the map. The state machine applies the decision at once, and asks the
//! host to make it durable before any later action. Then the state machine replies to the request
//! and sends the changes to the other servers.
//!
//! ```text
//! event ─▶ draft of a decision ─▶ rules ─▶ Log ─▶ map ─┐        (then once more for the decisions that follow from it:
//!                                                      │         absent servers, learners)
//!                       Answer, Registered, Push ◀─────┘
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `coordinator_machine` | the state, and how it handles an event |
//! | `event` | events, actions and settings |
//! | `register`, `request` | registrations of servers, and their requests for changes |
//! | `command` | operators' commands |
//! | `founding` | the first members of a new cluster's slots |
//! | `slot_changes` | the changes that one slot's members can go through |
//! | `mark_changes`, `differences` | the marks of copies that are absent, ahead or different, and how operators see them |
//! | `learners`, `copy_quota` | assigns and abandons learners, and takes absent servers off the ring |
//! | `pinning` | the placements of databases, and the primaries of pinned databases |
//! | `recover` | recovery of slots whose members are all lost |
//! | `departures` | servers that ask to leave or are replaced, and the copies that a write needs |
//! | `server_names` | which server an operator means by an address |
//! | `elastic` | decides whether the ring should grow, shrink or be rebalanced: a pure function |
//! | `scale` | executes or suggests the steps that `elastic` decides |
//! | `full_disks` | servers whose disks stay full |
//! | `free_space` | copies that wait for free space |
//! | `zones` | the zones by which copies are placed |
//! | `spawn` | server processes that the host starts and stops |
//! | `draft`, `check`, `journal` | a decision that is being prepared, the invariants it must keep, and its line in the log |
//! | `status` | what operators see: servers, moves, zones, waits and health |
//! | `memory` | what is durable besides the map |
//! | `outgoing` | sends replies and new maps at the end of a step |
//! | `peers`, `ring_planner` | connections and loads, which a restart forgets |
//!
//! Only the map and the [`Memory`] are durable. Everything else (connections, request numbers,
//! loads, the ages of learners) starts afresh after each election.
//!
//! Based on PacificA's configuration manager (Lin et al., 2008, section 2.2).
//!
//! **Owns** the newest map, and what the ECS knows of each server.
//!
//! **May call** `map/` and `rules/`.

mod check;
mod command;
mod coordinator_machine;
mod copy_quota;
mod departures;
mod differences;
mod draft;
pub mod elastic;
mod error;
mod event;
mod founding;
mod free_space;
mod full_disks;
mod journal;
mod learners;
mod levels;
mod mark_changes;
mod memory;
mod outgoing;
mod peers;
mod pinning;
mod recover;
mod register;
mod request;
mod ring_planner;
mod scale;
mod server_names;
mod slot_changes;
pub mod spawn;
mod status;
mod zones;

pub use coordinator_machine::Coordinator;
pub use differences::Difference;
pub use error::Error;
pub use event::{
    Action, Answer, Command, ConnectionId, Entry, Event, Settings, SurvivingCopies, Ticket,
};
pub use free_space::{Shortage, Space};
pub use journal::snapshot_of;
pub use memory::Memory;
pub use pinning::placements::PlacementRefusal;
pub use pinning::preferred_primaries::WriteRounds;
pub use recover::{Holder, Recovery};
pub use register::Objection;
pub use scale::{Decided, Next};
pub use server_names::Preference;
pub use status::activity::{Activity, ServerUse};
pub use status::applications::{
    ApplicationStats, ApplicationStatus, Gathered, LargeCollection, QuotaStatus, SlowCommand,
};
pub use status::common_errors::CommonError;
pub use status::databases::{DatabaseStatus, UnownedDatabase};
pub use status::group::{GroupStatus, NodeRole, NodeStatus};
pub use status::health::Health;
pub use status::history::HistoryStatus;
pub use status::indexes::IndexStatus;
pub use status::moves::Moves;
pub use status::pinned::PinnedStatus;
pub use status::waits::{Loss, WaitStatus};
pub use status::zones::ZoneStatus;
pub use status::{
    AsideFolder, Move, Plan, PlannedCommand, ServerStatus, Share, SlotsStatus, Source, Status,
    WholeMap,
};
