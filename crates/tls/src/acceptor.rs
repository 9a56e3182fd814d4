//! The server's side of TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ServerConfig, ServerConnection};

use crate::error::Error;
use crate::files::{Identity, authorities, provider};
use crate::handshake::{self, HANDSHAKE_BYTE};
use crate::reloadable::{Loaded, Reloadable};
use crate::socket::Socket;
use crate::terms::Terms;

/// If TLS is optional, a client that sends nothing for this long is treated as a client without
/// TLS. Such a client may be waiting for the server's greeting.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Encrypts accepted connections. Clones share their certificates.
#[derive(Clone, Debug)]
pub struct Acceptor {
    identity: Identity,
    client_authority: Option<PathBuf>,
    is_optional: bool,
    config: Reloadable<ServerConfig>,
}

/// How a client began its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// The connection can be used: the handshake is done, or the client uses no TLS and TLS is
    /// optional.
    Ready,
    /// The client sent nothing, as health checks do.
    Silent,
    /// The client does not use TLS, which is required.
    NeedsTls {
        /// The first byte that the client sent. It indicates the protocol in which to refuse it.
        first_byte: u8,
    },
}

impl Acceptor {
    /// Reads the certificate files. With `client_authority`, clients need a certificate from a
    /// certificate authority (CA) in that file.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn new(identity: Identity, client_authority: Option<PathBuf>) -> Result<Self, Error> {
        let config = Reloadable::new(load(&identity, client_authority.as_deref())?);
        Ok(Self { identity, client_authority, is_optional: false, config })
    }

    /// Also accepts clients without TLS.
    #[must_use]
    pub fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }

    /// Returns whether only clients with a certificate are accepted.
    #[must_use]
    pub fn checks_clients(&self) -> bool {
        self.client_authority.is_some() && !self.is_optional
    }

    /// Reads the files again, for new connections.
    ///
    /// # Errors
    /// If a file cannot be used, or the certificate is not valid now. The old certificates stay in use.
    pub fn reload(&self) -> Result<(), Error> {
        let config = load(&self.identity, self.client_authority.as_deref())?;
        self.config.replace(config, Some(&self.identity))
    }

    /// Returns the validity period and the CA flag of the certificate in use.
    #[must_use]
    pub fn terms(&self) -> Option<Terms> {
        self.config.get().1
    }

    /// Does the handshake within `timeout`, if the client begins one. Leaves the socket without a read time-out.
    ///
    /// # Errors
    /// If the handshake fails. The reason has then been sent to the client.
    pub fn accept(&self, socket: &Socket, timeout: Duration) -> io::Result<Accepted> {
        let now = Instant::now();
        let wait = if self.is_optional { timeout.min(SILENCE_MAX) } else { timeout };
        let accepted = match handshake::peek(socket.tcp(), now + wait).as_deref() {
            Ok([HANDSHAKE_BYTE, ..]) => {
                let (config, _) = self.config.get();
                let connection = ServerConnection::new(config).map_err(io::Error::other)?;
                handshake::complete(socket, connection.into(), now + timeout)?;
                Accepted::Ready
            }
            _ if self.is_optional => Accepted::Ready,
            Ok(&[first_byte, ..]) => Accepted::NeedsTls { first_byte },
            Ok([]) | Err(_) => Accepted::Silent,
        };
        socket.tcp().set_read_timeout(None)?;
        Ok(accepted)
    }
}

fn load(
    identity: &Identity,
    client_authority: Option<&Path>,
) -> Result<Loaded<ServerConfig>, Error> {
    let (own, terms) = identity.load()?;
    let verifier = match client_authority {
        None => WebPkiClientVerifier::no_client_auth(),
        Some(path) => {
            WebPkiClientVerifier::builder_with_provider(authorities(path)?.into(), provider())
                .build()
                .map_err(|why| Error::file(path, why))?
        }
    };
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|why| Error::file(&identity.certificate, why))?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok((Arc::new(config), Some(terms)))
}
