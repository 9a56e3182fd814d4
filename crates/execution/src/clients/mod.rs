//! The connections of Redis clients.
//!
//! ```text
//! session ─▶ window ─▶ the node's pipeline ─▶ output
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `session` | finds the commands in one read of the socket, and turns them into requests |
//! | `connection` | what a connection keeps between two reads |
//! | `handshake` | refuses a `kvclient` that is too old for the store |
//! | `window` | collects requests, and executes them together |
//! | `output` | sends their replies in order |
//! | `no_op_writes` | decides which writes are first tried as reads |
//! | `key_by_key` | executes `MGET` and similar commands in parts |
//! | `collector` | executes requests whose replies are parts of a command's work |
//! | `host` | implements what commands need from their connection |
//!
//! **Owns** these connections, and the order of their replies.
//!
//! **May call** `request/`, `servers/`, `wire/` and `context/`.

mod collector;
mod connection;
mod handshake;
mod host;
mod key_by_key;
mod no_op_writes;
mod output;
pub(crate) mod session;
mod window;
