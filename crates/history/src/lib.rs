//! Keeps a *history* of a cluster in a folder, and reads any of its moments back (R131, R134 to R136).
//!
//! This crate is internal, and promises nothing. It has no sockets, threads, clocks or disks, so
//! tests run all of it on a model. `cluster::history` has the requests that a recorder sends.
//!
//! ```text
//!   servers ◀──requests──▶ Recorder ──▶ Folder ──▶ Catalog, Audit ──▶ Plan ──▶ a moment's records
//!
//!   a chain:   0   1   2   3   4   5   6   7       increments: what has changed since the last
//!                └ base ─┘     └── base ───┘       read beside them; each counts from the next moment
//! ```
//!
//! | folder | what it has |
//! |---|---|
//! | `recorder/` | the state machine that takes moments, writes increments and bases, and deletes old files |
//! | `follower/` | the state machine that keeps a standby site's folder at the newest moment (R205 to R208) |
//! | `reading/` | which moments a folder has, and their records |
//! | `files/` | the files' names and bytes; a backup in one file has the same [`frames`] |

#[macro_use]
extern crate mutant;

mod files;
pub mod follower;
mod reading;
mod recorder;

pub use files::{
    Draft, End, FileName, Flaw, Folder, Head, Kind, Link, MemoryFolder, News, frames, store_of,
};
pub use reading::{Audit, Catalog, Fault, Moment, Plan, Replay, Search, Span, Store, live_records};
pub use recorder::{Action, Config, Event, Notice, Recorder, Ticket, Trouble};
