//! `MONITOR`: shows the commands of this server's Redis clients as they arrive.
//!
//! ```text
//! +1700000000.123456 [0 10.0.0.9:51234] "set" "key" "value"
//! ```
//!
//! Without monitors, the only cost per command is one atomic load of a flag. No client waits for a
//! monitor: a monitor that falls behind is disconnected, like a subscriber.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use access::{Login, Need};
use record_names::Numbering;

use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::call::Call;
use crate::connection::clients::ClientInfo;
use crate::connection::reach::Reach;
use crate::pubsub::subscriptions::Outlet;

/// Maximum number of bytes shown of a command's words. Escaping can make them four times as long,
/// and one large value must not disconnect a monitor.
const SHOWN_LEN_MAX: usize = 1 << 20;

/// The monitors of a server.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    has_any: AtomicBool,
    by_client: Mutex<BTreeMap<i64, Monitor>>,
}

#[derive(Debug)]
struct Monitor {
    login: Login,
    outlet: Arc<dyn Outlet>,
}

/// A connection's registration as a monitor. Dropping it removes the monitor.
#[derive(Debug)]
pub(crate) struct Monitoring {
    monitors: Arc<Monitors>,
    client: i64,
}

/// Checks that a user may see all commands. Lines cannot be filtered by permission, because any
/// argument of a script can be a key or a value of any database. An application may always see all
/// commands of its own clients.
pub(crate) fn check_user(login: &Login) -> Outcome<()> {
    if login.numbering().home().is_some() && !login.is_pending() {
        return Ok(());
    }
    let databases = (0..record_names::DATABASE_COUNT).map(Need::Database);
    let needs = [Need::Admin, Need::Command("monitor"), Need::Read(b"")];
    if needs.into_iter().chain(databases).all(|need| login.check(need).is_ok()) {
        return Ok(());
    }
    Err("NOPERM MONITOR needs the permission to read all keys of all databases".into())
}

/// Returns the monitor's `Reach` (the connections that it may see), if that includes clients with
/// the database numbering `client`; otherwise `None`.
fn reach_over(monitor: &Login, client: Numbering) -> Option<Reach> {
    match monitor.numbering().home() {
        Some(home) if client.home() == Some(home) => Some(Reach::Application(home)),
        None if client.home().is_none() || monitor.has_all_databases() => Some(Reach::All),
        Some(_) | None => None,
    }
}

impl Monitors {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i64, Monitor>> {
        self.by_client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Relaxed)
    }

    /// Adds a monitor, and sends it `OK` before its first line.
    pub(crate) fn add(
        self: &Arc<Self>,
        client: i64,
        login: Login,
        outlet: Arc<dyn Outlet>,
    ) -> Monitoring {
        let mut all = self.lock();
        all.insert(client, Monitor { login, outlet: Arc::clone(&outlet) });
        self.has_any.store(true, Relaxed);
        outlet.queue(b"+OK\r\n"[..].into());
        drop(all);
        outlet.flush();
        Monitoring { monitors: Arc::clone(self), client }
    }

    /// Shows a client's command to all monitors other than that client. As in Redis, administrative
    /// commands are left out.
    pub(crate) fn show(&self, client: &ClientInfo, call: &Call<'_>) {
        if call.command.is(Flag::Admin) {
            return;
        }
        // An application's monitors see the application's number for the database, and operators
        // see the stored number.
        let mut lines = BTreeMap::<u8, Arc<[u8]>>::new();
        let mut reached = Vec::new();
        for (_, monitor) in self.lock().iter_mut().filter(|(id, _)| **id != client.id) {
            monitor.login.refresh();
            if check_user(&monitor.login).is_err() {
                monitor.outlet.close();
            } else if let Some(reach) = reach_over(&monitor.login, call.cx.numbering) {
                let number = reach.shown_number(call.cx.database, call.cx.numbering);
                let line =
                    lines.entry(number).or_insert_with(|| line_of(client, number, call).into());
                monitor.outlet.queue(Arc::clone(line));
                reached.push(Arc::clone(&monitor.outlet));
            }
        }
        for outlet in reached {
            outlet.flush();
        }
    }
}

impl Monitoring {
    /// Updates the monitor's login after the connection has changed its user.
    pub(crate) fn set_login(&self, login: &Login) {
        if let Some(monitor) = self.monitors.lock().get_mut(&self.client) {
            monitor.login = login.clone();
        }
    }
}

impl Drop for Monitoring {
    fn drop(&mut self) {
        let mut all = self.monitors.lock();
        all.remove(&self.client);
        self.monitors.has_any.store(!all.is_empty(), Relaxed);
    }
}

fn line_of(client: &ClientInfo, database: u8, call: &Call<'_>) -> Vec<u8> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let time = format!("{}.{:06}", now.as_secs(), now.subsec_micros());
    let mut line = format!("+{time} [{database} {}]", client.endpoints.remote).into_bytes();
    let group = call.command.name.split_once('|').map(|(group, _)| group.as_bytes());
    // Redact all arguments, because in a malformed `AUTH` or `HELLO` any argument may be the
    // password.
    let is_secret = call.command.is(Flag::NoAuth);
    let args = call.args_from(1).iter().map(|arg| if is_secret { b"(redacted)" } else { &**arg });
    push_words(group.into_iter().chain([call.arg(0)]).chain(args), &mut line);
    line.extend_from_slice(b"\r\n");
    line
}

fn push_words<'w>(words: impl Iterator<Item = &'w [u8]>, line: &mut Vec<u8>) {
    let mut len = 0;
    for word in words {
        if len < SHOWN_LEN_MAX {
            push_quoted(word.get(..SHOWN_LEN_MAX - len).unwrap_or(word), line);
        }
        len += word.len();
    }
    if len > SHOWN_LEN_MAX {
        push_quoted(format!("... ({} more bytes)", len - SHOWN_LEN_MAX).as_bytes(), line);
    }
}

fn push_quoted(word: &[u8], line: &mut Vec<u8>) {
    line.extend_from_slice(b" \"");
    for byte in word {
        match byte {
            b'\'' => line.push(*byte),
            0x07 => line.extend_from_slice(b"\\a"),
            0x08 => line.extend_from_slice(b"\\b"),
            _ => line.extend(byte.escape_ascii()),
        }
    }
    line.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_truncated_only_if_it_exceeds_the_limit() {
        let long = vec![b'x'; SHOWN_LEN_MAX - 1];
        for (last, end) in [("y", r#"x" "y""#), ("yz", r#"x" "y" "... (1 more bytes)""#)] {
            let mut line = Vec::new();
            push_words([&long[..], last.as_bytes()].into_iter(), &mut line);
            assert!(line.ends_with(end.as_bytes()), "{last}");
        }
    }
}
