//! The rules of reading a history: which moments it has, and which records each of them has.
//!
//! | where | what it does |
//! |---|---|
//! | `catalog` | tells from the files' names which moments exist, and which files are obsolete |
//! | `audit` | checks files, and finds the moment for a time |
//! | `timeline` | places a time among the files, although clocks may have jumped |
//! | `replay` | reads the records of a moment |
//!
//! **Owns** what is known of a folder's files.
//!
//! **May call** `files/`.

mod audit;
mod catalog;
mod replay;
mod timeline;

pub use audit::{Audit, Fault, Search, Store};
pub use catalog::{Catalog, Moment, Span};
pub use replay::{Plan, Replay, live_records};
pub(crate) use timeline::{Place, place_of};
