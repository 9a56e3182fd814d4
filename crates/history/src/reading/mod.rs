//! Reads a history: finds its restore points, and the records of each.
//!
//! | where | what it does |
//! |---|---|
//! | `catalog` | derives from the files' names which restore points exist, and which files are obsolete |
//! | `audit` | checks files, and finds the restore point for a time |
//! | `timeline` | locates a time among the files, even if clocks have jumped |
//! | `replay` | reads the records of a restore point |
//!
//! **Owns** the catalog of a folder's files, and the results of checking them.
//!
//! **May call** `files/`.

mod audit;
mod catalog;
mod replay;
mod timeline;

pub use audit::{Audit, Fault, Search, Store};
pub use catalog::{Catalog, RestorePoint, Span};
pub use replay::{Plan, Replay, live_records};
pub(crate) use timeline::{Place, place_of};
