//! What `kvclient restore HISTORY FOLDER` leaves in a data folder for its server (R209).
//!
//! ```text
//! <dir>/standby/   the fetched files and the store. No server starts until a promotion has moved that out
//! <dir>/promoted   one line of JSON: a `Promotion`
//! ```

use std::path::Path;
use std::{fs, io};

use cluster::Forms;
use serde::{Deserialize, Serialize};

/// The subfolder with all files of a folder that is not promoted yet.
pub const STANDBY_NAME: &str = "standby";

/// The file of a store that a promotion moves into the data folder last.
pub const MANIFEST_NAME: &str = "MANIFEST";

/// The file with the [`Promotion`].
pub const PROMOTED_NAME: &str = "promoted";

/// The moment at which a folder was promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The moment's time in Unix milliseconds.
    pub time_ms: u64,
    /// The forms of the databases. No key shows that an empty one is pinned.
    pub forms: Forms,
    /// Whether the old site was closed to its clients, so that the moment has all writes.
    pub was_closed: bool,
}

impl Promotion {
    /// Reads the promotion of a data folder, if it has had one.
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

/// Returns whether a data folder follows a history, or its promotion is unfinished.
#[must_use]
pub fn is_standby(dir: &Path) -> bool {
    dir.join(STANDBY_NAME).is_dir() && !dir.join(MANIFEST_NAME).exists()
}
