//! The batch path: one or more requests run at their client's server, outside the state machine's
//! lock, as one [transaction](crate::txn) (R87).
//!
//! A request that no single primary can execute runs in a batch of its own. Requests that would
//! wait for the same keys share a batch, and form a *group*:
//!
//! ```text
//! a router has candidates ─▶ does anything at this server use their keys?
//!    no ────────────────────────▶ they go alone, and their keys count as used meanwhile
//!    a group that takes members ─▶ they join it, and their connection waits
//!    anything else ─────────────▶ they begin the next group, and their connection leads it
//!
//! the leader: wait for the predecessor ─▶ lock the hot key ─▶ close the group ─▶ lock all keys
//!             ─▶ run the members in order ─▶ one commit ─▶ the replies
//! ```
//!
//! A *member* is a request in a group. The reads of one connection may form a group too. No other
//! connection joins such a group, and its transaction is a snapshot without locks (R151).
//!
//! | file | what it does |
//! |---|---|
//! | `machine` | steps the transaction, runs the requests, and learns from them |
//! | `member` | a member, and the members of one connection |
//! | `registry` | decides which requests form a group, and which key it locks first (R66) |
//! | `group` | runs the members, and decides which of them leave (R67) |
//! | `overlay` | the changes of the earlier members, as the next one sees them |
//!
//! **Owns** a server's groups, and the members' changes until they are given to the transaction.
//!
//! **May call** `txn/` and `router/` for their events; `rules/` to tell keys from pages;
//! `feed/` for announcements; `server/` for the version of an uncommitted change.

mod group;
mod machine;
mod member;
mod overlay;
mod registry;

pub use group::{Group, Progress};
pub use machine::{Batch, BatchRun, EndedRun, Shared};
pub use member::{BatchMember, BatchTime, ConnectionMembers, Footprint};
pub use registry::{GroupId, Lead, MEMBER_COUNT_MAX, Registry};
