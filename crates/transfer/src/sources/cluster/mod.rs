//! Reads the keys of a whole cluster as they were at one moment.
//!
//! ```text
//!   running servers ──▶ moment, steps ──▶ pulled_copy ──▶ shares, pulled_share, pulled_keys, bodies
//!                                     └─▶ linked_copies
//!   the folders of `backup --cluster` ──▶ backup_source ──▶ stored
//! ```
//!
//! In both ways, `saved_applications` first reads whose keys the copies have.
//!
//! A backup is of one `moment`, and each slot comes from any server that had it then. Without a
//! moment the backup fails (R154).
//!
//! Folders without a moment still restore: those of a *cut* by an older `kvclient` (R49), and copies
//! that were made server by server. They were sealed at slightly different times, so only one copy
//! keeps the order of all writes. If an undamaged copy has all slots, no other is read. Of copies
//! that were made server by server, a restore warns of partial ones, and leaves out any with an
//! undecided transaction.
//!
//! **Owns** the connections of a backup, or the folder that is being read.
//!
//! **May call** no other folder of `sources/`.

pub mod backup_source;
mod bodies;
pub mod linked_copies;
mod moment;
pub mod pulled_copy;
mod pulled_keys;
pub mod pulled_share;
pub mod saved_applications;
mod shares;
mod steps;
pub mod stored;
