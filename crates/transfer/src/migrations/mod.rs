//! The state that a cluster stores about an unfinished migration, and what that state means for
//! other commands.
//!
//! **Owns** the checkpoint.
//!
//! **May call** `connections/`, `formats/`, `keys/` and `sources/`.

pub(crate) mod checkpoint;
pub(crate) mod deadlines;
pub(crate) mod event_migration;
pub mod finished_keys;
pub(crate) mod mutants;
pub(crate) mod stop;
pub mod unfinished;
