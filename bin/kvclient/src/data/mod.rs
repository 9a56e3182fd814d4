//! The commands that move data: their flags, and what they report. The crate `transfer` does the work.
//!
//! ```text
//!   import FILE, import redis://…    a source ──▶ the writer; `audit` checks a Redis, `dry_run` stores nothing
//!   import --follow, --finish        `follow`
//!   export, backup --to              a cluster ──▶ a sink (`export/`)
//!   backup --follow                  `record` keeps a history; `verify_history` checks it
//!   backup --remote, --keep-count    `remote_backup`, `retention`
//!   fetch                            `fetch` copies a history from a remote
//!   backup --cluster FOLDER          `copy_cluster` has each server copy its data to its own disk (`copy_standalone`)
//!   backup FOLDER                    `copy_server` has one server do so
//!   restore, restore --rewind        `restore`
//!   compare, verify                  `compare`, `verify_cluster`, `verify_file`
//! ```
//!
//! **Owns** the flags of these commands.
//!
//! **May call** the crates `transfer`, `history` and `remote`, `app/` to print a rewind's result,
//! and `cluster/` for the databases that a history leaves out.

pub(crate) mod audit;
pub(crate) mod compare;
pub(crate) mod copy_cluster;
pub(crate) mod copy_server;
mod copy_standalone;
mod dry_run;
pub(crate) mod export;
pub(crate) mod fetch;
pub(crate) mod follow;
pub(crate) mod import;
pub(crate) mod record;
pub(crate) mod remote_backup;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod verify_cluster;
pub(crate) mod verify_file;
pub(crate) mod verify_history;
