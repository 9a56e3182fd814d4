//! Keeps a copy with an old or a wrong history from replacing a good one (R100 to R103, R180,
//! R181).
//!
//! A disk that was restored from an image looks intact, so its server cannot know by itself that it
//! lacks acknowledged writes. Only another copy can show that.
//!
//! ```text
//! standing, map, storage ──facts──▶ verdict ──▶ requests to the ECS, a wait, or a folder aside
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `standing` | what this server knows of one copy, and how that changes |
//! | `facts` | reduces a copy and its slot to booleans and small enums |
//! | `verdict` | the one function that decides what becomes of a copy |
//! | `duties` | executes the verdicts |
//! | `committed` | finds the newest committed record, and the end of a primary's log |
//! | `tails` | finds out whether a copy's last pending records may still take effect |
//! | `gaps` | remembers which lsns a restarted primary has skipped, for recorders |
//! | `aside` | asks the host to set the files aside before a copy is dropped |
//! | `comparisons` | remembers which replicas differ from their primaries |
//! | `waits` | lists the copies that wait, for the status and the log |
//! | `notice` | what the host logs |
//! | `state` | the state that belongs to no single copy |
//!
//! **Owns** `Lineage`, and each copy's `CopyStanding`.
//!
//! **May call** `replication/` for a copy's log, and to send messages; `membership/` to request
//! changes; `repair/` to start a comparison; `liveness/` to find out which peers are heard.

mod aside;
mod committed;
mod comparisons;
mod duties;
mod facts;
mod gaps;
mod notice;
mod standing;
mod state;
mod tails;
mod verdict;
#[cfg(test)]
mod verdict_tests;
mod waits;

pub use notice::Notice;
pub(super) use standing::CopyStanding;
pub use standing::UnfinishedCopy;
pub(super) use state::Lineage;
