//! Blocking commands (R57). `wait` tries a client's command again and again, `tries` makes the
//! requests for that, and `waiters` decides who is woken. `last_pop` holds up a stop, and
//! `holds` the writes that would take a blocked client's element.
//!
//! **Owns** the queues of this server's blocked clients.
//!
//! **May call** `connection/`, `commands/` and `execution/` for each try; `types/` to look at a
//! key. It reaches the server through `host/`.

pub(crate) mod holds;
pub(crate) mod last_pop;
mod tries;
pub(crate) mod wait;
pub(crate) mod waiters;
