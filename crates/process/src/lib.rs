//! Code that Ringcask's programs share as processes: start-up, the sizes and times in their flags,
//! detection of copied folders, the memory limit, the log, signal handling, and man pages.
//!
//! | signal | effect |
//! |---|---|
//! | SIGTERM, SIGINT | shut down cleanly; a second one ends the process at once |
//! | SIGHUP, with a log file | reopen the log file, because it was renamed |
//! | SIGHUP, started in a terminal without a log file | the terminal was closed: shut down cleanly |
//! | SIGHUP otherwise | none: there is no file to reopen |
//!
//! Each program decides what a clean shutdown is.

pub mod flags;
pub mod folder_identity;
mod log_file;
mod manual;
pub mod memory;
mod readiness;
mod signals;
mod start;
pub mod units;
mod variables;

// This dependency is never called. It is listed only to switch on its Cargo features: see
// `Cargo.toml`.
use serde_core as _;

pub use log_file::{LogFile, start_log};
pub use manual::generate;
pub use readiness::report_ready;
pub use signals::{LAST_MOMENT, Signal, Signals};
pub use start::{
    CHECK_FLAGS, Error, NEVER_SERVES, announce, keep_new_files_private, main, read_secret, set_up,
};

/// The commit of this build, or `unknown`.
pub const COMMIT: &str = env!("BUILD_COMMIT");

/// The version with the commit, as `--version` shows it: `0.1.2 (23c9d8a)`.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), env!("BUILD_SUFFIX"));
