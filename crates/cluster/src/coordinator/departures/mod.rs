//! Decides when servers may leave the cluster, and how many copies must remain without them.
//!
//! | file | what it does |
//! |---|---|
//! | `requests` | decides whether a server may leave at its own request |
//! | `replaced` | forgets a server whose address another server has taken |
//! | `two_copies` | decides when writes start and stop needing two copies |
//!
//! **Owns** no state.
//!
//! **May call** `coordinator/`, `status/`, `map/` and `rules/`.

pub(super) mod replaced;
mod requests;
pub(super) mod two_copies;
