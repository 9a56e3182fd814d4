//! Reads the keys of a whole cluster as they were at one moment.
//!
//! ```text
//!   running servers ──▶ moment, cut ──▶ pulled_copy ──▶ shares, pulled_share, pulled_keys, bodies
//!                                   └─▶ linked_copies
//!   the folders of `backup --cluster` ──▶ backup_source ──▶ stored
//! ```
//!
//! In both ways, `saved_applications` first reads whose keys the copies have.
//!
//! A backup is of one `moment`, and each slot comes from any server that had it then. The rest of this
//! comment is about a backup that gets no moment. It has a `flaw` unless one copy has all slots.
//!
//! A server's copy has all slots that it holds, so a slot is usually in several copies. In a cluster with
//! transactions the servers take the steps of a [`cut`], and each says which slots are whole in its copy.
//! Otherwise a slot is complete in a copy if its server held it before and after, according to every server
//! that was asked. A write is acknowledged only when all holders of its slot have it in their logs, so a
//! complete copy has all writes that were acknowledged before.
//!
//! Each slot is read from one copy. The copies are sealed at slightly different moments, so only one
//! copy keeps the order of all writes. If a copy has all slots, no other is read.
//!
//! A restore of a cut's folders keeps the order of writes only from an undamaged copy with all
//! slots. Of copies that were made server by server, it warns of partial ones, and leaves out any
//! with an undecided transaction.
//!
//! **Owns** the connections of a cut, or the folder that is being read.
//!
//! **May call** no other folder of `sources/`.

pub mod backup_source;
mod bodies;
pub mod cut;
pub mod flaw;
pub mod linked_copies;
mod moment;
pub mod pulled_copy;
mod pulled_keys;
pub mod pulled_share;
pub mod saved_applications;
mod shares;
pub mod stored;
