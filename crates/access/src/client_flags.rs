//! The TLS and login flags of `kvclient` and `kvbench`.
//!
//! No flag takes a password, because other users of the machine can read command lines.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use clap::Args;
use protocol::Credentials;
use tls::Connector;

use crate::client_files::ClientFiles;
use crate::error::Error;
use crate::password_input::{PASSWORD_VARIABLE, read_application_password, read_password};
use crate::server_flags::{HEADING, TlsFiles};

/// How a client encrypts, and who it is.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = HEADING)]
pub struct ClientFlags {
    /// Use TLS, and trust the certificate authorities in this PEM file
    #[arg(long, value_name = "FILE", env = "RINGCASK_TLS_CA")]
    tls_ca: Option<PathBuf>,

    /// PEM file with a certificate, for servers that ask for one
    #[arg(long, value_name = "FILE", env = "RINGCASK_TLS_CERT", requires = "tls_key")]
    tls_cert: Option<PathBuf>,

    /// PEM file with the private key of --tls-cert
    #[arg(long, value_name = "FILE", env = "RINGCASK_TLS_KEY", requires = "tls_cert")]
    tls_key: Option<PathBuf>,

    /// Name that the certificates of servers must have [default: the address of each]
    #[arg(long, value_name = "NAME", env = "RINGCASK_TLS_NAME", requires = "tls_ca")]
    tls_name: Option<String>,

    /// Log in as this user. The password comes from --password-file, from RINGCASK_PASSWORD, or from the terminal
    #[arg(long, value_name = "NAME", env = "RINGCASK_USER")]
    user: Option<String>,

    /// File whose first line is the password
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
}

/// A client's TLS settings and credentials.
#[derive(Clone, Debug, Default)]
pub struct ClientAccess {
    /// The TLS connector, if connections are encrypted.
    pub tls: Option<Connector>,
    /// The client's user name and password.
    pub credentials: Option<Credentials>,
}

impl ClientFlags {
    /// Reads the files, and asks for the password if necessary.
    ///
    /// # Errors
    /// If a file cannot be used, or a password is missing or cannot be used.
    pub fn load(&self) -> Result<ClientAccess, Error> {
        let Self { tls_ca, tls_cert, tls_key, tls_name, user, .. } = self.clone();
        let tls = TlsFiles { tls_cert, tls_key, tls_ca, tls_name }.connector()?;
        let credentials = match user {
            Some(user) => Some(Credentials {
                password: read_password(&user, self.password_file.as_deref())?,
                user,
            }),
            None => read_application_password()?
                .map(|password| Credentials { user: String::new(), password }),
        };
        Ok(ClientAccess { tls, credentials })
    }

    /// Records the state of the files. Call this method before [`load`](Self::load), so that no
    /// change is missed.
    #[must_use]
    pub fn files(&self) -> ClientFiles {
        let Self { tls_ca, tls_cert, tls_key, password_file, .. } = self.clone();
        ClientFiles::new([tls_ca, tls_cert, tls_key].into_iter().flatten().collect(), password_file)
    }

    /// Returns the environment variables that pass these flags, and the password in `credentials`,
    /// to another program.
    #[must_use]
    pub fn environment(&self, credentials: Option<&Credentials>) -> Vec<(&'static str, OsString)> {
        let Self { tls_ca, tls_cert, tls_key, tls_name, user, .. } = self.clone();
        let all = [
            ("RINGCASK_TLS_CA", tls_ca.map(Into::into)),
            ("RINGCASK_TLS_CERT", tls_cert.map(Into::into)),
            ("RINGCASK_TLS_KEY", tls_key.map(Into::into)),
            ("RINGCASK_TLS_NAME", tls_name.map(Into::into)),
            ("RINGCASK_USER", user.map(Into::into)),
            (PASSWORD_VARIABLE, credentials.map(|own| OsString::from_vec(own.password.clone()))),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}
