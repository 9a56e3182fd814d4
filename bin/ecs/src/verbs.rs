//! The commands of operators and clients: one line, one reply. `docs/PROTOCOL.md` has a table of the verbs.
//!
//! Replies end in CR LF. Long ones are one line of JSON. A server is named by its id, by an unambiguous beginning of
//! it, or by its address.

use std::net::SocketAddr;

use access::{Login, LoginError, Need};
use cluster::coordinator::elastic::By;
use cluster::coordinator::{Answer, Command, Event, PlannedCommand};
use cluster::{Map, ServerId, SlotId};
use hashring::arcs_by;
use net::{Next, Replies};
use protocol::{AUTH_SUCCESS, Credentials, Range, write_ranges};
use serde::Serialize;

use crate::host::Host;
use crate::recover;
use crate::reply::{find_server, json_reply, printable, reply_now, reply_when_durable};

/// Answers one line that arrived at the address `at`.
pub(crate) fn answer(
    host: &Host,
    login: &mut Login,
    at: SocketAddr,
    line: &[u8],
    replies: &mut Replies,
) -> Next {
    let text = String::from_utf8_lossy(line);
    let mut words = text.split(' ');
    let verb = words.next().unwrap_or_default().to_ascii_lowercase();
    let words: Vec<_> = words.collect();
    if let Some((reply, next)) = check_access(login, &verb, line, replies) {
        reply_now(replies, &reply);
        replies.end_reply();
        return next;
    }
    match (verb.as_str(), words.as_slice()) {
        ("status", []) => reply_when_durable(host, replies, json_reply("status", &host.status())),
        ("ring", []) => {
            reply_when_durable(host, replies, json_reply("ring", &host.read_map(Ring::of)))
        }
        ("map", []) => reply_when_durable(host, replies, json_reply("map", &host.whole_map())),
        ("plan", wish) => plan(host, wish, replies),
        ("keyrange", []) => reply_when_durable(host, replies, ranges(host, "keyrange", false)),
        ("keyrange_read", []) => {
            reply_when_durable(host, replies, ranges(host, "keyrange_read", true))
        }
        ("join", [server]) => command(host, ("join", server), Command::Join, replies),
        ("leave", [server]) => command(host, ("leave", server), Command::Leave, replies),
        ("force_complete", [server, "lose_data"]) => {
            force_complete(host, server, replies);
        }
        ("recover", words) => recover::answer(host, words, replies),
        ("rebalance", by) => match parse_level_by(by) {
            Some(by) => {
                let event = move |ticket| Event::Command(ticket, Command::Rebalance(by));
                host.command(replies.reserve(), event, |answer, _| {
                    outcome("rebalance", "", answer)
                });
            }
            None => reply_now(replies, &usage_error("rebalance")),
        },
        // Servers answer this too, so a client needs only one address of either kind.
        ("ecs", []) => reply_now(replies, &format!("ecs_success {at}")),
        ("ping", []) => reply_now(replies, "pong"),
        ("quit", []) => return Next::Close,
        _ => reply_now(replies, &usage_error(&verb)),
    }
    replies.end_reply();
    Next::Continue
}

/// Returns the reply to an `auth`, or to a line for which the connection lacks the right. Every user may look, and admins may change.
fn check_access(
    login: &mut Login,
    verb: &str,
    line: &[u8],
    replies: &Replies,
) -> Option<(String, Next)> {
    login.refresh();
    if let Some(credentials) = Credentials::parse(line) {
        let log_in = |credentials| login.log_in(&credentials, &|| replies.has_peer_ended());
        return Some(match credentials.map(log_in) {
            Ok(Ok(())) => (AUTH_SUCCESS.into(), Next::Continue),
            Ok(Err(why @ LoginError::Unchecked)) => (format!("error {why}"), Next::Close),
            Ok(Err(why)) => (format!("error {why}"), Next::Continue),
            Err(usage) => (format!("error {usage}"), Next::Continue),
        });
    }
    let need = match verb {
        "ping" | "quit" => return None,
        "status" | "ring" | "plan" | "map" | "keyrange" | "keyrange_read" | "ecs" => Need::Login,
        _ => Need::Admin,
    };
    login.check(need).err().map(|denial| (format!("error {denial}"), Next::Continue))
}

/// Returns whether to level shares of bytes or operations.
fn parse_level_by(words: &[&str]) -> Option<By> {
    match words {
        [] | ["bytes"] => Some(By::Bytes),
        ["ops"] => Some(By::Operations),
        _ => None,
    }
}

/// Returns the usage of a verb, or the list of verbs.
fn usage_error(verb: &str) -> String {
    let usage = match verb {
        "put" | "get" | "delete" | "read" | "scan" => {
            return "error this is the ECS: ask a server, which `keyrange` names".to_owned();
        }
        "join" | "leave" => "<server>",
        "plan" => "[join <server> | leave <server> | rebalance [bytes | ops]]",
        "rebalance" => "[bytes | ops]",
        "recover" => "[lose_data <number>] [<server> ...]",
        "force_complete" => "<server> lose_data (acknowledged writes may be lost)",
        "status" | "ring" | "map" | "keyrange" | "keyrange_read" | "ecs" | "ping" | "quit" => "",
        _ => {
            return format!(
                "error unknown verb {}: status, ring, plan, map, join, leave, rebalance, recover, force_complete, keyrange, \
                 keyrange_read, ecs, ping, quit",
                printable(verb)
            );
        }
    };
    format!("error usage: {verb} {usage}").trim_end().to_owned()
}

fn command(
    host: &Host,
    (verb, server): (&'static str, &str),
    what: fn(ServerId) -> Command,
    replies: &mut Replies,
) {
    match host.read_map(|map| find_server(map, server)) {
        Ok(id) => {
            let place = replies.reserve();
            let event = |ticket| Event::Command(ticket, what(id));
            host.command(place, event, move |answer, _| outcome(verb, &id.to_string(), answer));
        }
        Err(why) => reply_now(replies, &format!("{verb}_error {} {why}", printable(server))),
    }
}

/// Makes a server serve the slots that it held last. It is an error if none of them is unserved.
fn force_complete(host: &Host, server: &str, replies: &mut Replies) {
    let verb = "force_complete";
    let id = match host.read_map(|map| find_server(map, server)) {
        Ok(id) => id,
        Err(why) => {
            return reply_now(replies, &format!("{verb}_error {} {why}", printable(server)));
        }
    };
    let place = replies.reserve();
    let event = |ticket| Event::Command(ticket, Command::ForceComplete(id));
    host.command(place, event, move |answer, unserved_count| {
        match (answer, unserved_count) {
            (Answer::Already, 1..) => format!(
                "{verb}_error {id} it held none of the {unserved_count} slots that nobody serves: see `kvclient cluster recover`\r\n"
            )
            .into_bytes(),
            _ => outcome(verb, &id.to_string(), answer),
        }
    });
}

fn plan(host: &Host, wish: &[&str], replies: &mut Replies) {
    let wish = match wish {
        [] => Ok(PlannedCommand::Nothing),
        ["rebalance", by @ ..] => match parse_level_by(by) {
            Some(by) => Ok(PlannedCommand::Rebalance(by)),
            None => return reply_now(replies, &usage_error("plan")),
        },
        ["join", server] => host.read_map(|map| find_server(map, server)).map(PlannedCommand::Join),
        ["leave", server] => {
            host.read_map(|map| find_server(map, server)).map(PlannedCommand::Leave)
        }
        _ => return reply_now(replies, &usage_error("plan")),
    };
    match wish {
        Ok(wish) => reply_when_durable(host, replies, json_reply("plan", &host.plan(wish))),
        Err(why) => reply_now(replies, &format!("plan_error {why}")),
    }
}

/// Returns the reply to a command about `server`.
fn outcome(verb: &str, server: &str, answer: Answer) -> Vec<u8> {
    let about = if server.is_empty() { String::new() } else { format!(" {server}") };
    let why = match (answer, verb) {
        (Answer::Done | Answer::Already, _) => {
            return format!("{verb}_success{about}\r\n").into_bytes();
        }
        (Answer::NoServer, _) => "no such server",
        (Answer::NotNow, "leave") => "nobody who is there would be left on the ring",
        (Answer::NotNow, _) => "it is not seen: start it first",
    };
    format!("{verb}_error{about} {why}\r\n").into_bytes()
}

/// The ring in the reply to operators.
#[derive(Serialize)]
struct Ring {
    version: u64,
    slot_count: u16,
    tokens: Vec<Token>,
}

/// The end of an arc, and its owner.
#[derive(Serialize)]
struct Token {
    /// The last slot of the arc.
    slot: u16,
    /// The last ring position of the arc, 32 hexadecimal digits.
    token: String,
    server: String,
    address: String,
    /// Number of slots in the arc.
    slots: u16,
}

impl Ring {
    fn of(map: &Map) -> Self {
        let slot_count = map.slot_count();
        let ends: Vec<_> = map.ring().tokens().collect();
        let mut before = ends.last().map(|(slot, _)| slot.index());
        let tokens = ends.iter().zip(map.ring().arcs()).map(|((slot, server), (arc, _))| {
            let from = before.replace(slot.index()).unwrap_or_default();
            let len = (slot.index() + slot_count - from) % slot_count;
            Token {
                slot: slot.index(),
                token: format!("{:032x}", arc.last.0),
                server: server.to_string(),
                address: map.servers().get(server).map(|s| s.address.clone()).unwrap_or_default(),
                slots: if len == 0 { slot_count } else { len },
            }
        });
        Self { version: map.version().0, slot_count, tokens: tokens.collect() }
    }
}

/// Returns which server serves which keys, in the format of a server's reply.
fn ranges(host: &Host, verb: &str, has_members: bool) -> Vec<u8> {
    let ranges = host.read_map(|map| {
        let members = |slot: SlotId| -> Vec<ServerId> {
            let count = if has_members { usize::MAX } else { 1 };
            map.slot(slot).members().take(count).collect()
        };
        let mut ranges = Vec::new();
        for (arc, servers) in arcs_by(map.slot_count(), members) {
            let addresses = servers.iter().filter_map(|id| map.servers().get(id));
            let addresses =
                addresses.filter_map(|server| server.address.parse::<SocketAddr>().ok());
            ranges.extend(addresses.map(|server| Range { arc, server }));
        }
        write_ranges(&ranges)
    });
    format!("{verb}_success {ranges}\r\n").into_bytes()
}
