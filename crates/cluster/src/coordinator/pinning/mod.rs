//! The decisions about pinned databases.
//!
//! | file | what it does |
//! |---|---|
//! | `placements` | pins a database, or spreads it again |
//! | `preferred_primaries` | moves the primary of a pinned slot to the server that receives the slot's writes |
//!
//! **Owns** the placement change in progress, and the counts of the pinned slots' writes.
//!
//! **May call** the rest of `coordinator/`, and `map/`.

pub(super) mod placements;
pub(super) mod preferred_primaries;
