//! The commands of operators and clients: one line, one reply.
//!
//! `kvclient cluster` sends them. A node that does not lead never forwards.
//!
//! The ECS has its own port, which a server names in its reply to `ecs`. Lines are as at a server,
//! and have at most 4,096 bytes. The reply is `<command>_success` with any JSON, or
//! `<command>_error <reason>`. `join`, `leave`, `discard` and `force_complete` put the server's id
//! after the first word. A malformed request gets `error <what>`.
//!
//! The requests:
//!
//! * `status`, `ring`, `nodes`, `join <server>`, `leave <server>`, `rebalance [bytes | ops]`,
//!   `spread`, `raise_level`, `remove_node <node>`: as in `kvclient cluster`.
//! * `map`: shows the whole cluster map.
//! * `plan`: shows the copies that are being made, or will be if absent servers stay away. Before
//!   `join`, `leave`, `rebalance` or `spread`, it shows those of that command.
//! * `pin <database>`, `unpin <database>`: set an empty database's form, also for 16 to 63.
//! * `leave <server> lose_data`: leaves even if slots wait for the server's last whole copy.
//! * `recover [<server> ...]`: shows what would become of unserved slots if these servers never
//!   came back.
//! * `recover lose_data <number> [<server> ...]`: does what `recover` showed under this number, if
//!   nothing has changed.
//! * `force_complete <server> lose_data`: serves slots without a provably complete copy from this
//!   server, which held them last. Prefer `recover`, which does more and shows the loss first.
//! * `discard <server> lose_data`: as in `kvclient cluster`.
//! * `keyrange`, `keyrange_read`, `ecs`, `auth`, `ping`, `quit`: as at a server.
//!
//! **All commands with `lose_data` can lose acknowledged writes.** Success means that the decision
//! is durable, and the copies follow. A repeated command succeeds again.
//!
//! A `<server>` or `<node>` is an id, a unique beginning of one, or `ip:port`. If several servers
//! have had an address, it means the one that runs there, or else the one that has not left. For
//! `recover` it means one that does not run.
//!
//! Every node answers `nodes` and the requests that are as at a server. Only the leader answers the
//! rest. So a request can also get these replies:
//!
//! * `error not the leader; ask <address>; the nodes are <address>,…`: nothing was done.
//! * `error no leader; the nodes are <address>,…`: nothing was done; an election takes about half a
//!   second.
//! * `error unknown outcome: <why>`: the leader was deposed, or could not store for a minute.
//!
//! The ECS closes a connection after 60 s of silence (a server's: 30 s), or when a request takes
//! 5 s to arrive or a reply is not read for 5 s.
//!
//! Readers of the JSON must ignore unknown fields, because later versions may add some. Bytes are 0
//! for some seconds after the ECS starts. `docs/reference/status.md` explains the states.
//!
//! The fields of `status`:
//!
//! * `cluster`, `version`, `slot_count`, `replica_count`, `program`: the cluster's id, its map's
//!   version, its slots, `--replicas`, and the ECS's version.
//! * `servers`, `group`, `hints`: the next list, the reply to `nodes`, and the lines with `!`.
//! * `slots`, adding up to all: `complete` (as far as the ring allows), `without_primary`,
//!   `with_learner`, `short` (of copies, without a learner yet), `moving`.
//! * `slots`, further counts: `without_backup`, `short_of_copies` (fewer than `replica_count`),
//!   `refusing_writes`, `waiting`.
//! * `moves`: for each receiver `to`: slots `done` and `to_do`, `bytes_to_do`, `hand_overs` (slots
//!   that it holds and will lead), and `from`: each sending `server` with `slots` and `bytes`.
//! * `is_stopped`: the ECS sees fewer than half of the servers, and changes nothing by itself.
//! * `is_starting`: the ECS has just started, and does not hear all servers yet.
//! * `level`, `level_obstacles`: the format level, and a sentence for each process that keeps it
//!   from rising.
//! * `zones`: `name`, `server_count`, `voter_count`, and what its loss would cost: `slots_at_risk`,
//!   `is_ecs_at_risk`, and `slots_not_ready`, which would take no writes although the layout allows
//!   it to go (absent with one zone).
//! * `slots_to_spread`: how many slots wait for `spread`.
//! * `databases`: each that has keys or is pinned: `database`, `is_pinned`, `keys`, `bytes`,
//!   `policy`, `writes`, `voted_writes`, `connections`, `total`, `recent`, and any `application`.
//! * `applications`: `name`, stored `databases`, `is_pinned`, `policy`, `is_cache`, `keys`,
//!   `bytes`, `max_bytes` (0 for none), `largest_bytes` (of a collection), `connections`, `total`,
//!   `recent`, `shares`, `warnings`.
//! * `total`, `recent`: since the servers' starts, and in the last ten seconds: `requests`,
//!   `request_us`, `errors`, `slow_commands`, `slow_us`, `refusals`, `evictions`.
//! * `shares`: for each divided thing (`of`): the `server` at which the application is nearest to
//!   its share, with `used` and `max`.
//! * `history`: if one is kept: `age_s`, and `restorable_at_ms` and `chain_ended_ago_s` or `null`.
//! * `differences`: each pair whose copies differ: `server`, `address`, `primary`,
//!   `primary_address`, `slot_count`.
//! * `waits`: for each server and `reason`: `server`, `address`, `slot_count`, the `awaited`
//!   servers. A `reason` is `rejoin_grace`, `whole_copy`, `better_copy` or `set_aside`.
//! * `shortages`: copies that wait for room: `server`, `address`, ranges of `slots`, `slot_count`,
//!   `bytes`, `free_bytes`.
//! * `strangers`: how many servers reject this ECS, because its folder is old or another cluster's.
//! * `next`: the next decision of `--elastic`, or `null`: `mode` (`suggest`, `on`), `step`,
//!   `server`, `why`, `in_ms`, and the `slots`, `bytes` and `transfer_ms` of its copies. `step` is
//!   `add`, `start`, `drain`, `rebalance` or `none`.
//! * `decided`: its last decision since the ECS started, or `null`: `why`, `ago_ms`.
//! * `spawned`: `null` without `--spawn-command`: `max`, the last `failure` and `retry_ms`, and
//!   `processes` with `number`, `pid`, `server`, `address`, `state`. That is `starting`, `found`
//!   (by a restarted ECS), `working`, `idle` or `ending`.
//!
//! The fields of a server in `status`:
//!
//! * `id`, `address`, `zone`, `incarnation`, `program`: which process it is, and its version.
//! * `standing`: `standby`, `serving`, `leaving` or `away`.
//! * `is_seen`, `silent_ms`: whether it is connected and was heard lately; its silence, or `null`
//!   if this ECS has not heard it.
//! * `has_failed`, `is_full`: its disk has failed; its disk or its memory is full.
//! * `is_memory_full`, `is_stopping`, `lacks_records`: present only if true: its memory is full; it
//!   stops or has stopped in good order; damage has taken records.
//! * `aside`: the `name` and `bytes` of any folders `aside-…`.
//! * `usage`: once it has answered: `memory_bytes`, `max_memory_bytes`, `connections`,
//!   `max_connections`, `is_refusing`.
//! * `owned`, `primary`, `backup`, `learner`: slots that the ring gives it, and in which it has
//!   each role.
//! * `bytes`, `operations_a_second`: what it stores, and what it answers as primary.
//!
//! Other replies:
//!
//! * `ring`: `version`, `slot_count`, and `tokens` in ring order: `slot` and `token` (the arc's
//!   last), `slots`, `server`, `address`.
//! * `plan`: `refusal` or `null`, `moves`, total `slots` and `bytes`, `shares` (slots of each
//!   `server` `before` and `after`), `next`, `spawned`, `hints`; any `shortages`, and the `loss` of
//!   a `leave` with `lost`, `found` and `partial`.
//! * `map`: `cluster`, `replica_count`, `from` (0), `to` (the version), `servers`, `ring`, `slots`,
//!   and `level` unless it is 0.
//! * `nodes`: this `node`, its `election_count` and its slowest recent `sync_us`; the `leader` or
//!   `null`, `generation`, `term`, `commit_index`, `spare_count` (voters that can still be lost),
//!   `differing_flags`, `hints`.
//! * its list `nodes`: `id`, `address`, `zone` (if given), `role` (`leader`, `follower`,
//!   `learner`), `is_seen`, `silent_ms`, `lag` in entries (only at the leader), `program`.
//! * `recover`: `number`, `refusal`, `slots`; the servers `away`, `lost` and `found`, each with
//!   `slots` and `bytes`; the ranges that would be `empty` (they had `empty_bytes`) or served from
//!   a `partial` copy.
//!
//! A server of a cluster answers these requests in the same way:
//!
//! * `map`: the newest map that it knows, with the ECS's `generation`, and `has_ecs` while it is
//!   connected.
//! * `members`: the others by gossip: `server`, `address`, `seen` (`alive`, `suspect`, `dead`,
//!   `left`), `incarnation`, map `version`, and their last reports: `keys`, `bytes`,
//!   `operations_a_second` (`null` before the first), `told_ms_ago`.
//! * `keycounts`: the number of keys of each database in the slots that it leads.
//! * `databases`, `applications`: its part of these fields of `status`.
//! * `copies`: what its disk has of each `slot`: all committed records up to the lsn `commit` and
//!   none above `last`, `bytes`, `is_damaged`.
//! * `promise <generation>`: makes it ignore every ECS of a lower generation, for `ecs rebuild`. It
//!   needs `admin` or the secret. The reply says `stored`, or `unstored` if the disk fails or
//!   hangs.
//!
//! **Owns** no state.
//!
//! **May call** the host, for the cluster's state and the coordinator's decisions.

mod leave;
mod placements;

use std::net::SocketAddr;

use access::{Act, Login, LoginError, Need};
use cluster::coordinator::elastic::By;
use cluster::coordinator::{
    Answer, Command, Coordinator, Event, Loss, Plan, PlannedCommand, Preference, WholeMap,
};
use cluster::{Map, ServerId, Time};
use net::{Next, Replies};
use protocol::{AUTH_SUCCESS, Credentials, Range, write_ranges};
use record_names::Placement;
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
        None => match execute(host, at, &verb, &words).or_else(unanswered_reply) {
            Ok(reply) => {
                log_change(login, &verb, &words, &reply);
                (reply, Next::Continue)
            }
            Err(()) => return Next::Close,
        },
    };
    replies.buffer().extend_from_slice(reply.as_bytes());
    replies.buffer().extend_from_slice(b"\r\n");
    replies.end_reply();
    next
}

/// The read-only commands, which every user may send.
const READ_ONLY_COMMANDS: [&str; 8] =
    ["status", "ring", "plan", "map", "keyrange", "keyrange_read", "ecs", "nodes"];

/// Logs which user changed the cluster, or may have changed it (R190).
fn log_change(login: &Login, verb: &str, words: &[&str], reply: &str) {
    let is_preview = verb == "recover" && !words.contains(&"lose_data");
    let is_done = reply.strip_prefix(verb).is_some_and(|rest| rest.starts_with("_success"));
    if READ_ONLY_COMMANDS.contains(&verb)
        || is_preview
        || !(is_done || reply.starts_with(UNKNOWN_OUTCOME))
    {
        return;
    }
    // `verb` is safe to log: only a known command gets a reply of success or of unknown outcome, so
    // `verb` is never arbitrary text from the client.
    let mut act = Act::new(format_args!("order {verb}"));
    if !words.is_empty() {
        act = act.quoting(words.join(" ").as_bytes());
    }
    login.log(if words.contains(&"lose_data") { act.then("with loss").deleting() } else { act });
}

/// The prefix of the reply to a command that may or may not have taken effect.
const UNKNOWN_OUTCOME: &str = "error unknown outcome";

/// The commands that are refused while the cluster's format level is outdated (R155).
const REFUSED_WHILE_OUTDATED: [&str; 7] =
    ["rebalance", "spread", "pin", "unpin", "recover", "force_complete", "discard"];

fn execute(host: &Host, at: SocketAddr, verb: &str, words: &[&str]) -> Reply {
    if REFUSED_WHILE_OUTDATED.contains(&verb)
        && host.look(WAIT_MAX, |_, it, _| it.map().is_outdated())?
    {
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
        ("plan", planned) => plan(host, planned)?,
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
        ("pin", [database]) => placements::answer(host, verb, database, Placement::Pinned)?,
        ("unpin", [database]) => placements::answer(host, verb, database, Placement::Spread)?,
        ("recover", words) => recover::answer(host, words)?,
        ("rebalance", by) => match parse_level_by(by) {
            Some(by) => outcome(verb, "", decide(host, Command::Rebalance(by))?),
            None => usage_error(verb),
        },
        // Servers answer `ecs` too, so a client can find the ECS from the address of either a
        // server or an ECS node.
        ("ecs", []) => format!("ecs_success {at}"),
        ("ping", []) => "pong".to_owned(),
        _ => usage_error(verb),
    })
}

/// Returns the error reply for a command that got no answer, or `Err` if the connection must be
/// closed without a reply.
fn unanswered_reply(why: Unanswered) -> Result<String, ()> {
    Ok(match why {
        Unanswered::NotLeader(whom) => format!("error {whom}"),
        Unanswered::Refused(why) => format!("error {why}"),
        Unanswered::Deposed => {
            format!("{UNKNOWN_OUTCOME}: the leader has changed; look at the status")
        }
        Unanswered::Late => format!("{UNKNOWN_OUTCOME}: the ECS cannot store its decisions"),
        Unanswered::Ended => return Err(()),
    })
}

/// Handles `auth`, and checks the permissions for other commands. Returns the reply if the line is
/// an `auth` or is denied. Every user may read the cluster's state, but only admins may change it.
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
        _ if READ_ONLY_COMMANDS.contains(&verb) => Need::Login,
        _ => Need::Admin,
    };
    login.check(need).err().map(|denial| (format!("error {denial}"), Next::Continue))
}

/// Parses what `rebalance` evens out: stored bytes, or operations.
fn parse_level_by(words: &[&str]) -> Option<By> {
    match words {
        [] | ["bytes"] => Some(By::Bytes),
        ["ops"] => Some(By::Operations),
        _ => None,
    }
}

/// Returns an error reply with the command's usage, or with the list of commands if `verb` is
/// unknown.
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

/// Sends a command to the coordinator, and waits for the answer.
pub(crate) fn decide(host: &Host, command: Command) -> Result<Answer, Unanswered> {
    host.command(WAIT_MAX, |ticket| consensus::Event::Coordinator(Event::Command(ticket, command)))
}

/// Executes a command that names a server.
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
    let planned = |coordinator: &Coordinator, now: Time| {
        let find = |name| find_server(coordinator, now, name, Preference::Running);
        match words {
            [] => Some(Ok(PlannedCommand::Nothing)),
            ["rebalance", by @ ..] => parse_level_by(by).map(PlannedCommand::Rebalance).map(Ok),
            ["join", server] => Some(find(server).map(PlannedCommand::Join)),
            ["leave", server] => Some(find(server).map(PlannedCommand::Leave)),
            _ => None,
        }
    };
    let (planned, servers) =
        host.look(WAIT_MAX, |_, it, now| (planned(it, now), it.witnesses(now)))?;
    let planned = match planned {
        Some(Ok(planned)) => planned,
        Some(Err(why)) => return Ok(format!("plan_error {why}")),
        None => return Ok(usage_error("plan")),
    };
    let spaces = spaces_of(host, servers);
    let plan = host.look(WAIT_MAX, |_, it, now| it.plan_with_spaces(now, planned, &spaces))?;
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

/// Returns which server serves which keys, in the same format as a server does. Any node answers
/// from its committed map. An old map is harmless, because servers redirect the client.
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
