//! Keeps the copies of each slot equal, so that an acknowledged write survives the loss of a
//! server. The protocol is PacificA's: the primary orders the writes, and commits each when all
//! members have it on disk (R10).
//!
//! A *secondary* is a server to which the primary sends its records: a replica or a learner. A
//! record is *pending* from its append until this server knows that it is committed. Then it is
//! *published*: entered in the keydir, where readers find it.
//!
//! | file | what it does |
//! |---|---|
//! | `local_slot`, `roles` | one slot on this server, and the role that the map gives it |
//! | `log`, `pending` | its records, until they are published |
//! | `primary`, `atomic_batches`, `waiters` | as a primary: new records, commits and replies |
//! | `direct_commits` | commits in a slot without secondaries |
//! | `early_replies`, `written` | answers relaxed writes before their commit, when all members have written them |
//! | `delayed_syncs` | lets relaxed records wait for a shared sync |
//! | `acknowledgements`, `secondary_progress` | what a primary knows of each secondary |
//! | `commit_points`, `floors` | tells secondaries what is committed, and what may be forgotten |
//! | `catch_up`, `reconciliation`, `leftovers` | makes copies equal when a session or an epoch begins |
//! | `transfer`, `throttle` | copies committed records to a learner, at a limited rate |
//! | `secondary`, `reports` | as a secondary: accepts records, and reports those that it holds |
//! | `sessions`, `session_state`, `window` | data connections, their order and their credit |
//! | `state` | the state that belongs to no single slot or peer |
//!
//! **Owns** `Replication`, each slot's `LocalSlot` and each peer's `Sessions`.
//!
//! **May call** `liveness/` and `membership/` with the messages and faults that concern them;
//! `requests/` to wake operations and to check a reply; `txn/` when a primary's term begins or
//! ends; `repair/` with its messages, and to ask whether a copy is intact; `lineage/` to ask
//! whether a restarted member's copy can be trusted.

mod acknowledgements;
mod atomic_batches;
mod catch_up;
mod commit_points;
mod delayed_syncs;
mod direct_commits;
mod early_replies;
mod floors;
mod leftovers;
mod local_slot;
mod log;
mod pending;
mod primary;
mod reconciliation;
mod reports;
mod roles;
mod secondary;
mod secondary_progress;
mod session_state;
mod sessions;
mod state;
mod throttle;
mod transfer;
mod waiters;
mod window;
mod written;

pub(crate) use local_slot::{LocalSlot, Phase, Primary, RoleNumber, RoleState, SlotEpoch};
pub(crate) use log::{Newest, is_published};
pub(super) use primary::Proposal;
pub(super) use secondary_progress::Secondary;
pub(super) use session_state::Sessions;
pub(super) use state::Replication;
pub(super) use window::{Credit, is_small};
