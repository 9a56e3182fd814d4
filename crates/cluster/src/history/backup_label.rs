//! The file `backup.json` in a server's backup. It says which server made the backup, and which
//! slots are complete in it.
//!
//! With these labels, a cluster can be restored from the servers' backups alone. Later versions may
//! add fields.

use serde::{Deserialize, Serialize};

use crate::map::placements::Placements;
use crate::txn::steps::Name;

/// A server's description of its backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLabel {
    /// The cluster's number, 32 hexadecimal digits. Empty for a standalone server.
    pub cluster: String,
    /// The server's address.
    pub server: String,
    /// When the backup began, in milliseconds since 1970.
    pub began_at_ms: u64,
    /// How many keys the server had.
    pub keys: u64,
    /// The slots, out of 4,096, for which the backup has every write that was acknowledged before
    /// it began.
    pub slots: Vec<u16>,
    /// Whether the backup was made without pausing votes, in a cluster that has transactions (R49).
    #[serde(default)]
    pub may_split_transactions: bool,
    /// The placements of the databases, if they are known. Keys of another placement are not
    /// restored (R106).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "forms")]
    pub placements: Option<Placements>,
    /// Set if the backup's commit points are those of a snapshot taken at `began_at_ms` (R154).
    /// Lists the transaction attempts that had committed by then and may have open votes, each by
    /// its number and its server's run id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_at_moment: Option<Vec<(u64, u64)>>,
}

impl BackupLabel {
    /// The name of the file.
    pub const NAME: &str = "backup.json";

    /// Returns the attempts that had committed at the backup's snapshot, if the backup has one.
    #[must_use]
    pub fn committed(&self) -> Option<Vec<Name>> {
        let pairs = self.committed_at_moment.as_ref()?;
        Some(pairs.iter().map(|&(number, run)| Name { number, run }).collect())
    }
}
