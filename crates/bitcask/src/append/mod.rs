//! The steps of a write: encode, append, sync and publish.
//!
//! | file | what it does |
//! |---|---|
//! | `batch` | encodes writes before the append lock is taken |
//! | `log` | appends them to the active data file, and begins the next one |
//! | `without_syncs` | appends for a caller that must not wait for the next file |
//! | `free_space` | divides the reserve of a full disk |
//! | `durability` | shares one sync among all threads that wait |
//! | `publish` | makes records visible to readers |
//! | `kept` | keeps replaced entries for a recorder's snapshot |
//! | `commit_point_writer` | stores how far each slot is committed |
//! | `sync_note_writer` | records how much is durable, so that recovery notices a loss |
//!
//! **Owns** the end of the log, and how much of it is durable.
//!
//! **May call** `disk/`, `format/`, `keydir/` and `rules/`. It wakes `background/` when the dead
//! bytes reach the merge trigger of `merge/`. `publish` and `without_syncs` add methods to
//! `store/`.

pub(crate) mod batch;
pub(crate) mod commit_point_writer;
pub(crate) mod durability;
pub(crate) mod free_space;
pub(crate) mod kept;
pub(crate) mod log;
pub(crate) mod publish;
pub(crate) mod sync_note_writer;
mod without_syncs;
