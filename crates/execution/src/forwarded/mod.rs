//! The links on which other servers forward their clients' requests.
//!
//! | file | what it does |
//! |---|---|
//! | `session` | reads the requests, and gives them to the node |
//! | `admission` | refuses those of an application that is gone, or from behind the fence |
//! | `broadcasts` | gives each question that is broadcast to the code that answers it |
//! | `in_flight` | replies in the order of the requests |
//!
//! **Owns** these links.
//!
//! **May call** `activity/` for reports, `request/`, `servers/`, `cache/`, `delivery/`, `wire/`
//! and `context/`.

pub(crate) mod admission;
mod broadcasts;
mod in_flight;
pub(crate) mod session;
