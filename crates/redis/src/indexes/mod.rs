//! Index definitions, and the part of a search that runs on the client's server (R174, R176).
//!
//! The indexes themselves live in the host, which the crate `execution` implements.
//!
//! | file | what it does |
//! |---|---|
//! | `catalog` | all definitions, their stored form, and this server's copy of them |
//! | `aliases` | the alternative names of an index |
//! | `changes` | stores a change of the definitions |
//! | `saved` | a definition in the portable form that backups and migrations use |
//! | `documents` | reads a hash or a JSON document for an index |
//! | `claims` | decides how much memory each try of a search gets |
//! | `searching` | queries the primaries, and merges their results with a transaction's own writes |
//!
//! **Owns** this server's copy of the definitions.
//!
//! **May call** the crate `search`, `connection/` for the session, `queries/` for the servers,
//! `run_state/` for requests, `script/` for the time limit, and `base/`. Calls to the server go
//! through `host/`.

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
