//! The request `compact`, with which `kvclient cluster compact` makes a server erase deleted data
//! (R187). The reply to both steps is `compact_success` and a [`node::CompactionReport`] in JSON.

use access::{Act, Login, Need};
use node::Node;

/// Executes a step, and returns the line of its reply.
pub(super) fn answer(step: &[u8], login: &Login, node: &Node) -> Result<String, String> {
    // Only an administrator may compact, because a compaction keeps the disks of all applications
    // busy.
    login.check(Need::Admin).map_err(|denial| denial.to_string())?;
    login.check(Need::Command("bgrewriteaof")).map_err(|denial| denial.to_string())?;
    match step {
        b"start" => {
            node.request_compaction().map_err(|refusal| refusal.to_string())?;
            login.log(Act::new("compaction requested"));
        }
        b"status" => {}
        _ => return Err("usage: compact start|status".into()),
    }
    let json = serde_json::to_string(&node.compaction_report()).map_err(|it| it.to_string())?;
    Ok(format!("compact_success {json}"))
}
