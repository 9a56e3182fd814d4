//! Facts about a server that do not change while it runs, and the folders in which it may write backups.

use std::net::SocketAddr;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use bitcask::SyncPolicy;
use net::Counters;

/// The file in the data folder that holds the time of the last backup, in seconds since 1970.
pub(crate) const LAST_BACKUP: &str = "LAST_BACKUP";

/// Facts that do not change while a server runs.
#[derive(Debug)]
pub struct ServerFacts {
    /// When the server started.
    pub started_at: Instant,
    /// Where the server listens.
    pub address: SocketAddr,
    /// The address for `keyrange`, if it differs from the one that clients connected to.
    pub advertise: Option<SocketAddr>,
    /// The server's other addresses.
    pub names: cluster::Names,
    /// Where Redis clients reach the whole cluster, such as at a load balancer.
    pub one_address: Option<cluster::Endpoint>,
    /// The data folder.
    pub dir: PathBuf,
    /// The folder for backups, if it was set.
    pub backup_dir: Option<PathBuf>,
    /// When writes are synced.
    pub sync: SyncPolicy,
    /// The connection limit of each port. The memory may allow fewer.
    pub connection_count_max: usize,
    /// The connections of the main port.
    pub connections: Arc<Counters>,
    /// The connections of `--redis-port`.
    pub redis_connections: Option<Arc<Counters>>,
    /// The machine's memory in bytes, if the system reports it.
    pub machine_memory_len: Option<u64>,
}

impl ServerFacts {
    /// Returns the counters of the client ports.
    #[must_use]
    pub fn listeners(&self) -> Vec<Arc<Counters>> {
        [&self.connections].into_iter().chain(&self.redis_connections).cloned().collect()
    }

    /// Returns when the last backup of this server was made, in seconds since 1970.
    pub(crate) fn last_backup_s(&self) -> Option<u64> {
        std::fs::read_to_string(self.dir.join(LAST_BACKUP)).ok()?.trim().parse().ok()
    }

    /// Checks whether a client may create a backup in `folder`. If `--backup-dir` is set, the
    /// folder must lie inside it. Otherwise any folder is allowed, but only if the server listens
    /// on a loopback address.
    pub(crate) fn may_hold_backups(&self, folder: &Path) -> Result<(), &'static str> {
        let is_plain =
            |folder: &Path| !folder.components().any(|part| part == Component::ParentDir);
        match &self.backup_dir {
            Some(root) if folder.starts_with(root) && is_plain(folder) => Ok(()),
            Some(_) => Err("backups of this server are made inside the folder of its --backup-dir"),
            None if self.address.ip().is_loopback() => Ok(()),
            None => Err(
                "this server can be reached from other machines: it must be started with --backup-dir first",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts_of(address: &str, backup_dir: Option<&str>) -> ServerFacts {
        ServerFacts {
            started_at: Instant::now(),
            address: address.parse().unwrap(),
            advertise: None,
            names: cluster::Names::default(),
            one_address: None,
            dir: PathBuf::new(),
            backup_dir: backup_dir.map(PathBuf::from),
            sync: SyncPolicy::Always,
            connection_count_max: 1,
            connections: Arc::default(),
            redis_connections: None,
            machine_memory_len: None,
        }
    }

    #[test]
    fn backups_must_be_inside_the_backup_dir_and_need_one_unless_the_server_is_local() {
        for (address, backup_dir, folder, is_allowed) in [
            ("127.0.0.1:1", None, "/anywhere", true),
            ("192.0.2.1:1", None, "/anywhere", false),
            ("192.0.2.1:1", Some("/backups"), "/backups/monday", true),
            ("192.0.2.1:1", Some("/backups"), "/backups/../etc", false),
            ("192.0.2.1:1", Some("/backups"), "/backups2/monday", false),
            ("127.0.0.1:1", Some("/backups"), "/anywhere", false),
        ] {
            let outcome = facts_of(address, backup_dir).may_hold_backups(Path::new(folder));
            assert_eq!(outcome.is_ok(), is_allowed, "{address} {backup_dir:?} {folder}");
        }
    }
}
