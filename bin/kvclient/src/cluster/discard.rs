//! `cluster discard`: resolves differing copies by discarding those of the server that the operator
//! names as wrong.
//!
//! ```text
//! discard SERVER   who differs from whom, and what the server will do ──▶ yes? ──▶ done
//! ```
//!
//! The request identifies the server by its id, because after the preview its address might pass to
//! another server.
//!
//! If the named server is the primary, a server whose copy differs takes over first. That needs
//! both servers to be running. So if the ECS does not see the primary, or sees none of the servers
//! that differ from it, nothing is done and the exit code is 1. The exit code is 0 if no copy of
//! the named server is known to differ.

use client::Coordinator;
use cluster::coordinator::{self, Difference, ServerStatus};
use terminal::answer::Answer;
use terminal::confirmation::confirm;
use terminal::exit_status::Status;

use super::status::difference_line;
use super::{ask, printable, request_json};

/// Shows which copies of the server called `name` differ, and discards them if the operator agrees.
pub(super) fn run(
    coordinator: &mut Coordinator,
    name: &str,
    is_agreed: bool,
) -> Result<Answer, Answer> {
    let status: coordinator::Status = request_json(coordinator, "status")?;
    let server = find_server(&status, name)?;
    let address = printable(&server.address);
    let is_involved = |it: &&Difference| it.server == server.id || it.primary == server.id;
    let (own, others): (Vec<_>, Vec<_>) = status.differences.iter().partition(is_involved);
    if own.is_empty() {
        let mut lines: Vec<String> = others.into_iter().map(difference_line).collect();
        lines.push(format!("nothing to discard: no copy of {address} is known to differ"));
        return Ok(Answer::table(lines, None));
    }

    let mut lines: Vec<String> = own.iter().copied().map(difference_line).collect();
    lines.push(String::new());
    lines.push(format!(
        "{address} drops its copies of these slots, and copies them anew. Its files stay in a new folder aside-<time> in its data folder"
    ));
    if own.iter().any(|it| it.primary == server.id) {
        lines.push("where it is the primary, a server that differs from it takes over".to_owned());
    }
    lines.push(String::new());
    if !is_agreed {
        confirm(&lines, &format!("Writes that only {address} has will no longer be served."))?;
    }
    ask(coordinator, &format!("discard {} lose_data", server.id))?;
    lines.push("done: `cluster watch` shows how the copies are made".to_owned());
    Ok(Answer::table(lines, None))
}

/// Finds a server by its id, a prefix of its id, its address or its host name. If several servers
/// share an address, chooses the one that runs there now.
fn find_server<'s>(
    status: &'s coordinator::Status,
    name: &str,
) -> Result<&'s ServerStatus, Answer> {
    let is_named = |server: &&ServerStatus| {
        server.address == name
            || server.name.as_deref() == Some(name)
            || (!name.is_empty() && server.id.to_string().starts_with(name))
    };
    let mut found: Vec<_> = status.servers.iter().filter(is_named).collect();
    let runs_there = |server: &&ServerStatus| {
        server.is_seen && (server.address == name || server.name.as_deref() == Some(name))
    };
    if found.iter().any(runs_there) {
        found.retain(runs_there);
    }
    let why = match *found {
        [server] => return Ok(server),
        [] => "no such server".to_owned(),
        [..] => {
            let ids: Vec<String> = found.iter().map(|server| server.id.to_string()).collect();
            format!("more than one server is called so: {}", ids.join(" "))
        }
    };
    Err(Answer::failed(Status::Refused, format!("{}: {why}", printable(name))))
}
