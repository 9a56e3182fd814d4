//! The state that all client connections of a server share: the store, the limits, the counts and the facts for `info`.

use std::path::Path;
use std::sync::Arc;

use access::Security;
use bitcask::Store;
use protocol::{Dialect, Limits, Reply};

use crate::idle_timeouts::IdleTimeouts;
use crate::latencies::Latencies;
use crate::request_counts::Counts;
use crate::server_facts::ServerFacts;

/// The shared state. It is the same for a standalone server and one in a cluster.
#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) store: Store,
    pub(crate) dialect: Dialect,
    pub(crate) limits: Limits,
    pub(crate) idle_timeouts: IdleTimeouts,
    pub(crate) counts: Counts,
    pub(crate) latencies: Latencies,
    pub(crate) facts: ServerFacts,
    pub(crate) security: Arc<Security>,
}

impl ServerContext {
    /// Makes a backup in the folder `path` on this machine.
    pub(crate) fn backup<'a>(&self, path: &'a [u8]) -> Reply<'a> {
        use std::os::unix::ffi::OsStrExt;
        let folder = Path::new(std::ffi::OsStr::from_bytes(path));
        if !folder.is_absolute() {
            let reason = "the path must be absolute: it is a folder on the server's machine".into();
            return Reply::BackupError { path: path.into(), reason };
        }
        if let Err(reason) = self.facts.may_hold_backups(folder) {
            return Reply::BackupError { path: path.into(), reason: reason.into() };
        }
        match self.store.backup(folder) {
            Ok(report) => {
                log::info!("backup of {} bytes made in {}", report.len, folder.display());
                let file_count = report.file_count as u64;
                Reply::BackupSuccess { path: path.into(), file_count, len: report.len }
            }
            Err(error) => {
                Reply::BackupError { path: path.into(), reason: error.to_string().into() }
            }
        }
    }
}
