//! Blocking commands (R57). `wait` tries a client's command again and again, and `tries` makes
//! the requests for that. `holds` holds up the writes that would take a blocked client's element.
//!
//! **Owns** the course of one client's wait.
//!
//! **May call** `waiters/` for the queues, `connection/`, `commands/` and `run_state/` for each
//! try, the crate `collections` to look at a key, and `base/`. It reaches the server through
//! `host/`.

pub(crate) mod holds;
mod tries;
mod wait;
