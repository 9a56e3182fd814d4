//! Handles the ECS's incoming connections from servers, other nodes, operators and clients. The
//! first line tells which kind of peer has connected.
//!
//! | | a server | another node | an operator, a client |
//! |---|---|---|---|
//! | first line | `follow 1 <id> [<secret>]`, or `server …` | `node 1 [<secret>]` | anything else |
//! | lines | [`TO_ECS_LEN_MAX`] | [`MESSAGE_LEN_MAX`] | [`LINE_LEN_MAX`] |
//! | may be silent | [`SERVER_IDLE`] | the same | [`IDLE`] |
//! | places | [`RESERVED_COUNT`] besides all others | the same | `--max-connections` |
//! | after an invalid line | `error <why>`, and the connection closes | the same | `error <why>`, and it continues |

use std::sync::Arc;
use std::time::Duration;

use access::{Login, Security};
use cluster::ServerId;
use cluster::coordinator::{self, ConnectionId};
use cluster::lines::{
    Fault, GroupHandshake, LineError, Secret, TO_ECS_LEN_MAX, read_belongs, read_level, read_names,
    read_opening, read_to_ecs, read_zone, write_refusal,
};
use consensus::{Event, MESSAGE_LEN_MAX, Message};
use net::{Next, Peer, Refusal, Replies, refuse_http};

use crate::host::Host;
use crate::verbs;

/// Maximum length in bytes of an operator's line, and of a server's first line.
const LINE_LEN_MAX: usize = 4096;

/// How long an operator's or client's connection may be idle.
const IDLE: Duration = Duration::from_secs(60);

/// How long a server or node may be silent. Such a peer sends a message every second, or renews its
/// connection every 20 s.
const SERVER_IDLE: Duration = Duration::from_secs(30);

/// How long a line may take from its first byte to its end.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a peer may go without reading any of a pending reply.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connections reserved for servers and nodes, however many other connections there are. Enough for
/// 1,000 servers.
const RESERVED_COUNT: usize = 1024;

/// Maximum number of outstanding replies per connection. An operator sends one command at a time,
/// and a map takes a megabyte.
const TICKET_COUNT_MAX: usize = 2;

/// The ECS stops reading from a connection while this many bytes of its replies are unsent.
const OUTBOX_LEN_MAX: usize = 64 * 1024;

/// The reply to a browser that connects to this port.
const NOT_HTTP: &str =
    "this port is for servers and operators; `ecs --page-port` opens one for browsers";

/// The state that all connections share.
#[derive(Debug)]
pub(crate) struct Service {
    pub(crate) host: Arc<Host>,
    pub(crate) secret: Option<Secret>,
    pub(crate) security: Arc<Security>,
}

/// One connection.
#[derive(Debug)]
pub(crate) struct Session {
    host: Arc<Host>,
    secret: Option<Secret>,
    peer: Peer,
    login: Login,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// No line has arrived yet.
    New,
    Operator,
    Server(ConnectionId, ServerId),
    Node,
}

/// A server or node that has presented the right secret in its first line.
enum Member {
    Server(ServerId),
    Node,
}

/// Returns the settings of the listener.
pub(crate) fn config(connection_count_max: usize) -> net::Config {
    net::Config {
        connection_count_max,
        reserved_count: RESERVED_COUNT,
        line_len_max: LINE_LEN_MAX,
        idle_timeout: Some(IDLE),
        request_timeout: REQUEST_TIMEOUT,
        write_timeout: WRITE_TIMEOUT,
        outbox_len_max: OUTBOX_LEN_MAX,
        ticket_count_max: TICKET_COUNT_MAX,
        ..net::Config::default()
    }
}

impl net::Service for Service {
    type Session = Session;

    fn open(&self, peer: &Peer, _: &mut Replies) -> Session {
        let (host, secret) = (Arc::clone(&self.host), self.secret.clone());
        Session {
            host,
            secret,
            peer: *peer,
            login: self.security.login(peer.remote),
            kind: Kind::New,
        }
    }

    fn is_privileged(&self, line: &[u8]) -> bool {
        read_member(trimmed(line), self.secret.as_ref()).is_some_and(|member| member.is_ok())
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        let mut line = Vec::new();
        write_refusal(&mut line, &refusal.to_string());
        line
    }
}

impl net::Session for Session {
    fn handle(&mut self, lines: &[u8], replies: &mut Replies) -> Next {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let line = trimmed(line.strip_suffix(b"\n").unwrap_or(line));
            let is_member = matches!(self.kind, Kind::Server(..) | Kind::Node);
            if !is_member && refuse_http(line, NOT_HTTP, replies.buffer()) {
                return Next::Close;
            }
            let next = match self.kind {
                Kind::New => self.handle_first_line(line, replies),
                Kind::Operator => {
                    verbs::answer(&self.host, &mut self.login, self.peer.local, line, replies)
                }
                Kind::Server(connection, server) => {
                    self.handle_server_line(connection, server, line, replies)
                }
                Kind::Node => self.handle_node_line(line, replies),
            };
            if next == Next::Close || replies.is_dead() {
                return Next::Close;
            }
        }
        Next::Continue
    }
}

impl Session {
    /// Handles the first line.
    fn handle_first_line(&mut self, line: &[u8], replies: &mut Replies) -> Next {
        match read_member(line, self.secret.as_ref()) {
            None => {
                self.kind = Kind::Operator;
                verbs::answer(&self.host, &mut self.login, self.peer.local, line, replies)
            }
            Some(Err(why)) => {
                log::warn!("{}: refused a server or node: {why}", self.peer.remote);
                refuse(&why, replies)
            }
            Some(Ok(Member::Node)) => {
                replies.limit_lines(MESSAGE_LEN_MAX);
                replies.limit_idle(Some(SERVER_IDLE));
                self.kind = Kind::Node;
                Next::Continue
            }
            Some(Ok(Member::Server(server))) => {
                replies.limit_lines(TO_ECS_LEN_MAX);
                replies.limit_idle(Some(SERVER_IDLE));
                let connection = self.host.connect(replies.sender());
                log::debug!("{}: server {server}", self.peer.remote);
                self.kind = Kind::Server(connection, server);
                Next::Continue
            }
        }
    }

    /// Handles any line of a server after the first.
    fn handle_server_line(
        &self,
        connection: ConnectionId,
        server: ServerId,
        line: &[u8],
        replies: &mut Replies,
    ) -> Next {
        if let Some(level) = read_level(line) {
            self.host.handle(Event::Coordinator(coordinator::Event::Level(connection, level)));
            return Next::Continue;
        }
        if let Some(zone) = read_zone(line) {
            self.host.handle(Event::Coordinator(coordinator::Event::Zone(connection, zone)));
            return Next::Continue;
        }
        if let Some(names) = read_names(line) {
            self.host.handle(Event::Coordinator(coordinator::Event::Names(connection, names)));
            return Next::Continue;
        }
        if let Some(cluster) = read_belongs(line) {
            self.host.handle(Event::ServerCluster(cluster));
            return Next::Close;
        }
        let message = match read_to_ecs(line) {
            Ok(message) => message,
            Err(LineError { fault: Fault::Refused { what }, .. }) => {
                self.host.note_refusal(server, &what);
                return Next::Close;
            }
            Err(error) => {
                log::warn!("{}: invalid message from server {server}: {error}", self.peer.remote);
                return refuse(&error.to_string(), replies);
            }
        };
        let from = message.server();
        if from != server {
            log::warn!("{}: server {server} sent a message as {from}", self.peer.remote);
            return refuse("you opened this connection as another server", replies);
        }
        self.host.receive(connection, message);
        Next::Continue
    }

    /// Handles any line of another node after the first.
    fn handle_node_line(&self, line: &[u8], replies: &mut Replies) -> Next {
        match Message::from_line(line) {
            Ok(message) => self.host.receive_from_node(message, self.peer.remote.ip()),
            Err(why) => {
                let why: String = why.chars().filter(|c| !c.is_control()).take(200).collect();
                log::warn!("{}: invalid message from a node: {why}", self.peer.remote);
                return refuse(&why, replies);
            }
        }
        Next::Continue
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Kind::Server(connection, _) = self.kind {
            self.host.disconnect(connection);
        }
    }
}

/// Identifies the server or node that sent a first line, or returns why it is refused. Returns
/// `None` if the line is from neither a server nor a node.
fn read_member(line: &[u8], secret: Option<&Secret>) -> Option<Result<Member, String>> {
    let read = match GroupHandshake::read(line) {
        Some(opening) => opening.map(|opening| match opening {
            GroupHandshake::Node { secret } => (Member::Node, secret),
            GroupHandshake::Follow { from, secret } => (Member::Server(from), secret),
        }),
        None => match read_opening(line)? {
            Ok(_) => return Some(Err("this is the ECS, not a server".to_owned())),
            Err(error) => Err(error),
        },
    };
    Some(read.map_err(|error| error.to_string()).and_then(|(member, said)| {
        let is_right = secret.is_none_or(|secret| said.as_ref() == Some(secret));
        if is_right { Ok(member) } else { Err("wrong secret".to_owned()) }
    }))
}

fn refuse(why: &str, replies: &mut Replies) -> Next {
    let mut line = Vec::new();
    write_refusal(&mut line, why);
    replies.push_last(&line);
    Next::Close
}

/// Returns a line without carriage returns at its ends.
fn trimmed(line: &[u8]) -> &[u8] {
    let line = line.strip_prefix(b"\r").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}
