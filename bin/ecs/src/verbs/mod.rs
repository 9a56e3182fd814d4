//! The commands of operators and clients: one line, one reply. `docs/reference/ecs-commands.md` has a table of the verbs.
//!
//! Replies end in CR LF. Long ones are one line of JSON. A server or node is named by its id, by an unambiguous
//! beginning of it, or by its address. A node that does not lead answers with the leader's address, and never forwards.
//!
//! **Owns** no state.
//!
//! **May call** the host, for the cluster's state and the coordinator's decisions.

mod forms;
mod leave;

use std::net::SocketAddr;

use access::{Login, LoginError, Need};
use cluster::coordinator::elastic::By;
use cluster::coordinator::{
    Answer, Command, Coordinator, Event, Loss, Plan, PlannedCommand, Preference, WholeMap,
};
use cluster::{Map, ServerId, Time};
use names::Form;
use net::{Next, Replies};
use protocol::{AUTH_SUCCESS, Credentials, Range, write_ranges};
use serde::Serialize;

use crate::host::{Host, Unanswered};
use crate::recover;
use crate::reply::{Reply, WAIT_MAX, find_server, json_reply, printable};
use crate::server_survey::spaces_of;
use crate::spread;
use crate::status::status;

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
    let (reply, next) = match check_access(login, &verb, line, replies) {
        Some(refusal) => refusal,
        None if verb == "quit" && words.is_empty() => return Next::Close,
        None => match execute(host, at, &verb, &words).or_else(excuse) {
            Ok(reply) => (reply, Next::Continue),
            Err(()) => return Next::Close,
        },
    };
    replies.buffer().extend_from_slice(reply.as_bytes());
    replies.buffer().extend_from_slice(b"\r\n");
    replies.end_reply();
    next
}

/// The verbs that an outdated cluster refuses (R155).
const NEED_SERVING: [&str; 7] =
    ["rebalance", "spread", "pin", "unpin", "recover", "force_complete", "discard"];

fn execute(host: &Host, at: SocketAddr, verb: &str, words: &[&str]) -> Reply {
    if NEED_SERVING.contains(&verb) && host.look(WAIT_MAX, |_, it, _| it.map().is_outdated())? {
        return Ok(format!(
            "{verb}_error the cluster waits until its format level is raised; `kvclient cluster status` says for whom"
        ));
    }
    Ok(match (verb, words) {
        ("status", []) => json_reply(verb, &status(host, WAIT_MAX)?),
        ("ring", []) => json_reply(verb, &host.look(WAIT_MAX, |_, it, _| Ring::of(it.map()))?),
        ("map", []) => {
            let map = host.look(WAIT_MAX, |node, coordinator, _| {
                WholeMap::new(node.state().map_or(0, |state| state.cluster), coordinator.map())
            });
            json_reply(verb, &map?)
        }
        ("nodes", []) => json_reply(verb, &host.peek(consensus::Node::status)),
        ("plan", ["spread"]) => spread::plan(host)?,
        ("plan", wish) => plan(host, wish)?,
        ("keyrange" | "keyrange_read", []) => ranges(host, verb)?,
        ("join", [server]) => command(host, verb, server, Command::Join)?,
        ("leave", [server]) => leave::answer(host, server)?,
        ("leave", [server, "lose_data"]) => command(host, verb, server, Command::LeaveWithLoss)?,
        ("force_complete", [server, "lose_data"]) => {
            command(host, verb, server, Command::ForceComplete)?
        }
        ("discard", [server, "lose_data"]) => command(host, "discard", server, Command::Discard)?,
        ("remove_node", [node]) => remove_node(host, node)?,
        ("spread", []) => spread::answer(host)?,
        ("raise_level", []) => outcome(verb, "", decide(host, Command::RaiseLevel)?),
        ("pin", [database]) => forms::answer(host, verb, database, Form::Pinned)?,
        ("unpin", [database]) => forms::answer(host, verb, database, Form::Spread)?,
        ("recover", words) => recover::answer(host, words)?,
        ("rebalance", by) => match parse_level_by(by) {
            Some(by) => outcome(verb, "", decide(host, Command::Rebalance(by))?),
            None => usage_error(verb),
        },
        // Servers answer this too, so a client needs only one address of either kind.
        ("ecs", []) => format!("ecs_success {at}"),
        ("ping", []) => "pong".to_owned(),
        _ => usage_error(verb),
    })
}

/// Returns the reply in place of an answer, or nothing if the connection is to be cut off.
fn excuse(why: Unanswered) -> Result<String, ()> {
    Ok(match why {
        Unanswered::NotLeader(whom) => format!("error {whom}"),
        Unanswered::Refused(why) => format!("error {why}"),
        Unanswered::Deposed => {
            "error unknown outcome: the leader has changed; look at the status".into()
        }
        Unanswered::Late => "error unknown outcome: the ECS cannot store its decisions".into(),
        Unanswered::Ended => return Err(()),
    })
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
        "status" | "ring" | "plan" | "map" | "keyrange" | "keyrange_read" | "ecs" | "nodes" => {
            Need::Login
        }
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
        "join" => "<server>",
        "leave" => "<server> [lose_data]",
        "plan" => "[join <server> | leave <server> | rebalance [bytes | ops] | spread]",
        "remove_node" => "<node>",
        "pin" | "unpin" => "<database>",
        "rebalance" => "[bytes | ops]",
        "recover" => "[lose_data <number>] [<server> ...]",
        "force_complete" => "<server> lose_data (acknowledged writes may be lost)",
        "discard" => "<server> lose_data (writes that only this server has are no longer served)",
        "status" | "ring" | "map" | "keyrange" | "keyrange_read" | "ecs" | "nodes" | "ping"
        | "spread" | "raise_level" | "quit" => "",
        _ => {
            return format!(
                "error unknown verb {}: status, ring, plan, map, join, leave, rebalance, recover, force_complete, discard, keyrange, \
                 keyrange_read, nodes, remove_node, spread, pin, unpin, raise_level, ecs, ping, quit",
                printable(verb)
            );
        }
    };
    format!("error usage: {verb} {usage}").trim_end().to_owned()
}

/// Has the coordinator execute a command.
pub(crate) fn decide(host: &Host, command: Command) -> Result<Answer, Unanswered> {
    host.command(WAIT_MAX, |ticket| consensus::Event::Coordinator(Event::Command(ticket, command)))
}

/// Executes a command about a server.
fn command(host: &Host, verb: &str, server: &str, what: fn(ServerId) -> Command) -> Reply {
    let found = host.look(WAIT_MAX, |_, it, now| {
        (find_server(it, now, server, Preference::Running), it.unserved_count(now))
    })?;
    let (id, unserved_count) = match found {
        (Ok(id), unserved_count) => (id, unserved_count),
        (Err(why), _) => return Ok(format!("{verb}_error {} {why}", printable(server))),
    };
    Ok(match (what(id), decide(host, what(id))?) {
        (Command::ForceComplete(_), Answer::Already) if unserved_count > 0 => format!(
            "{verb}_error {id} it held none of the {unserved_count} slots that nobody serves: see `kvclient cluster recover`"
        ),
        (_, answer) => outcome(verb, &id.to_string(), answer),
    })
}

fn remove_node(host: &Host, name: &str) -> Reply {
    let found: Vec<_> = host.look(WAIT_MAX, |node, _, _| {
        let nodes = node.state().into_iter().flat_map(|state| &state.members.addresses);
        let named = nodes
            .filter(|(id, at)| *at == name || !name.is_empty() && id.to_string().starts_with(name));
        named.map(|(id, _)| *id).collect()
    })?;
    let why = match *found {
        [id] => match host.command(WAIT_MAX, |ticket| consensus::Event::Remove(ticket, id)) {
            Err(Unanswered::Refused(why)) => why,
            outcome => return outcome.map(|_| format!("remove_node_success {id}")),
        },
        [] => "no such node",
        [..] => "more than one node is called so; give its id",
    };
    Ok(format!("remove_node_error {} {why}", printable(name)))
}

fn plan(host: &Host, words: &[&str]) -> Reply {
    let wish = |coordinator: &Coordinator, now: Time| {
        let find = |name| find_server(coordinator, now, name, Preference::Running);
        match words {
            [] => Some(Ok(PlannedCommand::Nothing)),
            ["rebalance", by @ ..] => parse_level_by(by).map(PlannedCommand::Rebalance).map(Ok),
            ["join", server] => Some(find(server).map(PlannedCommand::Join)),
            ["leave", server] => Some(find(server).map(PlannedCommand::Leave)),
            _ => None,
        }
    };
    let (wish, servers) = host.look(WAIT_MAX, |_, it, now| (wish(it, now), it.witnesses(now)))?;
    let wish = match wish {
        Some(Ok(wish)) => wish,
        Some(Err(why)) => return Ok(format!("plan_error {why}")),
        None => return Ok(usage_error("plan")),
    };
    let spaces = spaces_of(host, servers);
    let plan = host.look(WAIT_MAX, |_, it, now| it.plan_with_spaces(now, wish, &spaces))?;
    Ok(json_reply("plan", &Plan { spawned: host.spawned(), ..plan }))
}

/// Returns the reply to a command about `server`.
fn outcome(verb: &str, server: &str, answer: Answer) -> String {
    let about = if server.is_empty() { String::new() } else { format!(" {server}") };
    let why = match (answer, verb) {
        (Answer::Done | Answer::Already, _) => {
            return format!("{verb}_success{about}");
        }
        (Answer::NoServer, _) => "no such server",
        (Answer::WouldLoseData, _) => {
            let advice =
                "start it, or run `kvclient cluster leave` for it, which shows the loss and asks";
            return format!("{verb}_error{about} {}: {advice}", Loss::CAUSE);
        }
        (Answer::NotNow, "leave") => "nobody who is there would be left on the ring",
        (Answer::NotNow, "discard") => {
            "it is a primary, and it or every server that differs from it is not seen: start them first"
        }
        (Answer::NotNow, _) => "it is not seen: start it first",
    };
    format!("{verb}_error{about} {why}")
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
                address: map
                    .known_servers()
                    .get(server)
                    .map(|s| s.address.clone())
                    .unwrap_or_default(),
                slots: if len == 0 { slot_count } else { len },
            }
        });
        Self { version: map.version().0, slot_count, tokens: tokens.collect() }
    }
}

/// Returns which server serves which keys, in the format of a server's reply. Any node answers from the
/// committed map: a client that gets an old one is redirected by the servers.
fn ranges(host: &Host, verb: &str) -> Reply {
    let ranges = host.peek(|node, _| {
        let map = &node.state()?.map;
        let arcs = if verb == "keyrange" { map.arcs_for_writes() } else { map.arcs_for_reads() };
        let mut ranges = Vec::new();
        for (arc, servers) in arcs {
            let addresses = servers.iter().filter_map(|id| map.known_servers().get(id));
            let addresses =
                addresses.filter_map(|server| server.address.parse::<SocketAddr>().ok());
            ranges.extend(addresses.map(|server| Range { arc, server }));
        }
        Some(write_ranges(&ranges))
    });
    ranges.map(|ranges| format!("{verb}_success {ranges}")).ok_or_else(|| host.not_leader())
}
