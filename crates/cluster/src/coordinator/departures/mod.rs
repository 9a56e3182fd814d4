//! Servers that leave the cluster, and the copies that must remain without them.
//!
//! | file | what it does |
//! |---|---|
//! | `requests` | whether a server may leave at its own request |
//! | `replaced` | forgets servers whose address another one has taken |
//! | `two_copies` | from when and until when a write needs two copies |
//!
//! **Owns** no state.
//!
//! **May call** `coordinator/`, `status/`, `map/` and `rules/`.

pub(super) mod replaced;
mod requests;
pub(super) mod two_copies;
