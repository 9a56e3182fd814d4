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
//! The follower deletes a key only if an event has named it and the source then lacks it, and only
//! in databases that the move has written to. A scan deletes nothing. Deadlines are not shifted: a
//! key that expires too early comes back with the event that has prolonged it. A checkpoint's key
//! is never copied, and no database is both source and target, so a move never follows its own
//! writes.
//!
//! A key that `DUMP` cannot return is read in pieces, so a busy one may be wrong until it is copied
//! again. A key that cannot be copied counts in the lag, holds up no other, and gets another try
//! with each change. The follower pauses while a hash slot moves key by key, for up to five
//! minutes.
//!
//! **Owns** the connections to the source's primaries, and the keys that wait to be copied.
//!
//! **May call** the files of `follow/`, and `replica/` to take its move over.

mod backlog;
mod comparison;
mod copier;
mod definitions;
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
