//! `CLIENT TRACKING`, `CLIENT CACHING`, `CLIENT GETREDIR` and `CLIENT TRACKINGINFO`.

use resp::Writer;

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{Loading, NoScript, Stale};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::shared::Shared;
use crate::tracking::options::{Given, Mode};
use crate::tracking::session::Tracking;
use crate::tracking::tracker::subscriber_of;

#[rustfmt::skip]
pub(crate) static COMMANDS: &[Command] = &[
    command("client|caching", 3, &[NoScript, Loading, Stale], (0, 0, 0), Session(caching), Group::Connection.since("6.0.0"), "Says whether the keys of the next command are tracked").with(Flag::NoWait),
    command("client|getredir", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(getredir), Group::Connection.since("6.0.0"), "Returns the connection that gets this one's invalidations"),
    command("client|tracking", -3, &[NoScript, Loading, Stale], (0, 0, 0), Session(tracking), Group::Connection.since("6.0.0"), "Tells the client when keys in its cache change").with(Flag::NeedsRead),
    command("client|trackinginfo", 2, &[NoScript, Loading, Stale], (0, 0, 0), Session(trackinginfo), Group::Connection.since("6.2.0"), "Describes the connection's tracking"),
];

/// Checks that invalidations can be redirected to a connection. The target must belong to the same
/// application, whose stored database 0 is `home`, or to no application if `home` is `None`.
fn check_target(id: i64, home: Option<u8>, shared: &Shared) -> Outcome<()> {
    let target = shared.clients.get(id).filter(|target| target.numbering.home() == home);
    let target = target.ok_or("ERR The client ID you want redirect to does not exist")?;
    // As in Redis, a RESP2 target is accepted, and gets no invalidations until it subscribes.
    if target.protocol_number == 3 && subscriber_of(id, shared).is_none() {
        return Err(
            "ERR the client to redirect to must first subscribe to __redis__:invalidate".into()
        );
    }
    Ok(())
}

/// `CLIENT TRACKING ON | OFF [REDIRECT id] [PREFIX prefix …] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`.
fn tracking(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let session = &mut *cx.session;
    let given = Given::parse(call.args_from(2))?;
    if session.is_sentinel {
        // The Sentinel-only port has no keys, so there is nothing to track. Some clients ask
        // anyway.
        out.simple("OK");
        return Ok(());
    }
    given
        .redirect
        .map_or(Ok(()), |id| check_target(id, call.cx.numbering.home(), &session.shared))?;
    session.settle_invalidations(cx.connection);
    if call.is(1, "on") {
        let options = given.after(session.tracking.as_ref().map(|old| &old.options))?;
        let was_on = session.tracking.is_some();
        session.track_with(options, cx.connection).inspect_err(|_| {
            if !was_on {
                session.end_tracking();
            }
        })?;
    } else if call.is(1, "off") {
        session.end_tracking();
    } else {
        return Err(Failure::SYNTAX);
    }
    out.simple("OK");
    Ok(())
}

/// `CLIENT CACHING YES | NO`.
fn caching(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let tracking = cx.session.tracking.as_mut().ok_or(
        "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
    )?;
    let (needed, answer, name) = match &*call.arg(1).to_ascii_lowercase() {
        b"yes" => (Mode::OptIn, "YES", "OPTIN"),
        b"no" => (Mode::OptOut, "NO", "OPTOUT"),
        _ => return Err(Failure::SYNTAX),
    };
    if tracking.options.mode != needed {
        let text = format!(
            "ERR CLIENT CACHING {answer} is only valid when tracking is enabled in {name} mode."
        );
        return Err(text.into());
    }
    tracking.is_caching_given = true;
    out.simple("OK");
    Ok(())
}

/// Returns the target of a redirect, 0 without one, and -1 without tracking.
fn redirect_of(tracking: Option<&Tracking>) -> i64 {
    tracking.map_or(-1, |tracking| tracking.options.redirect.unwrap_or(0))
}

fn getredir(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(redirect_of(cx.session.tracking.as_deref()));
    Ok(())
}

fn flags_of(tracking: &Tracking) -> Vec<&'static str> {
    let mode = tracking.options.mode;
    let all = [
        ("on", true),
        ("bcast", mode == Mode::Broadcast),
        ("optin", mode == Mode::OptIn),
        ("caching-yes", mode == Mode::OptIn && tracking.is_caching_given),
        ("optout", mode == Mode::OptOut),
        ("caching-no", mode == Mode::OptOut && tracking.is_caching_given),
        ("noloop", tracking.options.is_noloop),
        ("broken_redirect", tracking.tracker.is_redirect_broken()),
    ];
    all.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).collect()
}

fn trackinginfo(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let tracking = cx.session.tracking.as_deref();
    let flags = tracking.map_or(vec!["off"], flags_of);
    let prefixes: Vec<_> = tracking.iter().flat_map(|it| &it.options.prefixes).collect();
    out.map(3);
    out.bulk("flags");
    out.set(flags.len());
    flags.iter().for_each(|flag| out.bulk(flag));
    out.bulk("redirect");
    out.integer(redirect_of(tracking));
    out.bulk("prefixes");
    out.array(prefixes.len());
    prefixes.iter().for_each(|prefix| out.bulk(prefix));
    Ok(())
}
