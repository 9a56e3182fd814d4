//! The change feed that drives keyspace notifications and the invalidation of clients' caches (R70,
//! R71, R95).
//!
//! ```text
//! an update ─ Announcement ─▶ its slot's primary ─ after the commit: Frame ─▶ every server's Feed
//!                                                                 subscribers ◀─ events, or a gap
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `announcement` | carries an update's events to the primary |
//! | `setting` | which classes of events the cluster announces |
//! | `frame` | what a server sends to all |
//! | `machine`, `sources` | numbers this server's frames; finds the gaps in the frames of all servers |
//! | `expiry`, `eviction` | the updates that delete expired and evicted values |
//!
//! The primary's side is in `server/events.rs`.
//!
//! **Owns** the setting, and what was heard from each server.
//!
//! **May call** `map/`, and `txn/` for its encoding.

mod announcement;
mod eviction;
mod expiry;
mod frame;
mod machine;
mod setting;
mod sources;

pub(crate) use announcement::{edit_of, is_announcement, part_about};
pub use eviction::Eviction;
pub use expiry::Expiry;
pub use frame::{Collected, Frame, Source};
pub use machine::Feed;
pub use records::{Announcement, Announcer, Classes, Events, Gaps, KeyEvent as Event};
pub use setting::Setting;
pub use sources::Verdict;
