//! Keeps a copy with an old or a wrong history from replacing a good one (R100 to R103).
//!
//! A disk that was restored from an image looks whole, so its server cannot know by itself that it
//! lacks acknowledged writes. Only another copy can show that. Nothing here happens below format
//! level 7.
//!
//! | file | what it does |
//! |---|---|
//! | `restarts` | a restarted member resigns if it is outdated, and waits before it serves alone |
//! | `marked_copies` | reports on this server's marked copies, and gives way to a better one |
//! | `discards` | sets the files aside, and drops the copies that an operator has marked wrong |
//! | `notice` | what the host logs |
//! | `state` | the state of all these |
//!
//! **Owns** `Lineage`, and each copy's `Confirmation`.
//!
//! **May call** `replication/` for a copy's log, and to send messages; `membership/` to request
//! changes; `repair/` to have a copy compared; `liveness/` for who is heard.

mod discards;
mod marked_copies;
mod notice;
mod restarts;
mod state;

pub use notice::Notice;
pub(super) use restarts::Confirmation;
pub(super) use state::Lineage;
