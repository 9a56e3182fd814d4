//! Follows a Redis as a replica does, and applies each of its changes exactly once (R74).
//!
//! ```text
//!   Redis ──▶ link ──┬▶ a snapshot ──▶ first_copy ─────────────┬▶ the writer's target ──▶ Ringcask
//!                    └▶ spool ──▶ stream ──▶ units, translate ─┘
//! ```
//!
//! `follower` and `finish` run the two commands. Deadlines are stored far ahead until the move is finished.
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
