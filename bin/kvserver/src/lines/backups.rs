//! The requests `backup` and `cut`, and the time of the last backup.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use net::Replies;
use node::wall_clock::now_ms;
use node::{Cut, CutProgress, Node};
use protocol::Reply;

use crate::context::ServerContext;
use crate::server_facts::LAST_BACKUP;

/// How long a cut waits for its client, which may wait ten minutes for another server's merge.
const CUT_IDLE_MAX: Duration = Duration::from_secs(11 * 60);

/// Makes a backup in the folder `path` on this machine.
pub(super) fn back_up<'a>(node: &Node, common: &ServerContext, path: &'a [u8]) -> Reply<'a> {
    let folder = Path::new(std::ffi::OsStr::from_bytes(path));
    match admit(common, folder).and_then(|address| node.back_up(folder, address)) {
        Ok(bitcask::BackupReport { file_count, len }) => {
            note(common, folder, len);
            Reply::BackupSuccess { path: path.into(), file_count: file_count as u64, len }
        }
        Err(reason) => Reply::BackupError { path: path.into(), reason: reason.into() },
    }
}

/// Takes a step of a cluster's backup (R49), and returns the JSON of its reply.
pub(super) fn step_cut(
    cut: &mut Option<Cut>,
    step: &[u8],
    (node, common): (&Arc<Node>, &ServerContext),
    replies: &mut Replies,
) -> Result<String, String> {
    if let Some(path) = step.strip_prefix(b"prepare ") {
        let folder: PathBuf = serde_json::from_slice(path).or(Err("the path is no JSON string"))?;
        let address = admit(common, &folder)?;
        *cut = Some(Cut::prepare(node, folder, address)?);
        replies.limit_idle(Some(CUT_IDLE_MAX));
        return Ok("null".into());
    }
    Ok(match cut.as_ref().ok_or("the first step is prepare")?.step(step)? {
        CutProgress::Done => "null".into(),
        CutProgress::Whole(slots) => serde_json::Value::from(slots).to_string(),
        CutProgress::Linked(folder, report) => {
            note(common, &folder, report.len);
            report.len.to_string()
        }
    })
}

/// Checks that a backup may be made in `folder`, and returns the address for its label.
fn admit(common: &ServerContext, folder: &Path) -> Result<String, String> {
    if !folder.is_absolute() {
        return Err("the path must be absolute: it is a folder on the server's machine".into());
    }
    common.facts.may_hold_backups(folder)?;
    Ok(common.facts.advertise.unwrap_or(common.facts.address).to_string())
}

fn note(common: &ServerContext, folder: &Path, len: u64) {
    log::info!("backup of {len} bytes made in {}", folder.display());
    let noted = format!("{}\n", now_ms() / 1000);
    if let Err(error) = fs::write(common.facts.dir.join(LAST_BACKUP), noted) {
        log::warn!("cannot note the time of the backup: {error}");
    }
}
