//! Libraries of functions: `FUNCTION` and `FCALL` (R96).
//!
//! One system key stores all libraries, and a second key stores a version that changes with them.
//! Each server caches a copy, and checks the version before it runs the calls of a pipeline. A call
//! then executes as a script whose source is the library. Each application has its own pair of keys
//! and its own cached copy.
//!
//! | file | what it does |
//! |---|---|
//! | `library` | one library: its first line, and the functions that it registers |
//! | `catalog` | all libraries, and their stored form |
//! | `store` | reads and changes the cluster's catalog |
//!
//! Each call starts with the Lua variables as the library's top-level code left them. Otherwise the
//! variables would differ between servers, and between two runs of one call. A library runs once in
//! each Lua state, and a call's changes to its variables are rolled back afterwards. The library is
//! rerun for each call only if its variables are too large, or if its top level does something that
//! cannot be rolled back.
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
