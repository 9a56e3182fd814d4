//! The decisions about pinned databases.
//!
//! | file | what it does |
//! |---|---|
//! | `forms` | pins a database, or spreads it again |
//! | `preferred_primaries` | lets the primary of a pinned slot follow the slot's writes |
//!
//! **Owns** the change of form that is under way, and the counts of the pinned slots' writes.
//!
//! **May call** the rest of `coordinator/`, and `map/`.

pub(super) mod forms;
pub(super) mod preferred_primaries;
