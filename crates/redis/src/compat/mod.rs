//! Released interfaces that no request of a server passes.
//!
//! **Owns** nothing.
//!
//! **May call** `blocking/`, `cache/`, `connection/`, `execution/`, `host/`, `peers/` and `pubsub/`.

mod forwarded;
pub(crate) mod records;
pub(crate) mod server;

pub use crate::execution::change::PresentValue as Current;
