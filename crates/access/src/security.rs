//! The TLS certificates and the users of a running server or ECS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tls::{Acceptor, Connector, Terms};

use crate::application_password;
use crate::error::Error;
use crate::login::Login;
use crate::reload::Watch;
use crate::server_flags::{ServerFlags, TlsFiles, TlsMode};
use crate::users::Users;

/// How often the warning about a certificate is repeated.
const WARNING_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

/// A process's certificates and users, which are reloaded when their files change. The default
/// value has neither, and admits everyone.
#[derive(Debug, Default)]
pub struct Security {
    acceptor: Option<Acceptor>,
    connector: Option<Connector>,
    mode: TlsMode,
    users: Option<Arc<Users>>,
    /// Whether the process is in a cluster that has no secret.
    lacks_secret: bool,
    /// Whether `--insecure` is given.
    is_insecure: bool,
}

impl Security {
    /// Reads the files, and keeps reloading them when they change. `secret` is the cluster's
    /// secret.
    ///
    /// # Errors
    /// If a file cannot be used, or a flag is missing that a cluster needs.
    pub fn start(
        flags: &ServerFlags,
        is_in_cluster: bool,
        secret: Option<&[u8]>,
    ) -> Result<Arc<Self>, Error> {
        let lacks_secret = is_in_cluster && secret.is_none();
        if lacks_secret && flags.users.is_some() {
            let why = "in a cluster --users needs --secret-file, or anybody could join as a server";
            return Err(Error::Invalid(why.to_owned()));
        }
        let (TlsFiles { tls_cert, tls_key, tls_ca, .. }, mode) = (&flags.files, flags.tls_mode);
        let certificates = Watch::new("certificates", tls_cert.iter().chain(tls_key).chain(tls_ca));
        let users_file = Watch::new("users", flags.users.iter());
        let client_authority = tls_ca.clone().filter(|_| flags.tls_client_certs);
        let acceptor = flags.files.identity().map(|own| Acceptor::new(own, client_authority));
        let connector = if is_in_cluster { flags.files.connector()? } else { None };
        let users = flags.users.as_deref().map(|path| Users::load(path, secret));
        let security = Arc::new(Self {
            acceptor: match mode {
                TlsMode::Require => acceptor.transpose()?,
                TlsMode::Allow | TlsMode::Prefer => acceptor.transpose()?.map(Acceptor::optional),
            },
            connector: connector.filter(|_| mode != TlsMode::Allow),
            mode,
            users: users.transpose()?.map(Arc::new),
            lacks_secret,
            is_insecure: flags.insecure,
        });
        let mut warned = None;
        let on_poll = move |security: &Self| security.warn_of_certificate(&mut warned);
        certificates.start(Arc::downgrade(&security), Self::reload_certificates, on_poll)?;
        if let Some(users) = &security.users {
            users_file.start(Arc::downgrade(users), Users::reload, |_| {})?;
        }
        Ok(security)
    }

    fn reload_certificates(&self) -> Result<(), Error> {
        // Reload the connector before the acceptor. The connector reads all the files, so an
        // invalid file changes neither of them.
        self.connector.iter().try_for_each(Connector::reload)?;
        Ok(self.acceptor.iter().try_for_each(Acceptor::reload)?)
    }

    /// Logs a warning about the certificate, at most once a day. `warned` holds the certificate and
    /// the time of the last warning.
    fn warn_of_certificate(&self, warned: &mut Option<(Terms, Instant)>) {
        let Some(terms) = self.certificate() else { return };
        let is_due = warned.is_none_or(|(old, at)| old != terms || at.elapsed() >= WARNING_EVERY);
        if let Some(warning) = terms.warning().filter(|_| is_due) {
            log::warn!("the certificate of --tls-cert {warning}");
            *warned = Some((terms, Instant::now()));
        }
    }

    /// Returns the validity period of the certificate in use, if there is one.
    #[must_use]
    pub fn certificate(&self) -> Option<Terms> {
        self.acceptor.as_ref()?.terms()
    }

    /// Returns how many logins were refused since the process started.
    #[must_use]
    pub fn refused_login_count(&self) -> u64 {
        self.users.as_deref().map_or(0, Users::refused_count)
            + application_password::refused_count()
    }

    /// Returns the TLS acceptor for incoming connections.
    #[must_use]
    pub fn acceptor(&self) -> Option<Acceptor> {
        self.acceptor.clone()
    }

    /// Returns the TLS connector for connections to servers and the ECS.
    #[must_use]
    pub fn connector(&self) -> Option<Connector> {
        self.connector.clone()
    }

    /// Sets how many connections a port allows. Logins that wait for their password check may then
    /// use only a small part of them.
    pub fn share_connections(&self, connection_count_max: usize) {
        if let Some(users) = &self.users {
            users.checker.share_connections(connection_count_max);
        }
    }

    /// Returns the login state of a new connection from `remote`.
    #[must_use]
    pub fn login(&self, remote: SocketAddr) -> Login {
        Login::new(self.users.clone(), remote)
    }

    /// Returns the TLS mode as `--tls-mode` spells it, or `off`.
    #[must_use]
    pub fn tls_mode(&self) -> &'static str {
        match self.mode {
            _ if self.acceptor.is_none() => "off",
            TlsMode::Allow => "allow",
            TlsMode::Prefer => "prefer",
            TlsMode::Require => "require",
        }
    }

    /// Returns whether every client needs a password or a certificate.
    #[must_use]
    pub fn authenticates(&self) -> bool {
        self.users.as_ref().is_some_and(|users| users.anonymous().is_none())
            || self.checks_certificates()
    }

    fn checks_certificates(&self) -> bool {
        self.acceptor.as_ref().is_some_and(Acceptor::checks_clients)
    }

    /// Checks that the process may listen on `address`: other machines may get access only in ways
    /// that the operator has chosen. Logs a warning about anything that this choice leaves
    /// unprotected.
    ///
    /// # Errors
    /// `NoSecret` or `NoLogin`, unless `--insecure` is given.
    pub fn check_exposure(&self, address: SocketAddr) -> Result<(), Error> {
        if address.ip().is_loopback() {
            return Ok(());
        }
        if !self.is_insecure {
            if self.lacks_secret {
                return Err(Error::NoSecret { address });
            }
            // Any users file passes, even with the line `default nopass`, because that line is the
            // operator's choice too.
            if self.users.is_none() && !self.checks_certificates() {
                return Err(Error::NoLogin { address });
            }
        }
        if !self.authenticates() {
            log::warn!(
                "NO AUTHENTICATION: everyone who can reach {address} is let in; set --users or --tls-client-certs"
            );
        } else if self.tls_mode() != "require" {
            log::warn!(
                "passwords and data can reach {address} unencrypted; require TLS with --tls-cert"
            );
        }
        Ok(())
    }
}
