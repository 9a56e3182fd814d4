//! Keeps the copies of each slot equal, as in PacificA. A *follower* is a replica or a learner.
//!
//! | file | what it does |
//! |---|---|
//! | `replica`, `roles` | one slot on this server, and the role that the map gives it |
//! | `log`, `pending` | its records, until they are published |
//! | `primary`, `atomic_batches`, `waiters` | as a primary: new records, commits and replies |
//! | `direct_commits` | commits in a slot without followers |
//! | `acknowledgements`, `follower_progress` | what a primary knows of each follower |
//! | `commit_points`, `floors` | tells followers what is committed, and what may be forgotten |
//! | `catch_up`, `reconciliation`, `leftovers` | makes copies equal when a session or an epoch begins |
//! | `transfer`, `throttle` | copies committed records to a learner, at a limited rate |
//! | `follower`, `reports` | as a follower: takes records, and reports those that it holds |
//! | `sessions`, `session_state`, `window` | data connections, their order and their credit |
//! | `state` | the state that belongs to no single slot or peer |
//!
//! **Owns** `Replication`, each slot's `Replica` and each peer's `Sessions`.
//!
//! **May call** `compat/`; `liveness/` and `membership/` with the messages and faults that concern them;
//! `requests/` to wake operations and to check a reply; `txn/` when a primary's term begins or
//! ends; `repair/` with its messages, and to ask whether a copy is whole; `lineage/` to ask whether
//! a restarted member's copy can be trusted.

mod acknowledgements;
mod atomic_batches;
mod catch_up;
mod commit_points;
mod direct_commits;
mod floors;
mod follower;
mod follower_progress;
mod leftovers;
mod log;
mod pending;
mod primary;
mod reconciliation;
mod replica;
mod reports;
mod roles;
mod session_state;
mod sessions;
mod state;
mod throttle;
mod transfer;
mod waiters;
mod window;

pub(super) use follower_progress::Follower;
pub(crate) use log::{Newest, is_published};
pub(super) use primary::Proposal;
pub(crate) use replica::{Phase, Primary, Replica, RoleNumber, RoleState, SlotEpoch};
pub(super) use session_state::Sessions;
pub(super) use state::Replication;
pub(super) use window::{Credit, is_small};
