//! The three execution paths of a request, and the choice among them (R87).
//!
//! ```text
//! choose ─┬─▶ read ───────── no permit ─▶ at the primary, in order with the writes
//!         │     └──────────┐
//!         ├─▶ short write ─┤ an exit: the run counts for nothing, and says why
//!         │                ▼
//!         └─────────────▶ batch ─▶ the history, for the script's next call
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `choice`, `history` | choose an execution path; remember what a script's last calls have needed |
//! | `read` | runs a request on this server's copies, by permits |
//! | `short_write` | runs a request at its primary, under the state machine's lock |
//! | `batch/` | runs one or more requests at their own server, as one transaction |
//! | `waits` | tells primaries what blocked clients wait for (R90) |
//!
//! `docs/internals/execution.md` says which request takes which path.
//!
//! **Owns** the runs of requests, until their changes are ready to be committed.
//!
//! **May call** `server/` for a primary's records and locks; `txn/` to lock and to commit;
//! `router/` for outcomes; `feed/`, `map/` and `rules/`.

pub mod batch;
mod choice;
mod history;
pub mod read;
pub(crate) mod short_write;
mod waits;

pub use choice::{Choice, Nature, Profile, choose};
pub use history::{CallHistory, CallKind};
pub use records::budget::{Allowance, Budget, ExecutionPath, Exit};
pub use waits::{ClientWait, KnownWaits, WaitReporter};
