//! The client's side of TLS.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

use crate::error::Error;
use crate::files::{Identity, authorities, provider};
use crate::handshake::{self, ALERT_BYTE, HANDSHAKE_BYTE};
use crate::hosts::Hosts;
use crate::reloadable::{Loaded, Reloadable};
use crate::socket::Socket;

/// Encrypts connections to servers, and checks their certificates. Clones share their certificates.
#[derive(Clone, Debug)]
pub struct Connector {
    authority: PathBuf,
    identity: Option<Identity>,
    name: Option<ServerName<'static>>,
    config: Reloadable<ClientConfig>,
    hosts: Hosts,
}

impl Connector {
    /// Returns a connector that trusts the certificate authorities (CAs) in the PEM file
    /// `authority`. It presents `identity` to servers that ask for a certificate.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn new(authority: impl Into<PathBuf>, identity: Option<Identity>) -> Result<Self, Error> {
        let authority = authority.into();
        let config = Reloadable::new(load(&authority, identity.as_ref())?);
        Ok(Self { authority, identity, name: None, config, hosts: Hosts::default() })
    }

    /// Expects `name` in the certificate of every server, instead of the server's address.
    ///
    /// # Errors
    /// If `name` is neither a host name nor an IP address.
    pub fn with_name(self, name: &str) -> Result<Self, Error> {
        Ok(Self { name: Some(server_name(name)?), ..self })
    }

    /// Returns a connector that expects `host` in certificates, unless a name was already set for
    /// all hosts.
    #[must_use]
    pub fn for_host(&self, host: &str) -> Self {
        Self { name: self.name.clone().or_else(|| server_name(host).ok()), ..self.clone() }
    }

    /// Returns the name that is expected of every server, if one was set.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        self.name.as_ref().map(|name| name.to_str().into_owned())
    }

    /// Returns the host names to expect in the certificates of servers that are addressed by IP.
    #[must_use]
    pub fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// Reads the files again, for new connections.
    ///
    /// # Errors
    /// If a file cannot be used, or the client's own certificate is not valid now. The old
    /// certificates stay in use.
    pub fn reload(&self) -> Result<(), Error> {
        let config = load(&self.authority, self.identity.as_ref())?;
        self.config.replace(config, self.identity.as_ref())
    }

    /// Does the handshake with the server at `address` (`host:port`) within `timeout`. Leaves the socket without a read time-out.
    ///
    /// # Errors
    /// If the handshake fails. A server's refusal of *our* certificate may only show at the first
    /// read.
    pub fn connect(&self, socket: &Socket, address: &str, timeout: Duration) -> io::Result<()> {
        let until = Instant::now() + timeout;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let learnt = self.hosts.name_of(address);
        let name = match (&self.name, &learnt) {
            (Some(name), _) => Ok(name.clone()),
            (None, Some(name)) => server_name(name),
            (None, None) => server_name(host.trim_matches(['[', ']'])),
        };
        let name = name.map_err(io::Error::other)?;
        let proves_address = self.name.is_none() && learnt.is_none();
        let (config, _) = self.config.get();
        let mut connection = ClientConnection::new(config, name).map_err(io::Error::other)?.into();
        handshake::flush(socket.tcp(), &mut connection)?;
        let answer = handshake::peek(socket.tcp(), until)?;
        if !matches!(answer.first(), Some(&(HANDSHAKE_BYTE | ALERT_BYTE)) | None) {
            let text = answer.iter().take_while(|byte| matches!(byte, b' '..=b'~'));
            let text: String = text.copied().map(char::from).collect();
            let why = format!("it answered without TLS: {text}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        handshake::complete(socket, connection, until)?;
        if proves_address {
            self.hosts.add_proven(address);
        }
        socket.tcp().set_read_timeout(None)
    }
}

fn server_name(name: &str) -> Result<ServerName<'static>, Error> {
    ServerName::try_from(name.to_owned()).or(Err(Error::Name(name.to_owned())))
}

fn load(authority: &Path, identity: Option<&Identity>) -> Result<Loaded<ClientConfig>, Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|why| Error::file(authority, why))?
        .with_root_certificates(authorities(authority)?);
    let (own, terms) = identity.map(Identity::load).transpose()?.unzip();
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(own),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok((Arc::new(config), terms))
}
