//! Moves keys between files, a Redis and a cluster.
//!
//! This crate is internal to `kvclient`, and promises nothing: any release may change all of it.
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
//! | `follow/` | copies a source that stays in use, and then its changes |
//! | `moves/` | the checkpoint of such a move |
//! | `inventory/` | lists what a running source has, and refuses what would not arrive |
//! | `preflight/` | foresees what the target's policies and limits would lose |
//! | `histories/` | records a history in a folder, and builds its moments |
//! | `backups/` | pulls, finds and checks the files of backups |
//! | `restores/` | drives restores and rewinds |
//! | `admin/` | adds, closes, swaps and removes applications |
//! | `compare/` | finds the keys that differ between two stores |
//! | `formats/` | what sources and sinks both know of files |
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
pub mod moves;
pub mod preflight;
pub mod restores;
pub mod sinks;
pub mod sources;
pub mod threads;
pub mod writer;
