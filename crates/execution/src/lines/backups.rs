//! The requests `backup` and `cut`, and the time of the last backup.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use access::{Denial, Login, Need};
use net::Replies;
use node::wall_clock::now_ms;
use node::{Cut, CutProgress, Node};
use protocol::Reply;

use super::pulls::Pull;
use crate::context::facts::LAST_BACKUP;
use crate::context::server_context::ServerContext;

/// How long a cut waits for its client, which may wait ten minutes for another server's merge.
const CUT_IDLE_MAX: Duration = Duration::from_secs(11 * 60);

/// By how much the lines of a cut may exceed the server's limit. The step `at` names all slots and
/// committed attempts, whatever the limit of values is.
const CUT_LINE_EXTRA_LEN: usize = 16 << 20;

/// Makes a backup in the folder `path` on this machine.
pub(super) fn back_up<'a>(node: &Node, context: &ServerContext, path: &'a [u8]) -> Reply<'a> {
    let folder = Path::new(std::ffi::OsStr::from_bytes(path));
    match admit(context, folder).and_then(|address| node.back_up(folder, address)) {
        Ok(bitcask::BackupReport { file_count, len }) => {
            note(context, folder, len);
            Reply::BackupSuccess { path: path.into(), file_count: file_count as u64, len }
        }
        Err(reason) => Reply::BackupError { path: path.into(), reason: reason.into() },
    }
}

/// A connection's part in a cluster's backup.
#[derive(Debug, Default)]
pub(super) enum Backup {
    #[default]
    None,
    Cutting(Cut),
    Pulling(Box<Pull>),
}

impl Backup {
    /// Returns by how much the connection's next lines may exceed the server's limit.
    pub(super) fn line_extra_len(&self) -> usize {
        if matches!(self, Self::Cutting(_)) { CUT_LINE_EXTRA_LEN } else { 0 }
    }

    /// Checks that a user may take a step. A backup that is pulled shows its user all keys.
    pub(super) fn check(&self, step: &[u8], login: &Login) -> Result<(), Denial> {
        login.check(Need::Admin)?;
        login.check(Need::Command("backup"))?;
        if step == b"pull" || matches!(self, Self::Pulling(_)) {
            // Only a permission without a prefix covers the empty key.
            login.check(Need::Read(b""))?;
            (0..names::DATABASE_COUNT).try_for_each(|it| login.check(Need::Database(it)))?;
        }
        Ok(())
    }

    /// Takes a step (R49), and returns the JSON of its reply.
    pub(super) fn step(
        &mut self,
        step: &[u8],
        login: &Login,
        node: &Arc<Node>,
        context: &ServerContext,
        replies: &mut Replies,
    ) -> Result<String, String> {
        if let Some(cut) = prepare(step, node, context)? {
            *self = Self::Cutting(cut);
            replies.limit_idle(Some(CUT_IDLE_MAX));
            return Ok("null".into());
        }
        match (step, &mut *self) {
            (b"end", _) => *self = Self::None,
            (b"saved", _) => note_time(context),
            (_, Self::None) => return Err("the first step is prepare".into()),
            (_, Self::Pulling(pull)) => {
                return pull.step(step, login, node, context).inspect_err(|_| *self = Self::None);
            }
            (_, Self::Cutting(cut)) => {
                let progress = cut.step(step)?;
                return Ok(self.advance(progress, context));
            }
        }
        Ok("null".into())
    }

    /// Takes the result of a step of the cut, and returns it as JSON.
    fn advance(&mut self, progress: CutProgress, context: &ServerContext) -> String {
        match progress {
            CutProgress::Done => "null".into(),
            CutProgress::Whole(slots) => serde_json::Value::from(slots).to_string(),
            CutProgress::Linked(folder, report) => {
                note(context, &folder, report.len);
                report.len.to_string()
            }
            CutProgress::Held(copy) => {
                let cut_at_ms = copy.cut_at_ms;
                *self = Self::Pulling(Box::new(Pull::new(*copy)));
                cut_at_ms.to_string()
            }
        }
    }
}

/// Begins a cut, if `step` is a first step.
fn prepare(step: &[u8], node: &Arc<Node>, context: &ServerContext) -> Result<Option<Cut>, String> {
    if step == b"pull" {
        return Cut::prepare_pull(node).map(Some);
    }
    let Some(path) = step.strip_prefix(b"prepare ") else { return Ok(None) };
    let folder: PathBuf = serde_json::from_slice(path).or(Err("the path is no JSON string"))?;
    let address = admit(context, &folder)?;
    Cut::prepare(node, folder, address).map(Some)
}

/// Checks that a backup may be made in `folder`, and returns the address for its label.
fn admit(context: &ServerContext, folder: &Path) -> Result<String, String> {
    if !folder.is_absolute() {
        return Err("the path must be absolute: it is a folder on the server's machine".into());
    }
    context.facts.may_hold_backups(folder)?;
    Ok(context.facts.advertise.unwrap_or(context.facts.address).to_string())
}

fn note(context: &ServerContext, folder: &Path, len: u64) {
    log::info!("backup of {len} bytes made in {}", folder.display());
    note_time(context);
}

fn note_time(context: &ServerContext) {
    let noted = format!("{}\n", now_ms() / 1000);
    if let Err(error) = fs::write(context.facts.dir.join(LAST_BACKUP), noted) {
        log::warn!("cannot note the time of the backup: {error}");
    }
}
