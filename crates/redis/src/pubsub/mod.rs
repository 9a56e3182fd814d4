//! Pub/sub: messages from publishers to the subscribers of all servers (R56).
//!
//! | file | what it does |
//! |---|---|
//! | `subscriptions` | who has subscribed at this server, and the delivery to them |
//! | `space` | which databases' subscriptions a message reaches |
//! | `envelope` | holds those of a request back until it is committed |
//!
//! **Owns** this server's subscriptions.
//!
//! **May call** `base/`, `sentinel/` for the names of its channels, and the
//! [`Outlet`](crate::Outlet) that the server provides.

pub(crate) mod envelope;
pub(crate) mod space;
pub(crate) mod subscriptions;
