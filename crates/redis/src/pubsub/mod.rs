//! Pub/sub: messages from publishers to the subscribers of all servers (R56).
//!
//! | file | what it does |
//! |---|---|
//! | `subscriptions` | this server's subscribers, and the delivery of messages to them |
//! | `space` | which databases' subscriptions a message reaches |
//! | `envelope` | holds back a request's messages until the request is committed |
//!
//! **Owns** this server's subscriptions.
//!
//! **May call** `base/`, `sentinel/` for the names of its channels, and the
//! [`Outlet`](crate::Outlet) that the server provides.

pub(crate) mod envelope;
pub(crate) mod space;
pub(crate) mod subscriptions;
