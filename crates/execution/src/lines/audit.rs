//! Logs who reads a whole store in the line protocol, and answers the request `announce` (R190).
//!
//! An export or a restore consists of ordinary reads and writes on several connections, so no
//! server can recognize it. `kvclient` therefore announces it:
//! `announce export|restore [<application>]`. Actions that a server can recognize, such as `scan`
//! and `APP USE`, are logged without an announcement.

use access::{Act, Login, Need};
use eviction::Databases;

use crate::context::server_context::ServerContext;

/// The prefix of the request with which a client announces an export or a restore.
pub(super) const ANNOUNCE_REQUEST: &[u8] = b"announce ";

const USAGE: &str = "usage: announce export|restore [<application>]";

/// The actions already logged for a connection. Each action takes many requests, but gets one log
/// line.
#[derive(Debug, Default)]
pub(super) struct LoggedActs {
    has_scan: bool,
    has_recording: bool,
}

impl LoggedActs {
    /// Logs the connection's first `scan`.
    pub(super) fn note_scan(&mut self, login: &Login) {
        if !std::mem::replace(&mut self.has_scan, true) {
            login.log(Act::new("scan of the values of database 0"));
        }
    }

    /// Logs the connection's first recorder request.
    pub(super) fn note_recording(&mut self, login: &Login) {
        if !std::mem::replace(&mut self.has_recording, true) {
            login.log(Act::new("recording of a history"));
        }
    }
}

/// Logs the announcement in `words`, the arguments of `announce`, and returns the reply.
pub(super) fn announce(
    words: &[u8],
    login: &Login,
    context: &ServerContext,
) -> Result<String, String> {
    let words = str::from_utf8(words).or(Err(USAGE))?;
    let (verb, name) = words.split_once(' ').map_or((words, None), |(it, name)| (it, Some(name)));
    let need = match (verb, name) {
        ("export" | "restore", Some(_)) => Need::Admin,
        ("export", None) => Need::ReadSome,
        ("restore", None) => Need::WriteSome,
        _ => return Err(USAGE.into()),
    };
    login.check(need).map_err(|denial| denial.to_string())?;
    let act = Act::new(verb);
    login.log(match name {
        None => act,
        Some(name) if context.redis.applications.by_name(name).is_some() => {
            act.then(format_args!("of the application {name}"))
        }
        // Quote an unknown name instead of refusing it, because a restore adds a missing
        // application.
        Some(name) => act.then("of the application").quoting(name.as_bytes()),
    });
    Ok("announce_success".into())
}

/// Logs that a client pulls the keys of these stored databases, for a backup or a Redis dump.
pub(super) fn log_pull(databases: Databases, login: &Login, context: &ServerContext) {
    let applications = context.redis.applications.all();
    let mut whose = applications.iter().filter(|it| it.entry().mask().0 & databases.0 != 0);
    let extent = match (whose.next(), whose.next()) {
        (Some(only), None) if databases.0 & !only.entry().mask().0 == 0 => {
            format!("the application {}", only.name)
        }
        (Some(_), _) => "the shared databases and those of applications".to_owned(),
        (None, _) => "the shared databases".to_owned(),
    };
    login.log(Act::new(format_args!("backup pulled of {extent}")));
}
