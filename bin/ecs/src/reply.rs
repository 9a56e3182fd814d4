//! Helpers for replies to operators: lines, JSON, and servers named by id or address.

use std::fmt::Write as _;
use std::time::Duration;

use cluster::coordinator::{Coordinator, Preference};
use cluster::{ServerId, Time};
use serde::Serialize;

use crate::host::Unanswered;

/// How long an operator's command waits for decisions to be committed. This is longer than any
/// client's timeout.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// Maximum length of a word that a reply echoes.
const ECHO_LEN_MAX: usize = 64;

/// A reply without its line ending, or the reason why there is no reply.
pub(crate) type Reply = Result<String, Unanswered>;

/// Finds the server that `name` refers to: an id, a unique prefix of an id, or an address with
/// either the IP address or the host name.
pub(crate) fn find_server(
    coordinator: &Coordinator,
    now: Time,
    name: &str,
    preference: Preference,
) -> Result<ServerId, String> {
    let found = coordinator.servers_called(now, name, preference);
    match *found {
        [id] => Ok(id),
        [] => Err("no such server".to_owned()),
        [..] => {
            let ids: Vec<String> = found.iter().map(ToString::to_string).collect();
            Err(format!("more than one server is called so: {}", ids.join(" ")))
        }
    }
}

pub(crate) fn json_reply(verb: &str, value: &impl Serialize) -> String {
    // Our own types can always be written as JSON.
    let json = serde_json::to_string(value);
    json.map_or_else(
        |error| format!("{verb}_error {error}"),
        |json| format!("{verb}_success {json}"),
    )
}

/// Sanitizes a word for use in a reply: removes control characters, and limits the length.
pub(crate) fn printable(word: &str) -> String {
    let mut text = String::new();
    for c in word.chars().filter(|c| !c.is_control()).take(ECHO_LEN_MAX) {
        // Writing to a string cannot fail.
        text.write_char(c).unwrap_or_default();
    }
    text
}
