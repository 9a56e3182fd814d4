//! Keeps an outdated or divergent copy of a slot from replacing a good copy (R100 to R103, R180,
//! R181). A copy's *history* is its writes, in their order.
//!
//! A disk that was restored from an old *image* (a snapshot of the disk) looks intact, so its
//! server cannot know by itself that it lacks acknowledged writes. Only another copy can show that.
//!
//! So a restarted member is *unconfirmed* until a serving primary accepts it, or until it begins to
//! serve. Before an unconfirmed primary serves, the ECS stores where the primary's log ends, and
//! *marks* the copies of removed members as unchecked in the map. When the server of such a copy
//! returns, it *checks* the copy: it reports whether the copy is *ahead*, with committed records
//! beyond that end. If so, the primary may *give way*, which makes that server the primary. Pending
//! records beyond that end are the copy's *tail*. A copy that loses is *set aside* in a separate
//! folder before it is dropped.
//!
//! Two kinds of copies may have *holes*, which are missing records before the end of the log. An
//! *unfinished* copy is a learner's partial copy. An *unverified* copy has damaged files, and has
//! not been compared with another copy yet.
//!
//! A copy's *standing* is what its own server knows about it. The *verdict* says what must happen
//! to the copy:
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
//! changes; `repair/` to start a comparison; `liveness/` to find out which peers are reachable.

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
