//! Limits of data and eviction, as clients see them (R93). The crate `eviction` decides.
//!
//! | file | what it does |
//! |---|---|
//! | `settings` | reads and changes the cluster's settings |
//! | `board` | what the last round has found, for `INFO` |
//! | `commands` | `CACHE`, which `kvclient cache` sends |
//!
//! **Owns** the board.
//!
//! **May call** `connection/` for the session.

mod board;
pub(crate) mod commands;
pub(crate) mod settings;

pub use board::{Board, HotKey};
