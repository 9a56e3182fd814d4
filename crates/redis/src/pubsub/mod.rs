//! Pub/sub: messages from publishers to the subscribers of all servers (R56).
//!
//! | file | what it does |
//! |---|---|
//! | `subscriptions` | who has subscribed at this server, and the delivery to them |
//! | `space` | which databases' subscriptions a message reaches |
//! | `exchange` | brings messages and hints to all servers |
//! | `envelope` | holds those of a request back until it is committed |
//!
//! **Owns** this server's subscriptions.
//!
//! **May call** `applications/` for own channels, `blocking/` to wake clients,
//! `peers/` for other requests of servers, and the
//! [`Peers`](crate::Peers) and [`Outlet`](crate::Outlet) that the server gives it.

pub(crate) mod envelope;
pub(crate) mod exchange;
pub(crate) mod space;
pub(crate) mod subscriptions;
