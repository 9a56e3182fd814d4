//! Follows a source through its keyspace events, for sources without a replication stream (R111).
//!
//! ```text
//!   events ──▶ subscription ──▶ feed ──┐
//!   SCAN ──▶ origin ───────────────────┴▶ backlog ──▶ copier: DUMP ──▶ the writer's target ──▶ Ringcask
//! ```
//!
//! An event only names a key, which is then copied again in full. Some changes emit no event, and
//! events can be lost. So `follower` (`import --follow`) only keeps the difference small, and
//! `finish` (`import --finish`) makes both sides equal.
//!
//! The follower deletes a key only if an event named it and the source then lacks it, and only in
//! databases that the migration has written to. A scan deletes nothing. Unlike in a migration by
//! replication, expiry times are not postponed: if a key expires too early at the target, the event
//! that extended its expiry copies it again. The checkpoint key is never copied, and no database is
//! both source and target, so a migration never follows its own writes.
//!
//! A key that `DUMP` cannot return is read in pieces, so the copy of a busy key may be wrong until
//! the key is copied again. A key that cannot be copied counts in the lag, delays no other key, and
//! is retried whenever it changes. The follower pauses for up to five minutes while a Redis Cluster
//! moves a hash slot key by key.
//!
//! **Owns** the connections to the source's primaries, and the keys that wait to be copied.
//!
//! **May call** the files of `follow/`, and `replica/` to take over a migration that began by
//! replication.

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
