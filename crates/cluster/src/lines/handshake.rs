//! The handshake: the first line of a connection from a server, with the sender, the receiver and
//! the shared secret.
//!
//! ```text
//! peer 1 <server> <to> [<secret>]      from a server to another: messages follow, beginning with Hello
//! gossip 1 <server> <to> [<secret>]    from a server to another, for gossip: both sides send, without sessions
//! heartbeats 1 <server> <to> [<secret>]  from a server to another: both state their terms, then send heartbeats
//! redis 1 <server> <to> [<secret>]     from a server to another, to pass on commands of Redis clients, in Redis's protocol
//! steps 1 <server> <to> [<secret>]     from a server to another, for the steps of transactions
//! follow 1 <server> [<secret>]         from a server to a node of the ECS: it registers when the node announces that it leads
//! node 1 [<secret>]                    from a node of the ECS to another
//! ```
//!
//! `1` is the version of the protocol. No client request begins with `peer`, `gossip`,
//! `heartbeats`, `redis` or `steps`, so clients and servers can use the same port: [`read_opening`]
//! returns `None` for a client's line. `<to>` is the id of the server that the sender wants to
//! reach. A listener with another id must refuse, because its acknowledgements would count as
//! copies that do not exist.
//!
//! To refuse, a listener answers `error <why>` ([`write_refusal`]) and closes the connection. There
//! is no other answer to a handshake.
//!
//! Without TLS the secret is sent as plain text, so it does not protect against people who can read
//! the traffic. A challenge-response scheme would not help, because without encryption they could
//! still read the data.

use std::fmt;

use super::error::{Fault, LineError};
use super::limits::SECRET_LEN_MAX;
use super::text;
use super::words::Words;
use crate::types::ServerId;

/// The version of the protocol between servers and with the coordinator.
pub const PROTOCOL_VERSION: u64 = 1;

/// The handshake: the first line of a connection between servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerHandshake {
    /// From a server to another server.
    Peer {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
    /// From a server to another server, for gossip.
    Gossip {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
    /// From a server to another server, for heartbeats and lease renewals.
    Heartbeats {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
    /// From a server to another server, for commands of Redis clients.
    Redis {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
    /// From a server to another server, for the steps of transactions.
    Steps {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
}

/// The handshake: the first line of a connection to the ECS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupHandshake {
    /// From a server that follows the leader.
    Follow {
        /// The sender.
        from: ServerId,
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
    /// From another node.
    Node {
        /// The shared secret, if any.
        secret: Option<Secret>,
    },
}

impl GroupHandshake {
    /// Appends the handshake as a line, including the LF.
    pub fn write(&self, out: &mut Vec<u8>) {
        let (verb, from, secret): (&[u8], _, _) = match self {
            Self::Follow { from, secret } => (b"follow", Some(*from), secret),
            Self::Node { secret } => (b"node", None, secret),
        };
        write_words(out, verb, from, secret.as_ref());
    }

    /// Parses the first line of a connection, without its LF. Returns `None` if the line is not a
    /// handshake for the ECS.
    ///
    /// # Errors
    /// As [`read_opening`].
    #[must_use]
    pub fn read(line: &[u8]) -> Option<Result<Self, LineError>> {
        let mut words = Words::new(line);
        let verb = words.word("opening").ok()?;
        // Servers before 0.1.4 send `server`. Accept that too, so that they can be told to upgrade.
        // That happens because they state no format level.
        matches!(verb, b"follow" | b"server" | b"node").then(|| {
            check_version(&mut words)?;
            Ok(match verb {
                b"node" => Self::Node { secret: read_secret(words)? },
                _ => Self::Follow { from: words.server("server")?, secret: read_secret(words)? },
            })
        })
    }
}

/// The secret that the servers and the coordinator share, 1 to [`SECRET_LEN_MAX`] bytes. It is
/// never printed, and it is compared in constant time.
#[derive(Clone)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// Returns `bytes` as a secret, or `None` if `bytes` is empty or too long.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        (1..=SECRET_LEN_MAX).contains(&bytes.len()).then(|| Self(bytes.to_vec()))
    }

    /// Returns the secret's bytes, with which the ECS logs in to servers.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        let differences = self.0.iter().zip(&other.0).fold(0, |found, (a, b)| found | (a ^ b));
        self.0.len() == other.0.len() && std::hint::black_box(differences) == 0
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// Appends a handshake as a line, including the LF.
pub fn write_opening(out: &mut Vec<u8>, opening: &PeerHandshake) {
    let (verb, from, to, secret): (&[u8], _, _, _) = match opening {
        PeerHandshake::Peer { from, to, secret } => (b"peer", from, to, secret),
        PeerHandshake::Gossip { from, to, secret } => (b"gossip", from, to, secret),
        PeerHandshake::Heartbeats { from, to, secret } => (b"heartbeats", from, to, secret),
        PeerHandshake::Redis { from, to, secret } => (b"redis", from, to, secret),
        PeerHandshake::Steps { from, to, secret } => (b"steps", from, to, secret),
    };
    write_words(out, verb, [*from, *to], secret.as_ref());
}

fn write_words(
    out: &mut Vec<u8>,
    verb: &[u8],
    servers: impl IntoIterator<Item = ServerId>,
    secret: Option<&Secret>,
) {
    out.extend_from_slice(verb);
    text::number(out, PROTOCOL_VERSION);
    servers.into_iter().for_each(|server| text::server(out, server));
    if let Some(secret) = secret {
        text::token(out, &secret.0);
    }
    out.push(b'\n');
}

/// Parses the first line of a connection, without its LF. Returns `None` if the line is a client's
/// request.
///
/// # Errors
/// [`LineError`] if the handshake is invalid, or has another version of the protocol.
#[must_use]
pub fn read_opening(line: &[u8]) -> Option<Result<PeerHandshake, LineError>> {
    let mut words = Words::new(line);
    let verb = words.word("opening").ok()?;
    matches!(verb, b"peer" | b"gossip" | b"heartbeats" | b"redis" | b"steps")
        .then(|| read_rest(verb, words))
}

fn read_rest(verb: &[u8], mut words: Words<'_>) -> Result<PeerHandshake, LineError> {
    check_version(&mut words)?;
    let from = words.server("server")?;
    let to = words.server("server to reach")?;
    let secret = read_secret(words)?;
    match verb {
        b"peer" => Ok(PeerHandshake::Peer { from, to, secret }),
        b"heartbeats" => Ok(PeerHandshake::Heartbeats { from, to, secret }),
        b"redis" => Ok(PeerHandshake::Redis { from, to, secret }),
        b"steps" => Ok(PeerHandshake::Steps { from, to, secret }),
        _ => Ok(PeerHandshake::Gossip { from, to, secret }),
    }
}

fn check_version(words: &mut Words<'_>) -> Result<(), LineError> {
    const PART: &str = "version of the protocol";
    let before = *words;
    match words.number(PART)? {
        PROTOCOL_VERSION => Ok(()),
        found => Err(before.error(Fault::Version { found }, PART)),
    }
}

fn read_secret(mut words: Words<'_>) -> Result<Option<Secret>, LineError> {
    const PART: &str = "secret";
    if words.end(PART).is_ok() {
        return Ok(None);
    }
    let secret = words.token(PART, SECRET_LEN_MAX)?.into_owned();
    words.end(PART)?;
    Ok(Some(Secret(secret)))
}

/// Appends `error <why>` and an LF, to refuse a handshake or a line. Line breaks in `why` become
/// spaces.
pub fn write_refusal(out: &mut Vec<u8>, why: &str) {
    out.extend_from_slice(b"error ");
    out.extend(why.bytes().map(|byte| if matches!(byte, b'\n' | b'\r' | 0) { b' ' } else { byte }));
    out.push(b'\n');
}
