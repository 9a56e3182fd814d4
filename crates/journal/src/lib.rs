//! A checksummed log of text lines, with snapshots. A server keeps its map in such a journal, and
//! the ECS keeps its decisions in one.
//!
//! A journal is two files in a folder: a snapshot, which is replaced as a whole, and `log`, which
//! is appended to and synced. When the log is long, a new snapshot is written and then the log is
//! emptied. After a crash between these steps, the log has lines that the snapshot already
//! includes, so the caller must be able to skip them.
//!
//! **Torn tail.** A crash during an append leaves a last line without its end, or zeros where the
//! file grew before its bytes were written. That append never returned, so nothing relies on it,
//! and its bytes are removed with a warning. Other damage is an error that names the file and the
//! line.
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
