//! Keeps a *history* (a continuous backup) of a cluster in a folder, and reads any of its restore
//! points back (R131, R134 to R136).
//!
//! This crate is internal, and has no stable API. It uses no sockets, threads, clocks or disks, so
//! tests can run all of it against a model. `cluster::history` defines the requests that a recorder
//! sends.
//!
//! ```text
//!   servers ◀──requests──▶ Recorder ──▶ Folder ──▶ Catalog, Audit ──▶ Plan ──▶ the records
//!
//!   a chain:   0   1   2   3   4   5   6   7       increments: what has changed since the last
//!                └ base ─┘     └── base ───┘       read beside them; each counts from the next moment
//! ```
//!
//! | folder | what it holds |
//! |---|---|
//! | `recorder/` | the state machine that takes restore points, writes increments and bases, and deletes old files |
//! | `follower/` | the state machine that keeps a standby site's folder at the newest restore point (R205 to R208) |
//! | `reading/` | which restore points a folder has, and their records |
//! | `files/` | the files' names and format; a single-file backup uses the same [`frames`] |

#[macro_use]
extern crate mutant;

mod files;
pub mod follower;
mod reading;
mod recorder;

pub use files::{
    Draft, End, FileName, Flaw, Folder, Head, Kind, Link, MemoryFolder, News, frames, store_of,
};
pub use reading::{
    Audit, Catalog, Fault, Plan, Replay, RestorePoint, Search, Span, Store, live_records,
};
pub use recorder::{Action, Config, Event, Notice, Recorder, Ticket, Trouble};
