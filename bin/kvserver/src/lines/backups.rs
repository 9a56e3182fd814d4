//! Backups of this server: the store's files, a label that says which slots are complete, and the time of the last one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bitcask::BackupReport;
use cluster::{BackupLabel, Role};
use node::Node;
use node::wall_clock::now_ms;
use protocol::Reply;

use crate::context::ServerContext;
use crate::server_facts::LAST_BACKUP;

/// Makes a backup in the folder `path` on this machine.
pub(super) fn back_up<'a>(node: &Node, common: &ServerContext, path: &'a [u8]) -> Reply<'a> {
    let folder = Path::new(std::ffi::OsStr::from_bytes(path));
    match copy_and_label(node, common, folder) {
        Ok(BackupReport { file_count, len }) => {
            log::info!("backup of {len} bytes made in {}", folder.display());
            let noted = format!("{}\n", now_ms() / 1000);
            if let Err(error) = fs::write(common.facts.dir.join(LAST_BACKUP), noted) {
                log::warn!("cannot note the time of the backup: {error}");
            }
            Reply::BackupSuccess { path: path.into(), file_count: file_count as u64, len }
        }
        Err(reason) => Reply::BackupError { path: path.into(), reason: reason.into() },
    }
}

fn copy_and_label(
    node: &Node,
    common: &ServerContext,
    folder: &Path,
) -> Result<BackupReport, String> {
    if !folder.is_absolute() {
        return Err("the path must be absolute: it is a folder on the server's machine".into());
    }
    common.facts.may_hold_backups(folder)?;
    // A member that may read has every acknowledged write (R13, R14), and keeps them while it is a member.
    let (began_at_ms, mut slots) = (now_ms(), node.slots_where(|status| status.can_read));
    let report = common.store.backup(folder).map_err(|error| explain(&error, folder))?;
    let held = node.slots_where(|status| matches!(status.role, Role::Primary | Role::Backup));
    slots.retain(|slot| held.binary_search(slot).is_ok());
    let cluster = node.cluster().map(|cluster| format!("{cluster:032x}"));
    let label = BackupLabel {
        cluster: cluster.unwrap_or_default(),
        server: common.facts.advertise.unwrap_or(common.facts.address).to_string(),
        began_at_ms,
        keys: common.store.stats().key_count as u64,
        slots,
    };
    write_label(&label, folder)
        .map_err(|error| format!("cannot write {}: {error}", BackupLabel::NAME))?;
    Ok(report)
}

fn write_label(label: &BackupLabel, folder: &Path) -> io::Result<()> {
    let mut file = File::create_new(folder.join(BackupLabel::NAME))?;
    file.write_all(&serde_json::to_vec(label)?)?;
    file.sync_all()?;
    File::open(folder)?.sync_all()
}

/// Returns the cause of a failed backup, the usual ones in plain words.
fn explain(error: &bitcask::Error, folder: &Path) -> String {
    let bitcask::Error::Io { source, .. } = error else { return error.to_string() };
    match source.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{} exists and is not empty; choose a new folder", folder.display())
        }
        io::ErrorKind::CrossesDevices => format!(
            "{} is on another file system than the data, and a backup consists of hard links; make it beside the data, and copy it from there",
            folder.display()
        ),
        _ => error.to_string(),
    }
}
