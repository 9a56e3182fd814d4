//! Blocking commands (R57). `wait` tries a client's command again and again, and `waiters` decides
//! who is woken.
//!
//! **Owns** the queues of this server's blocked clients.
//!
//! **May call** `connection/` and `execution/` for each try.

pub(crate) mod wait;
pub(crate) mod waiters;
