//! Follows a source by its keyspace events, where it has no replication stream to offer (R111).
//!
//! ```text
//!   events ──▶ subscription ──▶ feed ──┐
//!   SCAN ──▶ origin ───────────────────┴▶ backlog ──▶ copier: DUMP ──▶ the writer's target ──▶ Ringcask
//! ```
//!
//! An event only names a key, which is then copied again whole. Some changes have no event, and events
//! can be lost. So `follower` only keeps the difference small, and `finish` makes both sides equal.
//!
//! **Owns** the connections to the source's primaries, and the keys that wait to be copied.
//!
//! **May call** the files of `follow/`, and `replica/` to take its move over.

mod backlog;
mod comparison;
mod copier;
mod fault;
mod feed;
mod finish;
mod follower;
mod key_writer;
mod ledger;
mod origin;
mod sides;
mod start;
mod subscription;
mod trust;
mod watch;

pub(super) use finish::finish;
pub(super) use start::follow;
