//! The commands that move data: their flags, and what they report. The crate `transfer` does the work.
//!
//! ```text
//!   import FILE, import redis://…    a source ──▶ the writer; `audit` checks a Redis, `dry_run` stores nothing
//!   import --follow, --finish        `follow`
//!   export, backup --to              a cluster ──▶ a sink (`export/`, `pull`)
//!   backup --follow                  `record` keeps a history; `restore_history` and `verify_history` read it
//!   backup --remote, --keep-count    `remote_backup`, `retention`, `local_backups`; `remote_source` finds what is read at a remote
//!   fetch                            `fetch` copies a history from a remote
//!   backup --cluster FOLDER          `copy_cluster` has each server copy its data to its own disk (`copy_standalone`)
//!   backup FOLDER                    `copy_server` has one server do so
//!   restore                          `restore_backup` ──▶ `selection` ──▶ the writer; `restore_plan` says where keys go,
//!                                    `restore_inventory` refuses what would not arrive,
//!                                    `restore_settings` sets plain settings, `restore_closing` keeps clients out
//!   restore --rewind                 `rewind_point` ──▶ `rewind`, or with --set-aside `rewind_in_place`
//!   compare, verify                  `compare`, `verify_cluster`, `verify_file`
//! ```
//!
//! **Owns** the flags of these commands.
//!
//! **May call** the crates `transfer`, `history` and `remote`, `app/` to add, close and swap the applications of a
//! restore, and `cluster/` for questions and the settings of plain databases.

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
mod local_backups;
pub(crate) mod pull;
pub(crate) mod record;
pub(crate) mod remote_backup;
pub(crate) mod remote_source;
mod restore_applications;
pub(crate) mod restore_backup;
mod restore_closing;
pub(crate) mod restore_cluster;
pub(crate) mod restore_history;
mod restore_inventory;
mod restore_plan;
mod restore_settings;
pub(crate) mod retention;
mod rewind;
mod rewind_in_place;
mod rewind_point;
pub(crate) mod selection;
pub(crate) mod verify_cluster;
pub(crate) mod verify_file;
pub(crate) mod verify_history;
