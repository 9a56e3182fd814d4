//! The client-facing side of data limits and eviction (R93). The crate `eviction` makes the
//! decisions.
//!
//! | file | what it does |
//! |---|---|
//! | `stored` | reads and changes the cluster's settings |
//! | `stats` | the results of the last round, for `INFO` |
//!
//! **Owns** the statistics of eviction.
//!
//! **May call** `base/`, and `connection/` for the session. It reaches the server through `host/`.

mod stats;
pub(crate) mod stored;

pub use stats::{EvictionStats, HotKey};
