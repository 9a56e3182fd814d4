//! The setting that closes a whole site to its clients, for a switch to a standby site (R213).

use serde::{Deserialize, Serialize};

/// Whether a site is open, closing or closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Site {
    /// Clients are served.
    #[default]
    Open,
    /// The servers are ending their clients' connections, which may still write.
    Closing,
    /// No client is left. A snapshot with this mark contains every acknowledged write.
    Closed,
}

impl Site {
    /// Returns whether clients are served.
    #[must_use]
    pub fn is_open(&self) -> bool {
        *self == Self::Open
    }
}
