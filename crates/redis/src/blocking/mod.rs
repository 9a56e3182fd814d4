//! Implements blocking commands such as `BLPOP` (R57). `wait` retries a client's command until the
//! wait ends, and `tries` builds the request for each attempt. `holds` delays writes that would
//! take a blocked client's element.
//!
//! **Owns** the control flow of one client's wait.
//!
//! **May call** `waiters/` for the queues, `connection/`, `commands/` and `run_state/` for each
//! try, the crate `collections` to look at a key, and `base/`. It reaches the server through
//! `host/`.

pub(crate) mod holds;
mod tries;
mod wait;
