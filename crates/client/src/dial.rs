//! Opens a connection: TCP, then TLS and the login if the settings ask for them.
//!
//! No request is sent before the server has accepted the client. So a refusal never leaves the
//! outcome of a write unknown.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};

use protocol::{AUTH_SUCCESS, Reply, Request};
use tls::Socket;

use crate::connection::{Connection, Fault};
use crate::deadline::Deadline;
use crate::{Config, Error};

/// Connects to one server.
pub(crate) fn open(
    server: &str,
    config: &Config,
    deadline: &Deadline,
) -> Result<Connection, Error> {
    match open_once(server, config, deadline) {
        Err(Error::Unreachable { source, .. }) if learn_name(server, &source, config, deadline) => {
            open_once(server, config, deadline)
        }
        opened => opened,
    }
}

/// Returns whether a connection to `server` that failed with `why` should be retried, because the
/// server's host name has now been learnt.
#[doc(hidden)]
#[must_use]
pub fn has_learnt_name(server: &str, why: &io::Error, config: &Config) -> bool {
    learn_name(server, why, config, &Deadline::after(config.timeout, config.interrupt.as_ref()))
}

/// Learns host names after a failed TLS handshake, and returns whether another handshake may
/// succeed. `keyrange` lists only IP addresses, but a certificate may contain only names. So this
/// function gets the servers' names from a server whose certificate was already verified.
fn learn_name(server: &str, why: &io::Error, config: &Config, deadline: &Deadline) -> bool {
    let Some(hosts) = config.tls.as_ref().map(tls::Connector::hosts) else { return false };
    if why.kind() != io::ErrorKind::InvalidData || server.parse::<SocketAddr>().is_err() {
        return false;
    }
    let Some(names) = hosts.proven().iter().find_map(|asked| ask_names(asked, config, deadline))
    else {
        return false;
    };
    // Another thread may have learnt the name since the handshake, so retry even if it is not new.
    let is_worth_trying = names.contains_key(server) || hosts.name_of(server).is_some();
    hosts.set_names(names);
    is_worth_trying
}

fn ask_names(
    server: &str,
    config: &Config,
    deadline: &Deadline,
) -> Option<BTreeMap<String, String>> {
    let mut connection = open_once(server, config, deadline).ok()?;
    connection.queue(|out| Request::Info.encode_into(out));
    let line = connection.line(&deadline.within(config.attempt_timeout)).ok()?;
    let Reply::Info { pairs } = line.reply(&[])? else { return None };
    let (_, names) = pairs.iter().find(|(field, _)| field == "server_names")?;
    let names = names.split(',').filter_map(|entry| entry.split_once('/'));
    Some(names.map(|(name, address)| (address.to_owned(), name.to_owned())).collect())
}

fn open_once(server: &str, config: &Config, deadline: &Deadline) -> Result<Connection, Error> {
    let unreachable = |source| Error::Unreachable { server: server.to_owned(), source };
    let socket = Socket::from(connect(server, config, deadline).map_err(unreachable)?);
    // The kernel accepts a connection by itself, but from here on the server must answer. So the
    // time-out of a request applies.
    let deadline = deadline.within(config.attempt_timeout);
    if let Some(tls) = &config.tls {
        let left = deadline.remaining().unwrap_or_default();
        tls.connect(&socket, server, left).map_err(unreachable)?;
    }
    let mut connection = Connection::new(socket, config.reply_len_max);
    match (config.login(), &config.tls) {
        (Some(credentials), _) => connection.queue(|out| credentials.encode_into(out)),
        // Send a ping, because only an answer shows that the server accepts our certificate.
        (None, Some(_)) => connection.queue(|out| Request::Ping.encode_into(out)),
        (None, None) => return Ok(connection),
    };
    let line = connection.line(&deadline).map_err(|fault| {
        unreachable(match fault {
            Fault::Io(source) => source,
            Fault::Late => io::ErrorKind::TimedOut.into(),
            Fault::Closed | Fault::ReplyTooLong => io::ErrorKind::ConnectionAborted.into(),
        })
    })?;
    match line.reply(&[]) {
        _ if line.text == AUTH_SUCCESS.as_bytes() => Ok(connection),
        _ if line.text.eq_ignore_ascii_case(b"pong") => Ok(connection),
        Some(Reply::Error { what }) => {
            Err(Error::Complaint { server: server.to_owned(), what: what.into_owned() })
        }
        _ => Err(Error::nonsense(server, line.text)),
    }
}

/// Connects to any address of the server.
fn connect(server: &str, config: &Config, deadline: &Deadline) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    for address in server.to_socket_addrs()? {
        let left = deadline.remaining().ok_or(io::ErrorKind::TimedOut)?;
        match TcpStream::connect_timeout(&address, left.min(config.connect_timeout)) {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}
