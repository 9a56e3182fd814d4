//! The router: brings one connection's commands to the servers of their keys, in order, and once.
//!
//! ```text
//! Submit … Tick ─▶ a round: one try for each open command of the first series ─▶ Try
//!                      ▲                                                          │ here, or forwarded
//!   refused or lost: after a pause                                                ▼
//!   too large: after Claim, alone ◀──────── all tries have ended ◀───────────── Tried
//!                                                  └─▶ Reply, in the order of the commands
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `event` | commands, events and actions |
//! | `series` | decides which commands may overlap (R30) |
//! | `machine` | rounds, retries, request ids and time limits (R24, R31) |
//! | `offers` | which commands are offered to a group (R68) |
//! | `routed` | one command: where its try goes, and what the outcome means |
//! | `key_order` | which failed commands may be tried again (R30) |
//!
//! **Owns** one connection's open commands, and the numbers of its writes.
//!
//! **May call** `map/` and `rules/`; `txn/` for the number of replies that a slot keeps.

mod event;
mod key_order;
mod machine;
mod offers;
mod routed;
mod series;

pub use event::{Access, Action, Command, Event, Outcome, Place, Settings, Try, TryId, View};
pub use machine::{Memory, Router};
#[doc(hidden)]
pub use offers::{Grouped, Offer, Rest};
