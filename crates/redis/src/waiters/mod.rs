//! The clients that wait for a key at this server (R57). `blocking/` executes their commands.
//!
//! | file | what it does |
//! |---|---|
//! | `queues` | decides who is woken, and when it tries which keys |
//! | `clients` | locks the queues, and wakes threads |
//! | `last_pop` | delays a shutdown until a worker has recorded its job |
//!
//! **Owns** the queues of this server's blocked clients.
//!
//! **May call** nothing in this crate.

pub(crate) mod clients;
pub(crate) mod last_pop;
pub(crate) mod queues;
