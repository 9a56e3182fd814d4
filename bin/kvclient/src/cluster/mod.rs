//! `cluster …`: the commands with which operators manage a cluster. They are sent to the cluster's
//! coordinator, the ECS.
//!
//! `--ecs` names nodes of the ECS. Without it, a server is asked for their addresses. Each answer
//! of the ECS is one line of JSON, which `--json` prints unchanged. Without `--json`, [`status`],
//! [`plan`] and [`ring`] format it as tables, and [`watch()`] shows the status repeatedly.
//!
//! **Owns** no state.
//!
//! **May call** the ECS and the servers, through the crate `client`; and the crate `transfer`
//! for requests to the ECS, for Redis's protocol, and to change the settings.

mod activity;
pub(crate) mod cache;
mod compact;
mod discard;
mod health;
pub(crate) mod history_note;
mod leave;
mod members;
mod nodes;
mod plan;
mod recover;
pub(crate) mod ring;
mod shrink;
mod site;
mod status;
pub(crate) mod table;
mod verify;
mod watch;

use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use client::{Coordinator, Error};
use process::units::{Bare, DurationError, parse_duration};
use serde::de::DeserializeOwned;
use terminal::answer::{Answer, printable};
use terminal::server_address::parse_list;
use transfer::admin::ecs::{
    ask, ecs_of, is_cluster, parse_json, read_reply, request_json, unreachable_ecs,
};

use crate::session::Session;

pub(crate) use watch::run as watch;

/// The arguments of `cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub(crate) struct ClusterArgs {
    /// The coordinator (ECS) to ask: one or several of its nodes [default: those that the servers name].
    #[arg(long, value_name = "IP:PORT,...", value_parser = parse_list, global = true)]
    pub(crate) ecs: Option<String>,

    /// The command.
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// An operator's command.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub(crate) enum Verb {
    /// Show servers, shares, states, moves, and whether all copies exist.
    Status {
        /// As one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Report in one line whether all is well. Exit code: 0 yes, and the next server or zone may go; 1 copies differ, copies or voters of the ECS are missing, or a zone may not go yet; 2 some slots are not served.
    Health {
        /// Wait for up to this many seconds until all is well.
        #[arg(long, value_name = "SECONDS", default_value = "0", value_parser = parse_wait)]
        wait: Duration,
        /// Also exit with 1 while slots move after a join, a leave or a rebalance.
        #[arg(long)]
        settled: bool,
    },
    /// Show how one server sees the others, by gossip. Works without the ECS.
    Members {
        /// As one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the nodes of the ECS: who leads, lags or is away. Works without a leader.
    Nodes {
        /// As one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Take a node out of the ECS for good; it stops. `ecs --join` adds one.
    RemoveNode {
        /// Its id, the beginning of it, or its ip:port.
        node: String,
    },
    /// Show the arcs of the ring and their owners.
    Ring {
        /// As one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show which data would move, after a command or without one.
    Plan {
        /// As one line of JSON.
        #[arg(long)]
        json: bool,
        /// The command to plan: join, leave, rebalance or spread. Without it, the plan shows what happens automatically.
        #[arg(value_name = "COMMAND", value_parser = ["join", "leave", "rebalance", "spread"])]
        wish: Option<String>,
        /// The server that would join or leave.
        #[arg(required_if_eq_any = [("wish", "join"), ("wish", "leave")])]
        server: Option<String>,
        /// With rebalance: what the shares count.
        #[arg(long, value_name = "WHAT", value_parser = ["bytes", "ops"])]
        by: Option<String>,
    },
    /// Give a server its share of the ring.
    Join {
        /// Its id, the beginning of it, or its ip:port.
        server: String,
    },
    /// Take a server off the ring; its data goes to the others first. If it is absent and has the last whole copy of a slot, shows the loss, and asks before it acts.
    Leave {
        /// Do not ask.
        #[arg(long)]
        yes: bool,
        /// Its id, the beginning of it, or its ip:port.
        server: String,
    },
    /// Take the surplus servers of a numbered set off the ring, such as the last pods of a StatefulSet. Exit code: 0 when none of them holds a slot.
    Shrink {
        /// What stands before the number in each server's address, such as ringcask-server-.
        prefix: String,
        /// How many servers stay: those with the numbers below this.
        count: u32,
        /// Wait for up to this many seconds until they have handed over their slots.
        #[arg(long, value_name = "SECONDS", default_value = "3600", value_parser = parse_wait)]
        wait: Duration,
    },
    /// Level the shares of all servers.
    Rebalance {
        /// What the shares count: stored bytes, or operations [default: bytes]
        #[arg(long, value_name = "WHAT", value_parser = ["bytes", "ops"])]
        by: Option<String>,
    },
    /// Spread each slot's copies over the servers' zones, if all servers have the space.
    Spread,
    /// Keep all keys of an empty database in one slot, so that its transactions and scripts need one sync.
    Pin {
        /// The database's number.
        #[arg(value_parser = transfer::connections::redis_databases::parse_database)]
        database: u8,
    },
    /// Spread the keys of an empty, pinned database over the ring again.
    Unpin {
        /// The database's number.
        #[arg(value_parser = transfer::connections::redis_databases::parse_database)]
        database: u8,
    },
    /// End the hold of `ecs --max-format-level`. The upgrade can then no longer be taken back.
    RaiseLevel,
    /// Recover slots whose servers have all lost their disks: shows what would be lost, and asks before it acts.
    Recover {
        /// Do not ask.
        #[arg(long)]
        yes: bool,
        /// The servers that will never come back, each by its id, the beginning of it, or its ip:port.
        #[arg(value_name = "SERVER")]
        lost: Vec<String>,
    },
    /// Have all servers read all their files now, repair damage, and compare the copies of each slot. Exit code: 0 all are whole and equal, 1 otherwise.
    Verify,
    /// Erase from all servers' files what was deleted, replaced or expired, and wait until that is done. Exit code: 0 nothing of it is left, 1 otherwise.
    Compact,
    /// Name the wrong server where copies differ: it keeps its files aside, and copies those slots anew. Shows who differs from whom, and asks before it acts.
    Discard {
        /// Do not ask.
        #[arg(long)]
        yes: bool,
        /// Its id, the beginning of it, or its ip:port.
        server: String,
    },
    /// Keep all clients out of this site, and wait until its history has the last write. A standby site can then be promoted without a loss.
    Close {
        /// Wait for up to this many seconds for each restore point.
        #[arg(long, value_name = "SECONDS", default_value = "120", value_parser = parse_wait)]
        wait: Duration,
        /// Only keep the clients out, as when the standby site has been promoted already.
        #[arg(long, conflicts_with = "wait")]
        no_wait: bool,
    },
    /// Let clients into a closed site again. Do this only if the standby site has not been promoted.
    Open,
    /// Show the status until Ctrl-C or q.
    Watch,
}

/// Words typed at the prompt, parsed like the command line.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, disable_help_subcommand = true)]
struct Typed {
    #[command(flatten)]
    args: ClusterArgs,
}

fn parse_wait(text: &str) -> Result<Duration, DurationError> {
    parse_duration(text, Bare::Seconds)
}

/// Parses the words after `cluster` at the prompt. Returns `None` if they are not a command.
pub(crate) fn parse(words: &[String]) -> Option<ClusterArgs> {
    Typed::try_parse_from(words).ok().map(|typed| typed.args)
}

/// Executes one command.
pub(crate) fn answer(args: &ClusterArgs, session: &mut Session) -> Answer {
    execute(args, session).unwrap_or_else(|answer| answer)
}

/// Executes a command. Returns its result, or the failure's message as `Err`.
fn execute(args: &ClusterArgs, session: &mut Session) -> Result<Answer, Answer> {
    match &args.verb {
        Verb::Members { json } => members(*json, session),
        Verb::Health { wait, settled } => Ok(health::answer(args, *wait, *settled, session)),
        // `watch` has no single answer, so show the status once. The module `watch` does the
        // repeating.
        Verb::Status { json: false } | Verb::Watch => {
            let mut ecs = find(args, session)?;
            match ecs.ask("ping") {
                // If the ECS is unreachable, fall back to a server's view. Only the ECS knows the
                // moves and each server's part of the ring, but any server knows which others are
                // alive.
                Err(error @ Error::Interrupted { .. }) => Err(error.into()),
                Err(error) if args.ecs.is_none() => {
                    Ok(fallback_answer(&error, members(false, session)))
                }
                _ => status_or_nodes(&mut ecs, session.config()),
            }
        }
        Verb::Status { json: true } => raw(&mut find(args, session)?, "status"),
        Verb::Nodes { json: false } => show(&mut find(args, session)?, "nodes", nodes::lines),
        Verb::Nodes { json: true } => raw(&mut find(args, session)?, "nodes"),
        Verb::RemoveNode { node } => {
            let done = "is no longer a node of the ECS; `cluster nodes` shows the others";
            order(&mut find(args, session)?, &format!("remove_node {node}"), done)
        }
        Verb::Ring { json: false } => show(&mut find(args, session)?, "ring", ring::lines),
        Verb::Ring { json: true } => raw(&mut find(args, session)?, "ring"),
        Verb::Plan { json, wish, server, by } => {
            let words = [wish.as_deref(), server.as_deref(), by.as_deref()];
            show_plan(&mut find(args, session)?, words.into_iter().flatten(), *json)
        }
        Verb::Join { server } => {
            let done = "joins the ring; `cluster watch` shows how its copies are made";
            order(&mut find(args, session)?, &format!("join {server}"), done)
        }
        Verb::Leave { yes, server } => leave::run(&mut find(args, session)?, server, *yes),
        Verb::Shrink { prefix, count, wait } => {
            let interrupt = session.config().interrupt.clone().unwrap_or_default();
            let kept = shrink::Kept { prefix, count: *count };
            shrink::run(&mut find(args, session)?, &kept, *wait, &interrupt)
        }
        Verb::Spread => {
            let done = "copies are placed by zones; `cluster watch` shows what is still moving";
            order(&mut find(args, session)?, "spread", done)
        }
        Verb::Pin { database } => {
            ask(&mut find(args, session)?, &format!("pin {database}"))?;
            Ok(Answer::done(format!("database {database} is pinned")))
        }
        Verb::Unpin { database } => {
            ask(&mut find(args, session)?, &format!("unpin {database}"))?;
            Ok(Answer::done(format!("database {database} is spread")))
        }
        Verb::RaiseLevel => {
            let done =
                "the format level rises when all processes know a higher one; see `cluster status`";
            order(&mut find(args, session)?, "raise_level", done)
        }
        Verb::Close { no_wait: true, .. } => site::close_at_once(session),
        Verb::Close { wait, .. } => site::close(args, *wait, session),
        Verb::Open => site::open(session),
        Verb::Verify => verify::run(args, session),
        Verb::Compact => compact::run(args, session),
        Verb::Discard { yes, server } => discard::run(&mut find(args, session)?, server, *yes),
        Verb::Recover { yes, lost } => recover::run(&mut find(args, session)?, lost, *yes),
        Verb::Rebalance { by } => {
            let done = "shares are being levelled; `cluster watch` shows the progress";
            let words = ["rebalance"].into_iter().chain(by.as_deref());
            order(&mut find(args, session)?, &words.collect::<Vec<_>>().join(" "), done)
        }
    }
}

/// Shows the moves that the change in `words` would cause.
fn show_plan<'w>(
    ecs: &mut Coordinator,
    words: impl Iterator<Item = &'w str>,
    json: bool,
) -> Result<Answer, Answer> {
    let line = ["plan"].into_iter().chain(words).collect::<Vec<_>>().join(" ");
    if json {
        return raw(ecs, &line);
    }
    // The status supplies the servers' addresses.
    let status = request_json(ecs, "status")?;
    show(ecs, &line, |plan| plan::lines(plan, &status))
}

/// Shows how one server sees the others.
fn members(json: bool, session: &mut Session) -> Result<Answer, Answer> {
    let config = session.config().clone();
    let client = session.client()?;
    // This request finds a server that answers, which the client then keeps using. Without it, a
    // hung server would use up the whole timeout.
    match client.ecs() {
        Ok(_) | Err(Error::Rejected { .. }) => {}
        Err(error) => return Err(error.into()),
    }
    let by = client.connect()?.to_owned();
    let mut server = Coordinator::new(by.clone(), config);
    if json {
        return raw(&mut server, "members");
    }
    show(&mut server, "members", |seen: &Vec<members::Member>| members::lines(&by, seen))
}

/// Shows the status, or the nodes of the ECS if they have no leader.
fn status_or_nodes(ecs: &mut Coordinator, config: &client::Config) -> Result<Answer, Answer> {
    match ecs.ask("status") {
        Err(error) if error.no_leader().is_some() => {
            Ok(fallback_answer(&error, show(ecs, "nodes", nodes::lines)))
        }
        reply => table_of(ecs, &read_reply(ecs, "status", reply)?, |status| {
            status::lines(status, cache::hot_key_lines(status, config))
        }),
    }
}

/// Reports that the ECS is unreachable, and shows the fallback information in `known`, if there is
/// any.
fn fallback_answer(error: &Error, known: Result<Answer, Answer>) -> Answer {
    let away = unreachable_ecs(error);
    match known {
        Ok(known) => {
            let complaint = away.lines.into_iter().next();
            Answer { short: None, status: away.status, complaint, ..known }
        }
        Err(_) => away,
    }
}

/// Returns a client for the ECS that `--ecs` names, or else for the ECS that a server knows.
fn find(args: &ClusterArgs, session: &mut Session) -> Result<Coordinator, Answer> {
    match &args.ecs {
        Some(address) => Ok(Coordinator::new(address.clone(), session.config().clone())),
        None => ecs_of(session.client()?),
    }
}

/// Sends `line` to the ECS, and answers with a table, or in a pipe with the raw JSON.
fn show<T: DeserializeOwned>(
    coordinator: &mut Coordinator,
    line: &str,
    lines: impl FnOnce(&T) -> Vec<String>,
) -> Result<Answer, Answer> {
    let text = ask(coordinator, line)?;
    table_of(coordinator, &text, lines)
}

/// Answers with a table of the JSON in `text`, or in a pipe with the raw JSON.
fn table_of<T: DeserializeOwned>(
    coordinator: &Coordinator,
    text: &str,
    lines: impl FnOnce(&T) -> Vec<String>,
) -> Result<Answer, Answer> {
    Ok(Answer::table(lines(&parse_json(coordinator, text)?), Some(printable(text))))
}

/// Sends `line` to the ECS, and answers with the raw JSON.
fn raw(coordinator: &mut Coordinator, line: &str) -> Result<Answer, Answer> {
    Ok(Answer::done(printable(&ask(coordinator, line)?)))
}

/// Sends a command that changes the cluster. `done` tells the operator what happens next.
fn order(coordinator: &mut Coordinator, line: &str, done: &str) -> Result<Answer, Answer> {
    let server = printable(&ask(coordinator, line)?);
    Ok(Answer::done(format!("{server} {done}").trim_start()))
}

/// Returns the addresses of all servers of the cluster, or that of a standalone server.
fn servers(args: &ClusterArgs, session: &mut Session) -> Result<Vec<String>, Answer> {
    if args.ecs.is_none() && !is_cluster(session.client()?)? {
        return Ok(vec![session.client()?.connect()?.to_owned()]);
    }
    let status: cluster::coordinator::Status = request_json(&mut find(args, session)?, "status")?;
    Ok(status.servers.into_iter().map(|server| server.address).collect())
}
