//! A checksummed log of text lines with snapshots. A server keeps its map in one, and the ECS its decisions.
//!
//! A journal is two files in a folder: a snapshot, which is replaced as a whole, and `log`, which is appended to and
//! synced. When the log is long, a new snapshot is written and then the log is emptied. After a crash in between, the
//! log has lines that the snapshot includes, so the owner must be able to skip them.
//!
//! **Torn tail.** A crash during an append leaves a last line without its end, or zeros where the file grew before its
//! bytes were written. That append never returned, so it is removed with a warning. Other damage is an error with file
//! and line.
//!
//! | module | |
//! |---|---|
//! | `lines` | the format of a line |
//! | `reading` | reads both files |
//! | `writing` | appends, and replaces the snapshot |

mod error;
mod lines;
mod reading;
mod writing;

pub use error::Error;
pub use lines::write_line;
pub use reading::{Lines, read_log, read_snapshot};
pub use writing::{Journal, LogFile, Options, SyncHook, replace_file, write_snapshot};

/// The name of the log's file.
pub const LOG: &str = "log";
