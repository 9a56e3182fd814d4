//! The errors of starting a listener. An error on a connection ends that connection and is not reported here.

use std::io;

/// Result of this crate's functions.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a listener could not be started.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another process listens on the address. Choose another port or stop that process.
    #[error("address {address} is in use by another process")]
    InUse {
        /// The requested address.
        address: String,
    },
    /// The address is not available: the name is unknown, it is not an address of this machine, or the port needs privileges.
    #[error("cannot listen on {address}: {cause}")]
    Unavailable {
        /// The requested address.
        address: String,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// A thread could not be started.
    #[error("cannot start a thread: {cause}")]
    Thread {
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
}

impl Error {
    /// Returns advice on how to fix the error, for a program with the flags `--address` and
    /// `--port`.
    #[must_use]
    pub fn advice(&self) -> &'static str {
        match self {
            Self::InUse { .. } => "stop it, or choose another port with --port",
            Self::Unavailable { .. } => {
                "choose another address with --address, or another port with --port"
            }
            Self::Thread { .. } => "raise the limit of threads or memory",
        }
    }
}
