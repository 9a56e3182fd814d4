//! `CLIENT`: sets this connection's name and reply mode, and lists or closes the connections of all
//! servers.
//!
//! A client can see and close only the connections within its [`Reach`].

use std::collections::BTreeSet;

use records::questions::ClientsQuestion;
use resp::{Arg, Writer, parse_integer};

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Admin, Loading, NoScript, Stale};
use crate::base::flag::{Flag, Group};
use crate::base::memory_limits::check_request;
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::clients::ClientInfo;
use crate::connection::reach::Reach;
use crate::connection::session::{Context, ReplyMode};
use crate::shared::Shared;
use crate::waiters::queues::End;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("client|getname", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(getname), Group::Connection.since("2.6.9"), "Returns the name of the connection"),
    command("client|id", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(id), Group::Connection.since("5.0.0"), "Returns the number of the connection"),
    command("client|info", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(info), Group::Connection.since("6.2.0"), "Describes the connection"),
    command("client|kill", -3, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(kill), Group::Connection.since("2.4.0"), "Closes connections").with(Flag::Confined),
    command("client|list", -2, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(list), Group::Connection.since("2.4.0"), "Describes all connections").with_all(&[Flag::Confined, Flag::Inspects]),
    command("client|no-evict", 3, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(no_evict), Group::Connection.since("7.0.0"), "Has no effect").with_all(&[Flag::Confined, Flag::Inspects]),
    command("client|no-touch", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(no_touch), Group::Connection.since("7.2.0"), "Lets the connection's reads count as no uses of their keys"),
    command("client|reply", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(reply), Group::Connection.since("3.2.0"), "Switches replies on and off"),
    command("client|setinfo", 4, &[NoScript, Loading, Stale], (0, 0, 0), Session(setinfo), Group::Connection.since("7.2.0"), "Tells the name and version of the client"),
    command("client|setname", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(setname), Group::Connection.since("2.6.9"), "Names the connection"),
    command("client|unblock", -3, &[Admin, NoScript, Loading, Stale], (0, 0, 0), Session(unblock), Group::Connection.since("5.0.0"), "Ends the wait of a blocking command").with(Flag::Confined),
];

/// Returns whether the text has only visible ASCII characters.
fn is_name(text: &[u8]) -> bool {
    text.iter().all(u8::is_ascii_graphic)
}

fn id(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(cx.session.registration.info.id);
    Ok(())
}

fn getname(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match cx.session.registration.info.name.as_slice() {
        [] => out.null(),
        name => out.bulk(name),
    }
    Ok(())
}

pub(super) fn set_name(cx: &mut Context<'_>, name: &[u8]) -> Outcome<()> {
    if !is_name(name) {
        return Err(
            "ERR Client names cannot contain spaces, newlines or special characters.".into()
        );
    }
    let session = &mut *cx.session;
    let old_len = session.registration.info.name.len();
    let budget = session.client_budget();
    session.names_claim.replace(old_len, name.len(), &budget)?;
    session.registration.change(|info| info.name = name.to_vec());
    Ok(())
}

fn setname(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    set_name(cx, call.arg(1)).map(|()| out.simple("OK"))
}

fn setinfo(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (option, text) = (String::from_utf8_lossy(call.arg(1)), call.arg(2));
    let lower = option.to_ascii_lowercase();
    let index = ["lib-name", "lib-ver"].iter().position(|known| *known == lower);
    let index = index.ok_or_else(|| format!("ERR Unrecognized option '{option}'"))?;
    if !is_name(text) {
        return Err(
            format!("ERR {lower} cannot contain spaces, newlines or special characters.").into()
        );
    }
    let session = &mut *cx.session;
    let old_len = session.registration.info.library.get(index).map_or(0, Vec::len);
    let budget = session.client_budget();
    session.names_claim.replace(old_len, text.len(), &budget)?;
    session.registration.change(|info| {
        info.library.get_mut(index).into_iter().for_each(|place| *place = text.to_vec());
    });
    out.simple("OK");
    Ok(())
}

fn reply(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mode = &mut cx.session.reply_mode;
    match call.arg(1).to_ascii_lowercase().as_slice() {
        b"on" => {
            *mode = ReplyMode::On;
            out.simple("OK");
        }
        b"off" => *mode = ReplyMode::Off,
        b"skip" if *mode == ReplyMode::On => *mode = ReplyMode::SkipNext,
        b"skip" => {}
        _ => return Err(Failure::SYNTAX),
    }
    Ok(())
}

fn is_on(call: &Call<'_>) -> Outcome<bool> {
    match call.arg(1).to_ascii_lowercase().as_slice() {
        b"on" => Ok(true),
        b"off" => Ok(false),
        _ => Err(Failure::SYNTAX),
    }
}

/// `CLIENT NO-EVICT`. It has no effect, because Ringcask never evicts clients.
fn no_evict(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let is_on = is_on(call)?;
    cx.session.registration.change(|info| info.is_no_evict = is_on);
    out.simple("OK");
    Ok(())
}

fn no_touch(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let is_on = is_on(call)?;
    cx.session.cx.is_no_touch = is_on;
    cx.session.registration.change(|info| info.is_no_touch = is_on);
    out.simple("OK");
    Ok(())
}

fn lines_of<'c>(
    clients: impl IntoIterator<Item = &'c ClientInfo>,
    reach: &Reach,
    shared: &Shared,
) -> String {
    let mut lines = Vec::new();
    clients
        .into_iter()
        .for_each(|info| info.write(reach, shared.blocked.contains(info.id), &mut lines));
    String::from_utf8_lossy(&lines).into_owned()
}

fn info(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.verbatim(&lines_of(
        [&cx.session.registration.info],
        &cx.session.reach(),
        &cx.session.shared,
    ));
    Ok(())
}

/// Retains the clients of a type.
fn retain_type(clients: &mut Vec<ClientInfo>, kind: &[u8]) -> Outcome<()> {
    match kind.to_ascii_lowercase().as_slice() {
        b"normal" => clients.retain(|it| !it.is_subscribed()),
        b"pubsub" => clients.retain(ClientInfo::is_subscribed),
        b"master" | b"replica" | b"slave" => clients.clear(),
        _ => {
            return Err(
                format!("ERR Unknown client type '{}'", String::from_utf8_lossy(kind)).into()
            );
        }
    }
    Ok(())
}

/// `CLIENT UNBLOCK id [TIMEOUT | ERROR]`.
fn unblock(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let args = call.args_from(1);
    if args.len() > 2 {
        return Err(call.wrong_subcommand());
    }
    let reach = cx.session.reach();
    let (question, words) = reach.request(ClientsQuestion::ClientUnblock, args);
    let was_blocked = unblock_here(&cx.session.shared, &reach, args)?
        || cx.servers().exchange().sum_of_peers(question, &words) > 0;
    out.integer(was_blocked.into());
    Ok(())
}

/// Ends the wait of one of this server's clients. Returns whether that client was blocked.
pub(crate) fn unblock_here(shared: &Shared, reach: &Reach, args: &[Arg<'_>]) -> Outcome<bool> {
    let (id, options) = args.split_first().ok_or(Failure::SYNTAX)?;
    let end = match options {
        [] => End::TimedOut,
        [reason] if reason.eq_ignore_ascii_case(b"timeout") => End::TimedOut,
        [reason] if reason.eq_ignore_ascii_case(b"error") => End::Unblocked,
        _ => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
    };
    let id = parse_integer(id).ok_or(Failure::NOT_AN_INTEGER)?;
    Ok(shared.clients.get(id).is_some_and(|it| reach.covers(&it)) && shared.blocked.end(id, end))
}

/// `CLIENT LIST [TYPE type | ID id …]`.
fn list(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let args = call.args_from(1);
    // Reserve three times the list's size: the list is copied, written as text, and copied into the
    // reply.
    let len = 3 * cx.session.shared.clients.list_len();
    check_request(len)?;
    cx.reserve(len)?;
    let reach = cx.session.reach();
    let mut lines = list_here(&cx.session.shared, &reach, args)?;
    let (question, words) = reach.request(ClientsQuestion::ClientList, args);
    lines.extend(cx.servers().exchange().texts_of_peers(question, &words));
    out.verbatim(&lines);
    Ok(())
}

/// Returns the lines of `CLIENT LIST` for this server's clients.
pub(crate) fn list_here(shared: &Shared, reach: &Reach, args: &[Arg<'_>]) -> Outcome<String> {
    let mut found = shared.clients.list(reach);
    match args {
        [] => {}
        [option, kind] if option.eq_ignore_ascii_case(b"type") => retain_type(&mut found, kind)?,
        [option, given @ ..] if option.eq_ignore_ascii_case(b"id") && !given.is_empty() => {
            let ids: Option<BTreeSet<_>> = given.iter().map(|id| parse_integer(id)).collect();
            let ids = ids.ok_or(Failure::from("ERR Invalid client ID"))?;
            found.retain(|it| ids.contains(&it.id));
        }
        _ => return Err(Failure::SYNTAX),
    }
    Ok(lines_of(&found, reach, shared))
}

/// The clients of this server that a `CLIENT KILL` selects.
struct Selection {
    found: Vec<ClientInfo>,
    skips_own: bool,
    /// Whether the command names an id or an address, which may belong to another server's client.
    has_target: bool,
}

fn select(shared: &Shared, reach: &Reach, args: &[Arg<'_>]) -> Outcome<Selection> {
    let mut found = shared.clients.list(reach);
    let is_at = |address: std::net::SocketAddr, text: &[u8]| address.to_string().as_bytes() == text;
    let has_filters = args.len() > 1;
    let mut skips_own = has_filters;
    let mut has_target = !has_filters;
    for filter in args.chunks(2) {
        let name = filter.first().map(|name| name.to_ascii_lowercase()).unwrap_or_default();
        has_target |= matches!(name.as_slice(), b"id" | b"addr" | b"laddr");
        match (name.as_slice(), filter) {
            (_, [address]) if !has_filters => {
                found.retain(|it| is_at(it.endpoints.remote, address))
            }
            (b"addr", [_, address]) => found.retain(|it| is_at(it.endpoints.remote, address)),
            (b"laddr", [_, address]) => found.retain(|it| is_at(it.endpoints.local, address)),
            (b"user", [_, user]) => found.retain(|it| it.user.as_bytes() == &**user),
            (b"type", [_, kind]) => retain_type(&mut found, kind)?,
            (b"maxage", [_, age]) => {
                let age_s =
                    parse_integer(age).ok_or("ERR maxage is not an integer or out of range")?;
                if age_s <= 0 {
                    return Err("ERR maxage should be greater than 0".into());
                }
                found.retain(|it| it.begun_at.elapsed().as_secs() >= age_s.unsigned_abs());
            }
            (b"id", [_, id]) => {
                let id = parse_integer(id).filter(|id| *id > 0);
                let id = id.ok_or(Failure::from("ERR client-id should be greater than 0"))?;
                found.retain(|it| it.id == id);
            }
            (b"skipme", [_, answer]) if answer.eq_ignore_ascii_case(b"yes") => skips_own = true,
            (b"skipme", [_, answer]) if answer.eq_ignore_ascii_case(b"no") => skips_own = false,
            _ => return Err(Failure::SYNTAX),
        }
    }
    Ok(Selection { found, skips_own, has_target })
}

/// `CLIENT KILL address`, or `CLIENT KILL filter value …`.
fn kill(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let args = call.args_from(1);
    let own_id = cx.session.registration.info.id;
    cx.reserve(cx.session.shared.clients.list_len())?;
    let reach = cx.session.reach();
    let Selection { mut found, skips_own, has_target } = select(&cx.session.shared, &reach, args)?;
    found.retain(|it| it.id != own_id || !skips_own);
    for info in &found {
        if info.id == own_id {
            cx.session.is_closing = true;
        } else {
            cx.session.shared.disconnect(info.id);
        }
    }
    let mut killed_count = count(found.len());
    if has_target && killed_count == 0 {
        let (question, words) = reach.request(ClientsQuestion::ClientKill, args);
        killed_count = cx.servers().exchange().sum_of_peers(question, &words);
    }
    match killed_count {
        _ if args.len() > 1 => out.integer(killed_count),
        0 => return Err("ERR No such client".into()),
        _ => out.simple("OK"),
    }
    Ok(())
}

/// Executes a `CLIENT KILL` from another server's client. Returns the number of clients
/// disconnected.
pub(crate) fn kill_for_peer(shared: &Shared, reach: &Reach, args: &[Arg<'_>]) -> Outcome<usize> {
    let found = select(shared, reach, args)?.found;
    for info in &found {
        shared.disconnect(info.id);
    }
    Ok(found.len())
}
