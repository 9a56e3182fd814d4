//! The request `history`, with which a recorder takes moments and reads records (R128 to R133).

use std::sync::Arc;

use access::Login;
use cluster::history::{Limits, Request};
use node::Node;

use super::backups::Backup;
use super::pulls::at_low_priority;
use crate::context::server_context::ServerContext;

/// Executes a request, and returns the line of its reply.
pub(super) fn answer(
    line: &[u8],
    login: &Login,
    node: &Arc<Node>,
    context: &ServerContext,
) -> Result<String, String> {
    // A recorder sees all keys, as a backup that is pulled does.
    Backup::None.check(b"pull", login).map_err(|denial| denial.to_string())?;
    if !login.has_all_databases() {
        return Err("permission denied: this needs a user without db= in its permissions".into());
    }
    let request = match Request::from_line(line) {
        None | Some(Request::Pause(_) | Request::Release(_)) => {
            return Err("this is no request of a recorder; use `kvclient backup`".into());
        }
        Some(request) => request,
    };
    let keys_len_max = context.memory.read().keys_len_max;
    if matches!(request, Request::Stored(_)) && keys_len_max > 0 {
        node.limit_history(Limits::for_memory(keys_len_max));
    }
    let prepared = node.prepare_history(request);
    if prepared.has_reads() {
        at_low_priority(|| node.finish_history(prepared).to_line())
    } else {
        Ok(node.finish_history(prepared).to_line())
    }
}
