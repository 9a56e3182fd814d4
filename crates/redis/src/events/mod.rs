//! Keyspace notifications: produces the events that go into the servers' feed of changes, and
//! delivers the events from that feed to subscribers (R70).
//!
//! | file | what it does |
//! |---|---|
//! | `letters` | parses and shows `notify-keyspace-events` |
//! | `log` | finds the events of a request's commands |
//! | `channels` | turns events into messages, and tells which subscriptions get them |
//!
//! **Owns** the names of events and of their channels.
//!
//! **May call** `base/`, `pubsub/` to reach subscribers, `applications/` for their letters and
//! numbers, and `run_state/` to hand events to the records.

pub(crate) mod channels;
pub(crate) mod letters;
pub(crate) mod log;

pub use records::KeyEvent;
