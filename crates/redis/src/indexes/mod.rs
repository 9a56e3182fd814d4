//! The definitions of indexes, and a search as its client's server runs it (R174, R176).
//!
//! The indexes themselves are the host's, which the crate `execution` keeps.
//!
//! | file | what it does |
//! |---|---|
//! | `catalog` | all definitions, their stored form, and this server's copy of them |
//! | `aliases` | the further names of an index |
//! | `changes` | stores a change of the definitions |
//! | `saved` | a definition as backups and moves carry it |
//! | `documents` | reads a hash or a JSON document for an index |
//! | `claims` | decides how much memory each try of a search has |
//! | `searching` | asks the primaries, and merges their parts with a run's own changes |
//!
//! **Owns** this server's copy of the definitions.
//!
//! **May call** the crate `search`, `connection/` for the session, `queries/` for the servers,
//! `run_state/` for requests, `script/` for the time limit, and `base/`. It reaches the server through `host/`.

mod aliases;
mod catalog;
pub(crate) mod changes;
mod claims;
mod documents;
mod saved;
pub(crate) mod searching;

pub use aliases::Aliases;
pub use catalog::{Catalog, Definition, KnownIndexes, definitions_key};
pub use documents::{DocumentReader, has_pages};
pub use saved::SavedIndex;
pub use searching::failure_of;
