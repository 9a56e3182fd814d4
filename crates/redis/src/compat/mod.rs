//! Released interfaces that no request of a server passes.
//!
//! **Owns** nothing.
//!
//! **May call** `base/`, `cache/`, `connection/`, `entry/`, `execution/`, `host/`, `peers/`,
//! `pubsub/`, `requests/` and `waiters/`.

mod forwarded;
pub(crate) mod records;
pub(crate) mod server;

pub use collections::PresentValue as Current;
