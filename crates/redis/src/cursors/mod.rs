//! Cursors hold the rows of aggregations that clients have yet to read (R195).
//!
//! An aggregation runs once, and the server that ran it keeps the rows. Any other server fetches
//! pages from that server.
//!
//! | file | what it does |
//! |---|---|
//! | `kept` | this server's cursors |
//! | `routing` | reads and deletes a cursor on whichever server holds it |
//! | `rows` | writes rows in both protocols |
//!
//! **Owns** this server's cursors.
//!
//! **May call** the crate `search`, `connection/` for the session, `peers/`, `waiters/` and `base/`.

mod kept;
pub(crate) mod routing;
pub(crate) mod rows;

pub use kept::Cursors;
pub(crate) use kept::{CursorId, Owner};
