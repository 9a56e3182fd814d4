//! Why users, passwords or certificates cannot be used.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why the settings for access cannot be used.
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
        /// What is wrong with it.
        #[source]
        cause: io::Error,
    },
    /// A line in the file of users is wrong.
    #[error("{path}, line {number}: {why}")]
    Line {
        /// The file.
        path: PathBuf,
        /// The line's number, from 1.
        number: usize,
        /// What is wrong with it.
        why: String,
    },
    /// A name, a right or a password is missing or invalid.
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
    /// Other machines could reach a port that asks nobody to log in.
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
