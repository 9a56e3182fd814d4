//! The router, which delivers one connection's commands to the servers of their keys, so that they
//! are executed in order and only once. A *series* is a run of commands that may be sent together.
//! A *try* is one attempt to execute a command, and a *round* is one try for each open command of a
//! series.
//!
//! ```text
//! Enqueue, Tick ─▶ a round: one try for each open command of the first series ─▶ Try
//!                      ▲                                                          │ here, or forwarded
//!   refused or lost: after a pause                                                ▼
//!   too large: after Claim, alone ◀──────── all tries have ended ◀───────────── Tried
//!                                                  └─▶ Reply, in the order of the commands
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `event` | commands, events and actions |
//! | `series` | decides which commands are sent together (R30) |
//! | `machine` | rounds, retries, request ids and time limits (R24, R31) |
//! | `grouping` | which commands may run in a group (R68), or as a snapshot (R151) |
//! | `routed` | one command: where its try goes, and what the outcome means |
//! | `halt` | which writes are refused because an earlier one has failed (R183) |
//! | `key_order` | which failed commands may be tried again (R30) |
//! | `write_counts` | how many writes all connections have sent to each slot (R196) |
//!
//! **Owns** one connection's open commands, and the numbers of its writes.
//!
//! **May call** `map/` and `rules/`; `txn/` for the number of replies that a slot keeps.

mod event;
mod grouping;
mod halt;
mod key_order;
mod machine;
mod routed;
mod series;
pub(crate) mod write_counts;

pub use event::{
    Access, Grouping, Order, Place, Route, RouterAction, RouterEvent, RouterView, Settings, Try,
    TryId, TryOutcome,
};
pub use grouping::{Candidates, Grouped, Rest};
pub use halt::Halt;
pub use machine::{Memory, Router};
