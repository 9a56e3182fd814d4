//! `SCAN`, `KEYS`, `DBSIZE`, `INFO`, `PUBSUB` and the count of `PUBLISH` inside a request.
//!
//! A run holds locks, perhaps the server's own, so it cannot ask all servers. It reads a *survey*:
//! answers that the client's server has fetched before the run.
//!
//! ```text
//! run ─▶ did it lack answers? ─ no ─▶ commit
//!  ▲               │ yes: it counts for nothing
//!  └── fetch ◀─────┘
//! ```
//!
//! Runs are few. One that lacks an answer goes on with an empty one, so it finds its other questions
//! too. A scan that passes the end of its listing gets many times as much.
//!
//! | file | what it does |
//! |---|---|
//! | `need` | tells which scripts get a survey |
//! | `rounds` | runs a request until it lacks no answer |
//! | `answers`, `listing` | the questions and how they are answered; the keys of a scan |
//! | `view` | one run's replies: the answers with its own changes on top |
//!
//! **Owns** the answers for one request.
//!
//! **May call** `commands/`, `connection/`, `execution/`, `peers/`, `pubsub/` and `script/`.

mod answers;
mod listing;
mod need;
mod rounds;
mod view;

pub(crate) use answers::Survey;
pub(crate) use need::{Need, unforeseen};
pub(crate) use rounds::execute;
pub(crate) use view::{KeyChange, View};
