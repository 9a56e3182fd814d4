//! Handles the requests `backup` and `cut`, and records the time of the last backup. `backup`
//! copies one server's data. The steps of `cut` make a cluster-wide backup, whose *cut* is the
//! point at which each server's files are sealed.

use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use access::{Act, Denial, Login, Need};
use net::Replies;
use node::wall_clock::now_ms;
use node::{Cut, CutProgress, LinkedCopy, Node};
use protocol::Reply;

use super::pulls::{Pull, at_low_priority};
use crate::context::facts::LAST_BACKUP;
use crate::context::server_context::ServerContext;

/// Idle timeout of a cut. Its client may wait up to ten minutes for another server's merge.
const CUT_IDLE_MAX: Duration = Duration::from_secs(11 * 60);

/// How far the request lines of a cut may exceed the server's line limit. The step `at` lists all
/// slots and committed attempts, regardless of the size limit of values.
const CUT_LINE_EXTRA_LEN: usize = 16 << 20;

/// Makes a backup in the folder `path` on this machine.
pub(super) fn back_up<'a>(
    login: &Login,
    node: &Node,
    context: &ServerContext,
    path: &'a [u8],
) -> Reply<'a> {
    let folder = Path::new(std::ffi::OsStr::from_bytes(path));
    log_request(folder, login);
    match copy_without_cluster(node, context, folder) {
        Ok(bitcask::BackupReport { file_count, len }) => {
            Reply::BackupSuccess { path: path.into(), file_count: file_count as u64, len }
        }
        Err(reason) => Reply::BackupError { path: path.into(), reason: reason.into() },
    }
}

/// Copies this server's data without coordinating with other servers. Only a standalone server's
/// copy is a complete backup, so only such a copy is verified and recorded as the last backup
/// (R154).
fn copy_without_cluster(
    node: &Node,
    context: &ServerContext,
    folder: &Path,
) -> Result<bitcask::BackupReport, String> {
    let mut copy = node.back_up(folder, admit(context, folder)?)?;
    log_copy(&copy);
    if node.cluster().is_some() {
        return Ok(copy.report);
    }
    let damage = loop {
        match copy.check_next(&context.store) {
            Ok(false) => {}
            Ok(true) => {
                note_time(context);
                return Ok(copy.report);
            }
            Err(damage) => break damage,
        }
    };
    Err(match discard(&copy) {
        Ok(()) => damage,
        Err(why) => format!("{damage}; {why}"),
    })
}

/// Deletes a copy that is damaged, or belongs to a failed backup.
fn discard(copy: &LinkedCopy) -> Result<(), String> {
    let folder = escaped(&copy.folder);
    fs::remove_dir_all(&copy.folder).map_err(|error| format!("cannot delete {folder}: {error}"))?;
    log::warn!("deleted the copy in {folder}, which is no whole backup");
    Ok(())
}

/// Renames an incomplete backup, so that its name marks it as incomplete. Only a `kvclient` of
/// 0.1.16 requests this.
fn rename(copy: &mut LinkedCopy, to: PathBuf, context: &ServerContext) -> Result<(), String> {
    admit(context, &to)?;
    copy.rename(to)?;
    log::warn!("the copy is no whole backup, and is kept as {}", escaped(&copy.folder));
    Ok(())
}

/// A connection's state in a cluster-wide backup.
#[derive(Debug, Default)]
pub(super) enum Backup {
    #[default]
    None,
    Cutting(Cut),
    Linked(LinkedCopy),
    Pulling(Box<Pull>),
}

impl Backup {
    /// Returns how far the connection's next lines may exceed the server's line limit.
    pub(super) fn line_extra_len(&self) -> usize {
        if matches!(self, Self::Cutting(_)) { CUT_LINE_EXTRA_LEN } else { 0 }
    }

    /// Checks that a user may take a step. A pulled backup reveals all keys to its user.
    pub(super) fn check(&self, step: &[u8], login: &Login) -> Result<(), Denial> {
        login.check(Need::Admin)?;
        login.check(Need::Command("backup"))?;
        if step == b"pull" || matches!(self, Self::Pulling(_)) {
            // The user must be allowed to read all keys. Only a permission without a prefix covers
            // the empty key.
            login.check(Need::Read(b""))?;
            (0..record_names::DATABASE_COUNT).try_for_each(|it| login.check(Need::Database(it)))?;
        }
        Ok(())
    }

    /// Executes a step of a backup (R49), and returns the JSON of its reply.
    pub(super) fn step(
        &mut self,
        step: &[u8],
        login: &Login,
        node: &Arc<Node>,
        context: &ServerContext,
        replies: &mut Replies,
    ) -> Result<String, String> {
        // A first step begins a new backup, whatever this connection has done before.
        if let Some(cut) = prepare(step, login, node, context)? {
            *self = Self::Cutting(cut);
            replies.limit_idle(Some(CUT_IDLE_MAX));
            return Ok("null".into());
        }
        // The other steps depend on the backup's state.
        match (step, &mut *self) {
            (b"end", _) => *self = Self::None,
            (b"saved", _) => {
                login.log(Act::new("backup confirmed as saved"));
                note_time(context);
            }
            (_, Self::None) => return Err("the first step is prepare".into()),
            (_, Self::Pulling(pull)) => {
                return pull.step(step, login, node, context).inspect_err(|_| *self = Self::None);
            }
            (_, Self::Cutting(cut)) => {
                let progress = cut.step(step)?;
                return Ok(self.advance(progress));
            }
            // A finished folder can still be verified or deleted.
            (b"verify", Self::Linked(copy)) => {
                return at_low_priority(|| copy.check_next(&context.store))?
                    .map(|it| it.to_string());
            }
            (b"discard", Self::Linked(copy)) => {
                discard(copy)?;
                *self = Self::None;
            }
            (_, Self::Linked(copy)) => {
                let path = step.strip_prefix(b"rename ");
                let path = path.ok_or("the next step was verify, discard, saved or end")?;
                rename(copy, path_in(path)?, context)?;
            }
        }
        Ok("null".into())
    }

    /// Applies the result of a step of the cut, and returns that result as JSON.
    fn advance(&mut self, progress: CutProgress) -> String {
        match progress {
            CutProgress::Done => "null".into(),
            CutProgress::Whole(slots) => serde_json::Value::from(slots).to_string(),
            CutProgress::Linked(copy) => {
                log_copy(&copy);
                let len = copy.report.len;
                *self = Self::Linked(copy);
                len.to_string()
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
fn prepare(
    step: &[u8],
    login: &Login,
    node: &Arc<Node>,
    context: &ServerContext,
) -> Result<Option<Cut>, String> {
    if step == b"pull" {
        return Cut::prepare_pull(node).map(Some);
    }
    let Some(path) = step.strip_prefix(b"prepare ") else { return Ok(None) };
    let folder = path_in(path)?;
    log_request(&folder, login);
    let address = admit(context, &folder)?;
    Cut::prepare(node, folder, address).map(Some)
}

fn path_in(json: &[u8]) -> Result<PathBuf, &'static str> {
    serde_json::from_slice(json).or(Err("the path is no JSON string"))
}

/// Checks that a backup may be made in `folder`. Returns this server's address, which is recorded
/// in the backup.
fn admit(context: &ServerContext, folder: &Path) -> Result<String, String> {
    if !folder.is_absolute() {
        return Err("the path must be absolute: it is a folder on the server's machine".into());
    }
    context.facts.may_hold_backups(folder)?;
    Ok(context.facts.advertise.unwrap_or(context.facts.address).to_string())
}

fn log_request(folder: &Path, login: &Login) {
    login.log(Act::new("backup requested in").quoting(folder.as_os_str().as_bytes()));
}

/// Escapes a folder's path for the log. The path comes from a client, and so may contain a line
/// break.
fn escaped(folder: &Path) -> String {
    folder.to_string_lossy().escape_debug().to_string()
}

fn log_copy(copy: &LinkedCopy) {
    log::info!("backup of {} bytes made in {}", copy.report.len, escaped(&copy.folder));
}

fn note_time(context: &ServerContext) {
    let noted = format!("{}\n", now_ms() / 1000);
    if let Err(error) = fs::write(context.facts.dir.join(LAST_BACKUP), noted) {
        log::warn!("cannot note the time of the backup: {error}");
    }
}
