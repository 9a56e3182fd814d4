//! The request `history`, with which a recorder (the `kvclient` process that writes a continuous
//! backup) takes restore points and reads records (R128 to R133).

use std::sync::Arc;

use access::{Act, Login};
use cluster::history::{END_REQUEST, Limits, RecorderId, Reply, Request, Status, Take};
use node::Node;

use super::audit::LoggedActs;
use super::backups::Backup;
use super::pulls::at_low_priority;
use crate::context::server_context::ServerContext;

/// Tells the server when a recorder's connection ends, so that its successor is admitted at once.
#[derive(Debug)]
pub(super) struct RecorderLink {
    node: Arc<Node>,
    id: RecorderId,
}

impl Drop for RecorderLink {
    fn drop(&mut self) {
        self.node.note_recorder_hung_up(self.id);
    }
}

/// Executes a request, and returns the line of its reply.
pub(super) fn answer(
    line: &[u8],
    login: &Login,
    node: &Arc<Node>,
    context: &ServerContext,
    link: &mut Option<RecorderLink>,
    logged_acts: &mut LoggedActs,
) -> Result<String, String> {
    let request = Request::from_line(line);
    // A recorder sees all keys, so it needs the permissions of a pulled backup. Taking a backup's
    // snapshot reveals no key, and needs only those of `prepare`.
    let is_of_backup = matches!(request, Some(Request::Take(Take { recorder: None, .. })));
    let step: &[u8] = if is_of_backup { b"prepare" } else { b"pull" };
    Backup::None.check(step, login).map_err(|denial| denial.to_string())?;
    if !is_of_backup && !login.has_all_databases() {
        return Err("permission denied: this needs a user without db= in its permissions".into());
    }
    if line == END_REQUEST.as_bytes() {
        context.history.end().map_err(|error| format!("cannot forget the history: {error}"))?;
        node.forget_recorder_positions();
        login.log(Act::new("end of the history"));
        return Ok(Reply::Done.to_line());
    }
    let request = match request {
        None | Some(Request::Pause(_) | Request::Release(_)) => {
            return Err("this is no request of a recorder; use `kvclient backup`".into());
        }
        Some(request) => request,
    };
    if !is_of_backup {
        logged_acts.note_recording(login);
    }
    let keys_len_max = context.memory.read().keys_len_max;
    let is_report = request.report().is_some();
    if let Some(stored) = request.report() {
        link.get_or_insert_with(|| RecorderLink { node: Arc::clone(node), id: stored.recorder });
    }
    let is_recorders_restore_point =
        matches!(&request, Request::Take(take) if take.recorder.is_some());
    if is_report && keys_len_max > 0 {
        node.limit_history(Limits::for_memory(keys_len_max));
    }
    let prepared = node.prepare_history(request);
    if prepared.has_reads() {
        return at_low_priority(|| node.finish_history(prepared).to_line());
    }
    let reply = node.finish_history(prepared);
    match reply {
        Reply::Done if is_report => context.history.note(node.history_status()),
        // Start monitoring the history now: a recorder that never writes a file never reports, and
        // must be noticed too.
        Reply::RestorePoint(_) if is_recorders_restore_point => {
            context.history.note(Status::default())
        }
        _ => {}
    }
    Ok(reply.to_line())
}
