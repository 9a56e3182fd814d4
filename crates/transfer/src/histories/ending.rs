//! Tells the servers that a recorder was stopped on purpose, so that they raise no alert about its
//! silence.
//!
//! The request needs the recorder's permissions. It fails if a server does not answer; servers that
//! have shut down cleanly are not asked. If the recorder is still running, or starts again, the
//! servers resume monitoring it. A server with an empty folder knows of no history until a recorder
//! reports to that server.

use std::collections::BTreeSet;

use client::{Client, Coordinator};
use cluster::history::{END_REQUEST, Reply};
use serde::Deserialize;
use terminal::advice::explain;

use super::recording::explain_answer;
use crate::connections::server_info::figure;
use crate::connections::stated_requests;
use crate::threads::at_once;

/// A server in the reply to `members`.
#[derive(Deserialize)]
struct Member {
    address: String,
    seen: String,
}

/// Tells each server to forget the history's times. Returns a message for each server that failed,
/// or a single message if the servers cannot be listed.
pub fn end_history(client: &mut Client) -> Vec<String> {
    let mut servers = match all_servers(client) {
        Ok(servers) => Vec::from_iter(servers),
        Err(why) => return vec![why],
    };
    let config = client.config();
    let tell = |server: &mut String| {
        let mut link = Coordinator::new(server.clone(), config.clone());
        match stated_requests::ask(&mut link, END_REQUEST) {
            Ok(answer) if Reply::from_line(answer.as_bytes()) == Some(Reply::Done) => None,
            Ok(answer) => Some(explain_answer(server, &answer)),
            Err(error) => Some(explain(&error)),
        }
    };
    at_once(&mut servers, tell).into_iter().flatten().collect()
}

/// Returns the addresses of all servers. That includes servers without slots, because a recorder
/// reports to them too.
fn all_servers(client: &mut Client) -> Result<BTreeSet<String>, String> {
    let info = client.info().map_err(|error| explain(&error))?;
    let server = client.server().unwrap_or_default().to_owned();
    if figure::<String>(&info, "cluster").is_none() {
        return Ok([server].into());
    }
    let mut link = Coordinator::new(server.clone(), client.config().clone());
    let answer = link.ask("members").map_err(|error| explain(&error))?;
    let members: Vec<Member> = answer
        .strip_prefix("members_success ")
        .and_then(|json| serde_json::from_str(json).ok())
        .ok_or_else(|| explain_answer(&server, &answer))?;
    Ok(members
        .into_iter()
        .filter(|member| member.seen != "left")
        .map(|member| member.address)
        .collect())
}
