//! Libraries of functions: `FUNCTION` and `FCALL` (R96).
//!
//! All libraries are the value of one system key, and another key has a version that changes with
//! it. Each server keeps a copy, and compares that version before it runs the calls of a pipeline.
//! A call then is a script, whose source is the library. Each application has a pair of keys, and a
//! copy, of its own.
//!
//! | file | what it does |
//! |---|---|
//! | `library` | one library: its first line, and the functions that it registers |
//! | `catalog` | all libraries, and their stored form |
//! | `store` | reads and changes the cluster's catalog |
//!
//! Each call begins with the variables that the library's own code has left. Otherwise they would
//! differ between servers, and between two runs of one call. A library runs once in each Lua state,
//! and what a call has changed is put back. It runs anew for each call only if its variables are
//! too large, or if its top level does what cannot be put back.
//!
//! **Owns** this server's copy of the catalog.
//!
//! **May call** `script/` to load a library, `eval/` to call a function, `connection/` for the
//! session, and `base/`. It reaches the server through `host/`.

pub(crate) mod catalog;
pub(crate) mod library;
pub(crate) mod store;

pub use catalog::{sources_in, sources_of};
pub(crate) use store::{CheckedCatalog, KnownCatalog, Size, copy_shared, delete};
