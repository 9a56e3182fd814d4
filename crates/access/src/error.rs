//! Errors in the configuration of users, passwords and certificates.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why the access settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A certificate or a key is unusable.
    #[error(transparent)]
    Tls(#[from] tls::Error),
    /// A file cannot be read as text.
    #[error("cannot use {path}: {cause}")]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with the file.
        #[source]
        cause: io::Error,
    },
    /// A line in the users file is invalid.
    #[error("{path}, line {number}: {why}")]
    Line {
        /// The file.
        path: PathBuf,
        /// The line's number, counted from 1.
        number: usize,
        /// What is wrong with the line.
        why: String,
    },
    /// A name, a permission or a password is missing or invalid.
    #[error("{0}")]
    Invalid(String),
    /// Other machines could reach a port of a cluster that has no secret.
    #[error(
        "everyone who can reach {address} could join or control the cluster; set --secret-file and --users, listen on a loopback address, or allow it with --insecure"
    )]
    NoSecret {
        /// The port's address.
        address: SocketAddr,
    },
    /// Other machines could reach a port that requires no login.
    #[error(
        "everyone who can reach {address} could read, change and delete all data; set --users (`kvclient passwd` writes the file) or require --tls-client-certs, listen on a loopback address, or allow it with --insecure"
    )]
    NoLogin {
        /// The port's address.
        address: SocketAddr,
    },
    /// The thread that reloads the files cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
}
