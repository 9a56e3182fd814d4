//! The entry point for commands, from clients and from other servers. This is the only folder that
//! knows all commands.
//!
//! | file | what it does |
//! |---|---|
//! | `receive` | checks a client's command, and answers it or turns it into a request |
//! | `peer_requests` | answers the requests that another server has broadcast |
//! | `families` | puts the rows of all commands into one table |
//!
//! **Owns** the table of commands.
//!
//! **May call** `commands/` and `server_commands/` for their rows, `connection/` for the session,
//! `blocking/` to wait, `run_state/` for requests, `peers/` and `pubsub/` for other servers, and
//! `base/`. It reaches the server through `host/`.

mod families;
mod peer_requests;
pub(crate) mod receive;
