//! The flags for TLS and users that `kvserver` and `ecs` share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use tls::{Connector, Identity};

use crate::error::Error;

/// The heading of these flags in `--help`.
pub(crate) const HEADING: &str = "Encryption and users";

/// Who may connect to a server or the ECS, and how.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = HEADING)]
pub struct ServerFlags {
    /// The certificates.
    #[command(flatten)]
    pub files: TlsFiles,

    /// Let in only clients and servers that show a certificate from a CA of --tls-ca
    #[arg(long, requires_all = ["tls_cert", "tls_ca"])]
    pub tls_client_certs: bool,

    /// To encrypt a running cluster, restart it once with each of these, in order
    #[arg(long, value_name = "MODE", default_value = "require", requires = "tls_cert")]
    pub tls_mode: TlsMode,

    /// File of users, which `kvclient passwd` writes; clients must then log in. Changes hold without a restart
    #[arg(long, value_name = "FILE")]
    pub users: Option<PathBuf>,

    /// Listen on another address than the loopback although --users, client certificates or a cluster's secret are missing. Those that are given still hold
    #[arg(long)]
    pub insecure: bool,
}

/// The certificates of a process.
#[derive(Args, Clone, Debug, Default)]
pub struct TlsFiles {
    /// PEM file with the certificate of this process, which then speaks TLS on all ports. Changes hold without a restart
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,

    /// PEM file with the private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,

    /// PEM file with the certificate authorities whose certificates it trusts; needed in a cluster
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_ca: Option<PathBuf>,

    /// Name that the certificates of servers and the ECS must have [default: the address of each]
    #[arg(long, value_name = "NAME", requires = "tls_ca")]
    pub tls_name: Option<String>,
}

/// Which connections are encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum TlsMode {
    /// Accept connections with and without TLS, and connect without
    Allow,
    /// Accept both, and connect with TLS
    Prefer,
    /// TLS only
    #[default]
    Require,
}

impl TlsFiles {
    pub(crate) fn identity(&self) -> Option<Identity> {
        Some(Identity { certificate: self.tls_cert.clone()?, key: self.tls_key.clone()? })
    }

    /// Returns the TLS connector for connections to servers, if certificates are configured.
    ///
    /// # Errors
    /// If a file is missing or cannot be used.
    pub fn connector(&self) -> Result<Option<Connector>, Error> {
        let Some(authority) = &self.tls_ca else {
            let why = "--tls-cert needs --tls-ca here, to check the certificates of servers";
            return self.identity().map_or(Ok(None), |_| Err(Error::Invalid(why.to_owned())));
        };
        let connector = Connector::new(authority, self.identity())?;
        Ok(Some(match &self.tls_name {
            Some(name) => connector.with_name(name)?,
            None => connector,
        }))
    }
}
