//! Finds a cluster's ECS, sends requests to it, and turns failures into messages for the operator.

use client::{Client, Coordinator, Error};
use serde::de::DeserializeOwned;
use terminal::advice::is_turned_away;
use terminal::answer::{Answer, explain, printable};
use terminal::exit_status::Status;
use terminal::server_address::parse_list;

use crate::connections::server_info::figure;

/// Returns whether the server of `client` belongs to a cluster.
pub fn is_cluster(client: &mut Client) -> Result<bool, Answer> {
    match client.ecs() {
        Ok(_) => Ok(true),
        Err(client::Error::Rejected { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Asks the server of `client` for its ECS, and returns a client for that ECS.
pub fn ecs_of(client: &mut Client) -> Result<Coordinator, Answer> {
    let config = client.config().clone();
    let address = client.ecs().map_err(|error| match error {
        Error::Rejected { server, .. } => {
            let mut message = format!("{server} is a single server without a cluster; `kvserver -b ECS` starts a server of a cluster");
            let info = client.info().unwrap_or_default();
            if figure::<String>(&info, "damage_unnamed").is_some_and(|it| it == "yes") {
                message += ". This server has lost records, so any key may have an older value or none";
            }
            Answer::failed(Status::Refused, message)
        }
        other => other.into(),
    })?;
    // `address` is the server's last known leader, which may be gone, so add the other nodes.
    let info = client.info().unwrap_or_default();
    let others = figure::<String>(&info, "ecs_nodes").and_then(|list| parse_list(&list).ok());
    Ok(Coordinator::new(format!("{address},{}", others.unwrap_or_default()), config))
}

/// Sends a request to the ECS. Returns the text after `<verb>_success`, or the reason for the
/// failure.
pub fn ask(coordinator: &mut Coordinator, line: &str) -> Result<String, Answer> {
    let reply = coordinator.ask(line);
    read_reply(coordinator, line, reply)
}

/// Interprets the ECS's `reply` to `line`. Returns the text after `<verb>_success`, or the reason
/// for the failure.
pub fn read_reply(
    coordinator: &Coordinator,
    line: &str,
    reply: Result<String, Error>,
) -> Result<String, Answer> {
    let verb = line.split(' ').next().unwrap_or_default();
    let is_order =
        matches!(verb, "join" | "leave" | "rebalance" | "spread" | "remove_node" | "discard")
            || line.starts_with("recover lose_data");
    let unknown = |error: &Error| Answer::unknown(error, "`cluster status` shows whether it did");
    let reply = reply.map_err(|error| match error {
        Error::Interrupted { .. } if is_order => unknown(&error),
        Error::Broken { .. } | Error::Late { .. } if verb == "remove_node" => unknown(&error),
        Error::Interrupted { .. } => error.into(),
        other => unreachable_ecs(&other),
    })?;
    if let Some(why) = reply.strip_prefix("error unknown outcome: ").filter(|_| is_order) {
        let server = coordinator.address().to_owned();
        return Err(unknown(&Error::Doubt { server, reason: printable(why) }));
    }
    let rest = reply.strip_prefix(verb).unwrap_or_default();
    if let Some(found) = rest.strip_prefix("_success") {
        return Ok(found.trim_start().to_owned());
    }
    let why = match (rest.strip_prefix("_error "), reply.strip_prefix("error ")) {
        (Some(why), _) => match why.split_once(' ') {
            // The first word is the server or node that the command was about.
            Some((server, why)) if matches!(verb, "join" | "leave" | "remove_node" | "discard") => {
                format!("refused: {server}: {why}")
            }
            Some((database, why)) if matches!(verb, "pin" | "unpin") => {
                format!("refused: database {database}: {why}")
            }
            _ => format!("refused: {why}"),
        },
        (None, Some(why)) => format!("refused: {why}"),
        (None, None) => "gave an unexpected answer; is it an ECS?".to_owned(),
    };
    Err(Answer::failed(Status::Refused, format!("{} {}", coordinator.address(), printable(&why))))
}

/// Returns the error message for an ECS that cannot be reached, or has no leader.
pub fn unreachable_ecs(error: &Error) -> Answer {
    if is_turned_away(error) {
        return Answer::failed(Status::Refused, explain(error));
    }
    let message = match error.no_leader() {
        Some(_) => format!("{error}; reads and writes work without a leader"),
        None => format!("the ECS is away: {error}; reads and writes work without it"),
    } + " until a server fails";
    Answer::failed(Status::Refused, message)
}

/// Sends a request to the ECS, and parses its JSON reply.
pub fn request_json<T: DeserializeOwned>(
    coordinator: &mut Coordinator,
    line: &str,
) -> Result<T, Answer> {
    let text = ask(coordinator, line)?;
    parse_json(coordinator, &text)
}

/// Parses a JSON reply of the ECS.
pub fn parse_json<T: DeserializeOwned>(coordinator: &Coordinator, text: &str) -> Result<T, Answer> {
    serde_json::from_str(text).map_err(|error| {
        let message = format!("{} answered with unexpected JSON: {error}", coordinator.address());
        Answer::failed(Status::Refused, message)
    })
}
