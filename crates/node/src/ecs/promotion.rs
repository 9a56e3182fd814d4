//! The files that `kvclient restore HISTORY FOLDER` leaves in a data folder for the server to read
//! (R209).
//!
//! ```text
//! <dir>/standby/   the fetched files and the store. No server starts until a promotion has moved that out
//! <dir>/promoted   one line of JSON: a `Promotion`
//! ```

use std::path::Path;
use std::{fs, io};

use cluster::Placements;
use serde::{Deserialize, Serialize};

/// The subfolder that holds all files until the data folder is promoted.
pub const STANDBY_NAME: &str = "standby";

/// The store's file that a promotion moves into the data folder last, so its presence shows that
/// the promotion is complete.
pub const MANIFEST_NAME: &str = "MANIFEST";

/// The file that holds the [`Promotion`].
pub const PROMOTED_NAME: &str = "promoted";

/// Describes the restore point at which a folder was promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The time of the restore point, in Unix milliseconds.
    pub time_ms: u64,
    /// The placement of each database. It is stored here because an empty database has no key to
    /// show that it is pinned.
    #[serde(rename = "forms")]
    pub placements: Placements,
    /// Whether the old site was closed to its clients, so that the restore point contains all
    /// writes.
    pub was_closed: bool,
}

impl Promotion {
    /// Reads a data folder's promotion. Returns `None` if the folder was never promoted.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn read(dir: &Path) -> io::Result<Option<Self>> {
        match fs::read(dir.join(PROMOTED_NAME)) {
            Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Returns whether a data folder is still a standby: it follows a history, or its promotion is
/// unfinished.
#[must_use]
pub fn is_standby(dir: &Path) -> bool {
    dir.join(STANDBY_NAME).is_dir() && !dir.join(MANIFEST_NAME).exists()
}
