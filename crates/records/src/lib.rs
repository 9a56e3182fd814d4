//! The trait through which every request reads and changes records, and the types that its methods
//! use.
//!
//! This crate is internal, and makes no promise of stability. The items that `cluster` and `redis`
//! re-export are covered by those crates' promises.
//!
//! ```text
//! a command of `redis`, `txn` of the line protocol, a sweep
//!                  │ Records
//!     ┌────────────┼──────────────┐
//!   a read    a short write    a batch         the three execution paths, in `cluster`
//! ```
//!
//! | file | what it has |
//! |---|---|
//! | `access` | the trait [`Records`] |
//! | `budget/` | the thresholds of the execution paths, and why a run leaves its path |
//! | `record` | records, and the states of a key |
//! | `refusal` | why a request is refused |
//! | `events`, `announcement` | keyspace events, and those of one run |
//! | `gaps` | which events are missing |
//! | `questions` | the table of the questions that servers send each other |
//! | `held_time` | the time by which a thread's reads find values expired |

#[macro_use]
extern crate mutant;

mod access;
mod announcement;
pub mod budget;
mod events;
mod gaps;
pub mod held_time;
pub mod questions;
mod record;
mod refusal;

pub use access::{Extent, Look, Records};
pub use announcement::{Announcement, Announcer};
pub use events::{Classes, Events, KeyEvent};
pub use gaps::{Gap, Gaps};
pub use record::{Bytes, Current, Entry, NewState, Record};
pub use refusal::Refusal;
