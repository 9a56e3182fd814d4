//! Transfers keys between files, a Redis and a Ringcask cluster.
//!
//! This crate is internal to `kvclient`, and has no stable API: any release may change all of it.
//!
//! ```text
//!   sources/                      keys/                    sinks/
//!   a file ─────┐                                        ┌▶ a text file, a dump, a backup
//!   a Redis ────┼──▶ entries, and pieces of other keys ──┤
//!   a cluster ──┘                                        └▶ writer/ ──▶ a cluster
//! ```
//!
//! | where | what it does |
//! |---|---|
//! | `follow/` | live migration: copies a source that stays in use, and then its changes |
//! | `migrations/` | the checkpoint of a migration |
//! | `inventory/` | lists what a running source has, and refuses a copy that would leave something behind |
//! | `preflight/` | predicts what the target's eviction policies and limits would lose |
//! | `histories/` | records a history in a folder, and builds its restore points |
//! | `backups/` | pulls, finds and checks backup files |
//! | `restores/` | drives restores and rewinds |
//! | `admin/` | adds, closes, swaps and removes applications |
//! | `compare/` | finds the keys that differ between two stores |
//! | `formats/` | the parts of the file formats that sources and sinks share |
//! | `connections/` | connections in Redis's protocol |

pub mod admin;
pub mod backups;
pub mod compare;
pub mod connections;
pub mod follow;
pub mod formats;
pub mod histories;
pub mod inventory;
pub mod keys;
pub mod migrations;
pub mod preflight;
pub mod restores;
pub mod sinks;
pub mod sources;
pub mod threads;
pub mod writer;
