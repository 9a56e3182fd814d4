//! Reads a consistent snapshot of a whole cluster's keys.
//!
//! ```text
//!   running servers ──▶ snapshot, steps ──▶ pulled_copy ──▶ shares, pulled_share, pulled_keys, bodies
//!                                       └─▶ linked_copies
//!   the folders of `backup --cluster` ──▶ backup_source ──▶ stored
//! ```
//!
//! On both paths, `saved_applications` first reads which applications own the keys in the copies.
//!
//! A backup is one snapshot, which `snapshot` takes. Each slot comes from any server that held it
//! at that time. If no snapshot can be taken, the backup fails (R154).
//!
//! Folders that are not a snapshot can still be restored: those that an older `kvclient` made with
//! a consistent *cut* (R49), and copies that were made server by server. Such copies were sealed at
//! slightly different times, so the order of all writes is preserved only within one copy. If an
//! undamaged copy has all slots, no other is read. For copies made server by server, a restore
//! warns that transactions may be partial, and skips any copy with an undecided transaction.
//!
//! **Owns** the connections of a backup, or the folder that is being read.
//!
//! **May call** no other folder of `sources/`.

pub mod backup_source;
mod bodies;
pub mod linked_copies;
pub mod pulled_copy;
mod pulled_keys;
pub mod pulled_share;
pub mod saved_applications;
mod shares;
mod snapshot;
mod steps;
pub mod stored;
