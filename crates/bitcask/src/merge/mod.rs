//! Merges: they copy the live records of files with many dead bytes, and remove the old files.
//!
//! | file | what it does |
//! |---|---|
//! | `trigger`, `mass_deletes` | when a merge is due |
//! | `choice` | which files it takes |
//! | `run` | its steps, in a crash-safe order (R7) |
//! | `copy`, `data_file_writer` | copy the records, and point the keydir to the copies |
//! | `compaction` | merges all files on request, so that deleted bytes leave the disk (R187) |
//! | `expiry`, `sweep` | count expired values, and remove tombstones that nobody needs |
//!
//! **Owns** the files that a merge writes, until the manifest names them, and a compaction's progress.
//!
//! **May call** `disk/`, `format/`, `keydir/` and `rules/`; `background/` for its pace; `append/`
//! for the free space.

pub(crate) mod choice;
pub(crate) mod compaction;
pub(crate) mod copy;
pub(crate) mod data_file_writer;
pub(crate) mod expiry;
pub(crate) mod mass_deletes;
pub(crate) mod run;
pub(crate) mod sweep;
pub(crate) mod trigger;
