//! Backups of a whole cluster.
//!
//! ```text
//!   backup --cluster FOLDER        client ──"backup FOLDER/<server>"──▶ every server, at the same time
//!                                  client ──▶ FOLDER/cluster.json: which copy has which slots
//!
//!   backup --to FILE               servers ──▶ pulled_copy ──▶ backup_file
//!
//!   restore --cluster FOLDER       backup_source ─┬▶ selection ──▶ import ──▶ a cluster
//!   restore --cluster FILE         backup_file ───┘
//! ```
//!
//! A copy has all slots that its server holds, as primary or backup, so a slot is usually in several copies. It is complete in a copy if
//! its server held it before and after, according to every server that was asked. A write is acknowledged only when all holders of its
//! slot have it in their logs, so a complete copy has all writes that were acknowledged before.
//!
//! In a cluster with transactions the servers take the steps of a [`cut`] instead, and each says which slots are whole in its copy.
//!
//! A restore reads each slot from one copy, and reads as few copies as possible. So the data of up to three servers comes from one copy, of
//! one moment.
//!
//! **Owns** the file `cluster.json`, and the file of a pulled backup.
//!
//! **May call** the crate `client`, `data/` and `transfer/` to store entries, and `follow/` to
//! recognise an unfinished move.

mod backup_file;
pub(crate) mod backup_manifest;
mod backup_source;
pub(crate) mod copy_cluster;
mod cut;
pub(crate) mod pull;
pub(crate) mod pulled_copy;
mod pulled_keys;
pub(crate) mod restore_cluster;
pub(crate) mod selection;
pub(crate) mod verify_cluster;
pub(crate) mod verify_file;
