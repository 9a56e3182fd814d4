//! The permissions that each request of the line protocol needs, and the request `auth`.

use std::borrow::Cow;

use access::{Denial, Login, LoginError, Need};
use net::{Next, Replies};
use protocol::{AUTH_SUCCESS, Credentials, Dialect, Reply, Request, With};

/// Why a key with the reserved prefix is refused.
pub(super) const RESERVED: &str = "the key is reserved for the servers' own use";

/// Why a value with the reserved prefix is refused: it would be mistaken for a collection.
pub(super) const RESERVED_VALUE: &str =
    "the value begins with bytes that are reserved for collections";

/// Answers an `auth` request. Returns `None` for any other line.
pub(super) fn answer_auth(
    login: &mut Login,
    line: &[u8],
    dialect: Dialect,
    replies: &mut Replies,
) -> Option<Next> {
    let log_in = |credentials| login.log_in(&credentials, &|| replies.has_peer_ended());
    let outcome = Credentials::parse(line)?.map(log_in);
    if outcome.is_err() {
        login.note_failure(line);
    }
    replies.limit_stranger(login.is_pending());
    let out = replies.buffer();
    match outcome {
        Ok(Ok(())) => out.extend(AUTH_SUCCESS.bytes().chain(*b"\r\n")),
        Ok(Err(why)) => error(why).encode_into(dialect, out),
        Err(usage) => error(usage).encode_into(dialect, out),
    }
    Some(if outcome == Ok(Err(LoginError::Unchecked)) { Next::Close } else { Next::Continue })
}

/// Returns the reply that refuses a request, if the connection lacks a permission or the request
/// uses a reserved key or value.
pub(super) fn refusal<'a>(
    login: &Login,
    request: &Request<'a>,
    dialect: Dialect,
) -> Option<Reply<'a>> {
    let reason = match login.has_users().then(|| check(login, request, dialect)) {
        Some(Err(Denial::NoLogin)) => return Some(error(Denial::NoLogin)),
        Some(Err(denial)) => denial.to_string().into(),
        _ if has_reserved_key(request) => RESERVED.into(),
        _ if has_reserved_value(request) => RESERVED_VALUE.into(),
        _ => return None,
    };
    Some(refuse(request, reason))
}

/// Returns whether a request reads or changes keys, which a closed site refuses.
pub(super) fn uses_keys(request: &Request<'_>) -> bool {
    match request {
        Request::Get { .. }
        | Request::Read { .. }
        | Request::Put { .. }
        | Request::Delete { .. }
        | Request::With(_)
        | Request::Scan { .. } => true,
        Request::Info
        | Request::Backup { .. }
        | Request::Forget { .. }
        | Request::Ping
        | Request::Quit
        | Request::Keyrange
        | Request::KeyrangeRead
        | Request::Ecs => false,
    }
}

/// Returns the reply that refuses a request for this reason.
pub(super) fn refuse<'a>(request: &Request<'a>, reason: Cow<'a, str>) -> Reply<'a> {
    match request {
        Request::Get { key } => Reply::GetError { key: key.clone(), reason },
        Request::Read { key } => Reply::ReadError { key: key.clone(), reason },
        Request::Put { key, .. } | Request::With(With { key, value: Some(_), .. }) => {
            Reply::PutError { key: key.clone(), reason }
        }
        Request::Delete { key } | Request::With(With { key, .. }) => {
            Reply::DeleteError { key: key.clone(), reason }
        }
        _ => error(reason),
    }
}

fn has_reserved_key(request: &Request<'_>) -> bool {
    use Request::{Delete, Get, Put, Read};
    matches!(request, Get { key } | Read { key } | Put { key, .. } | Delete { key }
        | Request::With(With { key, .. }) if bitcask::reserved::is_reserved(key))
}

fn has_reserved_value(request: &Request<'_>) -> bool {
    matches!(request, Request::Put { value, .. }
        | Request::With(With { value: Some(value), .. }) if record_names::is_head(value))
}

/// Checks that the user may run the equivalent Redis command, and may use database 0.
fn check_restrictions(login: &Login, request: &Request<'_>) -> Result<(), Denial> {
    let name = match request {
        Request::Get { .. } | Request::Read { .. } => "get",
        Request::Put { .. } | Request::With(With { value: Some(_), .. }) => "set",
        Request::Delete { .. } | Request::With(_) => "del",
        Request::Scan { .. } => "scan",
        Request::Info => return login.check(Need::Command("info")),
        Request::Backup { .. } => return login.check(Need::Command("backup")),
        Request::Forget { .. } => return login.check(Need::Database(0)),
        Request::Ping
        | Request::Quit
        | Request::Keyrange
        | Request::KeyrangeRead
        | Request::Ecs => return Ok(()),
    };
    login.check(Need::Command(name))?;
    login.check(Need::Database(0))
}

fn check(login: &Login, request: &Request<'_>, dialect: Dialect) -> Result<(), Denial> {
    if login.is_restricted() {
        check_restrictions(login, request)?;
    }
    login.check(match request {
        Request::Ping | Request::Quit => return Ok(()),
        Request::Get { key } | Request::Read { key } => Need::Read(key),
        // A delete also needs read permission in this dialect, because its reply shows the old
        // value.
        Request::Delete { key } if dialect == Dialect::Toronto => {
            login.check(Need::Write(key))?;
            Need::Read(key)
        }
        Request::Put { key, .. } | Request::Delete { key } | Request::With(With { key, .. }) => {
            Need::Write(key)
        }
        Request::Scan { .. } => Need::ReadSome,
        Request::Forget { .. } => Need::WriteSome,
        Request::Backup { .. } => Need::Admin,
        Request::Keyrange | Request::KeyrangeRead | Request::Ecs | Request::Info => Need::Login,
    })
}

/// Returns the reply `error <why>`.
pub(super) fn error(why: impl ToString) -> Reply<'static> {
    Reply::Error { what: why.to_string().into() }
}
