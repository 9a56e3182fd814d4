//! Blocking commands (R57). `wait` tries a client's command again and again, `tries` makes the
//! requests for that, and `waiters` decides who is woken.
//!
//! **Owns** the queues of this server's blocked clients.
//!
//! **May call** `connection/`, `commands/` and `execution/` for each try.

mod tries;
pub(crate) mod wait;
pub(crate) mod waiters;
