//! Commands that set up and end a connection: `PING`, `HELLO`, `AUTH`, `SELECT` and related
//! commands.

use access::{DEFAULT_USER, LoginError, application_password};
use protocol::Credentials;
use resp::{Arg, Protocol, Writer, parse_integer};

use super::client::set_name;
use crate::applications::Selection;
use crate::base::REDIS_VERSION;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{AllowBusy, Fast, Loading, NoAuth, NoScript, Stale};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::{Plain, Session};
use crate::command::{Command, command};
use crate::connection::permissions::WRONG_PASSWORD;
use crate::connection::session::{Context, ReplyMode};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("auth", -2, &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], (0, 0, 0), Session(auth), Group::Connection.since("1.0.0"), "Checks a password"),
    command("echo", 2, &[Loading, Stale, Fast], (0, 0, 0), Plain(ping), Group::Connection.since("1.0.0"), "Answers its argument"),
    command("hello", -1, &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], (0, 0, 0), Session(hello), Group::Connection.since("6.0.0"), "Chooses the version of the protocol"),
    command("ping", -1, &[Fast], (0, 0, 0), Plain(ping), Group::Connection.since("1.0.0"), "Answers PONG").with(Flag::ForSubscribers),
    command("quit", -1, &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], (0, 0, 0), Session(quit), Group::Connection.since("1.0.0"), "Closes the connection").with_all(&[Flag::Unqueued, Flag::ForSubscribers]),
    command("reset", 1, &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy], (0, 0, 0), Session(reset), Group::Connection.since("6.2.0"), "Makes the connection as good as new").with_all(&[Flag::Unqueued, Flag::ForSubscribers]),
    command("select", 2, &[Loading, Stale, Fast], (0, 0, 0), Session(select), Group::Connection.since("1.0.0"), "Chooses a database").with_all(&[Flag::Selects, Flag::NoWait]).names_database(|_, index| index == 1),
];

const NO_PASSWORD: &str = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?";

const HELLO_NEEDS_LOGIN: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time";

fn ping(call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match call.args_from(1) {
        [] | [_] if call.cx.only_listens => {
            out.array(2);
            [b"pong", call.arg(1)].iter().for_each(|text| out.bulk(text));
        }
        [] => out.simple("PONG"),
        [text] => out.bulk(text),
        _ => return Err("ERR wrong number of arguments for 'ping' command".into()),
    }
    Ok(())
}

fn select(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.select(call)?;
    out.simple("OK");
    Ok(())
}

fn quit(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.is_closing = true;
    out.simple("OK");
    Ok(())
}

fn reset(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    cx.session.end_listening();
    cx.session.cx.is_no_touch = false;
    cx.session.registration.change(|info| {
        info.is_no_evict = false;
        info.is_no_touch = false;
    });
    set_protocol(cx, Protocol::Resp2);
    let session = &mut *cx.session;
    session.set_database(0);
    session.selection = Selection::FIRST;
    (session.queue, session.reply_mode) = (Default::default(), ReplyMode::On);
    session.is_readonly = false;
    session.login.log_out();
    session.leave_application();
    session.names_claim.shrink(session.registration.info.name.len());
    session.registration.change(|info| (info.name, info.user) = (Vec::new(), DEFAULT_USER.into()));
    out.simple("RESET");
    Ok(())
}

/// Switches the connection's protocol, and returns its number.
fn set_protocol(cx: &mut Context<'_>, protocol: Protocol) -> u8 {
    let number = if protocol == Protocol::Resp3 { 3 } else { 2 };
    cx.session.cx.protocol = protocol;
    cx.session.registration.change(|info| info.protocol_number = number);
    cx.session.follow_subscriptions();
    number
}

/// `HELLO [version [AUTH user password] [SETNAME name]]`. It is answered in the new protocol.
fn hello(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let protocol = match call.args.get(1).map(|version| parse_integer(version)) {
        None => cx.session.cx.protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => {
            note_unread_login(call.args_from(1), cx);
            return Err("NOPROTO unsupported protocol version".into());
        }
        Some(None) => {
            note_unread_login(call.args_from(1), cx);
            return Err("ERR Protocol version is not an integer or out of range".into());
        }
    };
    take_hello_options(call, cx)?;
    let (number, mut out) = (set_protocol(cx, protocol), Writer::new(out.buffer(), protocol));
    let session = &*cx.session;
    let mode = if session.is_sentinel {
        "sentinel"
    } else {
        session.shared.mode(session.promised_numbering())
    };
    out.map(7);
    let version = REDIS_VERSION;
    ["server", "redis", "version", version, "proto"].iter().for_each(|text| out.bulk(text));
    out.integer(number.into());
    out.bulk("id");
    out.integer(cx.session.registration.info.id);
    ["mode", mode, "role", "master", "modules"].iter().for_each(|text| out.bulk(text));
    super::server::modules::write_list(&mut out);
    Ok(())
}

/// Applies the `AUTH` and `SETNAME` options of `HELLO`.
fn take_hello_options(call: &Call<'_>, cx: &mut Context<'_>) -> Outcome<()> {
    let mut options = call.args_from(2);
    loop {
        options = match options {
            [] if cx.session.needs_login() => return Err(HELLO_NEEDS_LOGIN.into()),
            [] => return Ok(()),
            [option, user, password, rest @ ..] if option.eq_ignore_ascii_case(b"auth") => {
                log_in(cx, user, password).map(|()| rest)?
            }
            [option, name, rest @ ..] if option.eq_ignore_ascii_case(b"setname") => {
                set_name(cx, name).inspect_err(|_| note_unread_login(rest, cx)).map(|()| rest)?
            }
            [option, ..] => {
                note_unread_login(options, cx);
                let option = String::from_utf8_lossy(option);
                return Err(format!("ERR Syntax error in HELLO option '{option}'").into());
            }
        }
    }
}

/// Inspects the arguments that `HELLO` did not parse because of an error, in case they contain a
/// login.
fn note_unread_login(args: &[Arg<'_>], cx: &mut Context<'_>) {
    let from_auth = args.iter().skip_while(|arg| !arg.eq_ignore_ascii_case(b"auth"));
    cx.session.note_failed_login(&from_auth.skip(1).map(|arg| &**arg).collect::<Vec<_>>());
}

/// `AUTH [user] password`.
fn auth(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match call.args_from(1) {
        [password] => {
            let is_for_application = application_password::is_mentioned_in(password);
            if !is_for_application && !cx.session.login.has_file_of_users() {
                return Err(NO_PASSWORD.into());
            }
            log_in(cx, DEFAULT_USER.as_bytes(), password)?;
        }
        [user, password] => log_in(cx, user, password)?,
        words => {
            cx.session.note_failed_login(&words.iter().map(|word| &**word).collect::<Vec<_>>());
            return Err(Failure::SYNTAX);
        }
    }
    out.simple("OK");
    Ok(())
}

/// Logs in to an application, or as a user from the users file.
fn log_in(cx: &mut Context<'_>, user: &[u8], password: &[u8]) -> Outcome<()> {
    let credentials = Credentials::new(String::from_utf8_lossy(user), password);
    let outcome = if cx.session.login.is_for_application(&credentials) {
        cx.session.log_in_to_application(&credentials)
    } else {
        log_in_as_user(cx, &credentials)
            .inspect_err(|_| cx.session.note_failed_login(&[user, password]))
    };
    cx.session.follow_login();
    outcome
}

/// Logs in as a user. If no users are configured, every client is the user `default`, with any
/// password.
fn log_in_as_user(
    Context { session, connection }: &mut Context<'_>,
    credentials: &Credentials,
) -> Outcome<()> {
    let outcome = if !session.login.has_file_of_users() && credentials.user == DEFAULT_USER {
        session.login.log_in_as_everybody();
        Ok(())
    } else {
        session.login.log_in(credentials, &|| connection.has_client_ended())
    };
    match outcome {
        Ok(()) => {
            session.leave_application();
            session.registration.change(|info| info.user.clone_from(&credentials.user));
            Ok(())
        }
        Err(LoginError::Unchecked) => Err(session.turn_away()),
        Err(LoginError::Wrong | LoginError::NoUsers) => Err(WRONG_PASSWORD.into()),
    }
}
