//! `SENTINEL` and `ROLE`: the commands that Sentinel clients use to find a server.
//!
//! Every server is both a Sentinel and a master. None is listed as a replica, because clients check
//! that a replica reports itself as one. With `--sentinel-port`, only that port acts as a Sentinel,
//! and it serves no data. An application's connection sees no other application's name (R125).
//!
//! Any other connection sees all names, because redis-py finds its master in `SENTINEL MASTERS`,
//! often without a password.

use std::slice;

use resp::Writer;

use crate::base::REDIS_VERSION;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::{Fast, Loading, NoScript, Stale};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::sentinel::address::HostPort;
use crate::sentinel::choices::MasterName;
use crate::sentinel::master::Candidate;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("role", 1, &[NoScript, Loading, Stale, Fast], (0, 0, 0), Session(role), Group::Server.since("2.8.12"), "Says that the server is a master"),
    command("sentinel|ckquorum", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(ckquorum), Group::Server.since("2.8.4"), "Says whether a server can be named"),
    command("sentinel|get-master-addr-by-name", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(master_address), Group::Server.since("2.8.4"), "Returns the address of the server to use"),
    command("sentinel|master", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(master), Group::Server.since("2.8.4"), "Describes the server to use"),
    command("sentinel|masters", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(masters), Group::Server.since("2.8.4"), "Describes the server to use, under each of its names"),
    command("sentinel|myid", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(myid), Group::Server.since("6.2.0"), "Returns the id of this Sentinel"),
    command("sentinel|replicas", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(replicas), Group::Server.since("5.0.0"), "Returns an empty list"),
    command("sentinel|sentinels", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(sentinels), Group::Server.since("2.8.4"), "Describes the other servers"),
    command("sentinel|slaves", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(replicas), Group::Server.since("2.8.4"), "Returns an empty list"),
];

/// The commands of the Sentinel-only port.
pub(crate) const SENTINEL_COMMANDS: [&str; 14] = [
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "punsubscribe",
    "quit",
    "reset",
    "role",
    "sentinel",
    "subscribe",
    "unsubscribe",
];

/// Refuses the `CLIENT` subcommands that concern other connections, because the Sentinel-only port
/// may require no login.
pub(crate) fn check_at_sentinel(command: &Command) -> Outcome<()> {
    match command.name.strip_prefix("client|") {
        None | Some("getname" | "id" | "setinfo" | "setname" | "tracking") => Ok(()),
        Some(name) => Err(format!("ERR unknown subcommand '{name}'. Try CLIENT HELP.").into()),
    }
}

const UNKNOWN_NAME: &str = "ERR No such master with that name";

type Fields = Vec<(&'static str, String)>;

fn role(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    if cx.session.is_sentinel {
        let names = names(cx);
        out.array(2);
        out.bulk("sentinel");
        out.array(names.len());
        names.iter().for_each(|name| out.bulk(&name.text));
        return Ok(());
    }
    out.array(3);
    out.bulk("master");
    out.integer(0);
    out.array(0);
    Ok(())
}

/// Returns the names that the client can ask for.
fn names(cx: &Context<'_>) -> Vec<MasterName> {
    cx.session.shared.master_names(cx.session.cx.numbering.home())
}

/// Returns the name in argument 1, if the client can ask for it. The client then receives the
/// announcements for that name.
fn known_name(call: &Call<'_>, cx: &Context<'_>) -> Option<MasterName> {
    let name = names(cx).into_iter().find(|name| name.text.as_bytes() == call.arg(1));
    if let Some(name) = &name {
        cx.session.shared.sentinel.note_interest(name, cx.session.cx.numbering.home());
    }
    name
}

fn look_up(name: &MasterName, cx: &Context<'_>) -> Option<Candidate> {
    cx.servers().exchange().look_up_masters(slice::from_ref(name)).master_of(name).cloned()
}

/// Returns each name that the client can ask for with its master, if any server is ready.
fn look_up_all(cx: &Context<'_>) -> Vec<(String, Candidate)> {
    let names = names(cx);
    let found = cx.servers().exchange().look_up_masters(&names);
    let with_master = |name: MasterName| found.master_of(&name).map(|it| (name.text, it.clone()));
    names.into_iter().filter_map(with_master).collect()
}

/// `SENTINEL GET-MASTER-ADDR-BY-NAME`. A null reply makes clients ask the next Sentinel.
fn master_address(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match known_name(call, cx).and_then(|name| look_up(&name, cx)) {
        Some(master) => {
            let address = cx.reachable(master.addresses.server);
            out.array(2);
            out.bulk(address.host);
            out.bulk(address.port.to_string());
        }
        None => out.null_array(),
    }
    Ok(())
}

fn master(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = known_name(call, cx).ok_or(UNKNOWN_NAME)?;
    let master = look_up(&name, cx);
    let master = master.ok_or("MASTERDOWN this server reaches no server that is ready")?;
    write_fields(master_fields(&name.text, &master, cx), out);
    Ok(())
}

fn masters(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let masters = look_up_all(cx);
    out.array(masters.len());
    for (name, master) in &masters {
        write_fields(master_fields(name, master, cx), out);
    }
    Ok(())
}

/// `SENTINEL CKQUORUM`. The quorum is one: any Sentinel that reaches a ready server can name it.
fn ckquorum(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = known_name(call, cx).ok_or(UNKNOWN_NAME)?;
    let found = cx.servers().exchange().look_up_masters(slice::from_ref(&name));
    let count = found.peers().len() + 1;
    if found.master_of(&name).is_none() {
        return Err(format!("NOQUORUM {count} usable Sentinels. No server is ready").into());
    }
    out.simple(&format!(
        "OK {count} usable Sentinels. Quorum and failover authorization can be reached"
    ));
    Ok(())
}

fn myid(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let facts = cx.status().facts();
    out.bulk(format!("{:040x}", facts.id ^ u128::from(facts.run_id)));
    Ok(())
}

/// `INFO` at the Sentinel-only port. It reveals nothing about the data.
pub(super) fn info(cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let facts = cx.status().facts();
    let mut lines = vec![
        "# Server".to_owned(),
        format!("redis_version:{REDIS_VERSION}"),
        "redis_mode:sentinel".to_owned(),
        format!("run_id:{:040x}", facts.id ^ u128::from(facts.run_id)),
        format!("uptime_in_seconds:{}", facts.uptime_s),
        String::new(),
        "# Sentinel".to_owned(),
    ];
    let masters = look_up_all(cx);
    lines.push(format!("sentinel_masters:{}", masters.len()));
    for (index, (name, master)) in masters.into_iter().enumerate() {
        let address = cx.reachable(master.addresses.server);
        let count = cx.status().peer_count() + 1;
        lines.push(format!(
            "master{index}:name={name},status=ok,address={address},slaves=0,sentinels={count}"
        ));
    }
    out.verbatim(&(lines.join("\r\n") + "\r\n"));
    Ok(())
}

fn replicas(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    known_name(call, cx).ok_or(UNKNOWN_NAME)?;
    out.array(0);
    Ok(())
}

fn sentinels(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    known_name(call, cx).ok_or(UNKNOWN_NAME)?;
    let mut peers = cx.servers().exchange().look_up_masters(&[]).peers().to_vec();
    peers.sort_by_key(|peer| peer.addresses.ip_address);
    out.array(peers.len());
    for peer in peers {
        let address = cx.reachable(peer.addresses.sentinel);
        write_fields(
            fields(&format!("{:040x}", peer.run_id), "sentinel", peer.run_id, address),
            out,
        );
    }
    Ok(())
}

fn fields(name: &str, flags: &str, run_id: u128, address: HostPort) -> Fields {
    vec![
        ("name", name.to_owned()),
        ("ip", address.host),
        ("port", address.port.to_string()),
        ("runid", format!("{run_id:040x}")),
        ("flags", flags.to_owned()),
    ]
}

fn master_fields(name: &str, master: &Candidate, cx: &Context<'_>) -> Fields {
    let mut fields =
        fields(name, "master", master.run_id, cx.reachable(master.addresses.server.clone()));
    fields.extend([
        ("role-reported", "master".to_owned()),
        ("num-slaves", "0".to_owned()),
        // Clients may demand a minimum number of Sentinels, so servers that are down count too, as
        // in Redis.
        ("num-other-sentinels", cx.status().peer_count().to_string()),
        ("quorum", "1".to_owned()),
    ]);
    fields
}

fn write_fields(fields: Fields, out: &mut Writer<'_>) {
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk(name);
        out.bulk(value);
    }
}
