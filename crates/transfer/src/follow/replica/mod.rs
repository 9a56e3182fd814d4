//! Follows a Redis by acting as its replica, and applies each change exactly once (R74).
//!
//! ```text
//!   Redis ──▶ link ──┬▶ a snapshot ──▶ first_copy ─────────────┬▶ the writer's target ──▶ Ringcask
//!                    └▶ spool ──▶ stream ──▶ units, translate ─┘
//! ```
//!
//! `follower` and `finish` implement the two commands. Until the migration is finished, expiry
//! times are stored shifted far into the future.
//!
//! **Owns** the link to the Redis, and its temporary files.
//!
//! **May call** the files of `follow/`.

mod documents;
mod finish;
mod first_copy;
mod follower;
mod link;
mod spool;
mod stream;
mod translate;
mod units;
mod watch;

pub(super) use finish::{abandon_stream, finish};
pub(super) use follower::follow;
