//! Backup files: pulls a backup from a cluster, finds one in a folder or at a remote, and verifies
//! it.
//!
//! | file | what it does |
//! |---|---|
//! | `pull` | writes a backup to a file or a pipe |
//! | `local_backups`, `remote_source` | find backups in a folder, and at a remote |
//! | `checks` | reads a backup to its end |
//!
//! **Owns** a backup's file while it is being written.
//!
//! **May call** `sources/` and `formats/`, `histories/` for the current time, and `writer/` to
//! count libraries.

pub mod checks;
pub mod local_backups;
pub mod pull;
pub mod remote_source;
