//! This server's indexes, and its answers to searches (R175, R176).
//!
//! ```text
//! the store publishes a record ─▶ registry ─▶ the index's notes ─▶ the thread, or the next search
//! FT.SEARCH ─▶ servers/searches ─▶ a question for each primary ─▶ answering ─▶ the crate `search`
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `registry` | keeps an index per definition, passes changes to them, and unloads one if memory is short |
//! | `pages` | records the collections whose pages were published |
//! | `memory` | divides the memory between indexes and caches |
//! | `thread` | reads the definitions, and builds and updates the indexes |
//! | `copies` | reads documents from this server's copies |
//! | `question` | the wire format of an index query and of its answer |
//! | `answering` | answers a query for this primary's slots |
//!
//! **Owns** this server's indexes.
//!
//! **May call** `servers/` to read the definitions, `request/` for the context of commands, and
//! `context/`.

pub(crate) mod answering;
mod copies;
mod memory;
mod pages;
pub(crate) mod question;
pub(crate) mod registry;
pub(crate) mod thread;
