//! `CLIENT TRACKING`: notifies clients when keys in their client-side caches change (R95).
//!
//! ```text
//! a client reads a key ─▶ Registry ◀─ the feed: a key has changed at any server
//!                            │    ◀─ a write at this server, before its reply
//!                            └─▶ Tracker ─▶ the client, or the connection that it redirects to
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `options` | the arguments of `CLIENT TRACKING` |
//! | `session` | records the keys that a connection reads |
//! | `registry` | who tracks which keys and prefixes at this server |
//! | `tracker` | sends one client's invalidations, after the replies that they invalidate |
//!
//! `CLIENT TRACKING ON` is answered once all primaries announce changed keys on the *feed*, the
//! stream of change events between servers. If a write ran before its primary had enabled these
//! announcements, the primary adds the missing event. So enabling them disconnects no client with a
//! cache.
//!
//! **Owns** the tracked keys and prefixes.
//!
//! **May call** `base/`, `connection/` and `applications/` for clients, `pubsub/` to send them
//! messages, and `events/` and `run_state/` for the keys that have changed. It reaches the server
//! through `host/`.

pub(crate) mod options;
pub(crate) mod registry;
pub(crate) mod session;
pub(crate) mod tracker;

pub(crate) use tracker::CHANNEL as INVALIDATIONS_CHANNEL;
