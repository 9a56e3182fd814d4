//! The errors of a measurement.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::target::{Protocol, Target};

/// A result with this crate's error.
pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a measurement failed, or why its result is unreliable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The arguments contradict each other or need a feature that the protocol lacks.
    #[error("{0}; see kvbench --help")]
    Usage(String),
    /// The server is not running there, or refuses connections.
    #[error("cannot connect to {address}: {source}; is the server running there?")]
    Connect { address: SocketAddr, source: io::Error },
    /// The server closed a connection while replies were outstanding. `said` is its last error message.
    #[error("{address} closed the connection while replies were outstanding{}", said.as_ref().map(|said| format!(", after {said}")).unwrap_or_default())]
    Closed { address: SocketAddr, said: Option<String> },
    /// No byte arrived for this long while replies were outstanding.
    #[error("{address} sent nothing for {} s while replies were outstanding", after.as_secs())]
    Silent { address: SocketAddr, after: Duration },
    /// Another read or write error.
    #[error("connection to {address} failed: {source}")]
    Io { address: SocketAddr, source: io::Error },
    /// The reply does not belong to this protocol. The server is probably of another kind.
    #[error(
        "{address} does not speak {protocol}: it answered \"{found}\"; check -s, --proto and the server's --dialect"
    )]
    Nonsense { address: SocketAddr, protocol: Protocol, found: String },
    /// No server of the cluster reported which server owns which keys.
    #[error("cannot find out which server of {} at {} has which keys: {what}", target.protocol, target.addresses())]
    Routes { target: Target, what: String },
    /// The client library failed.
    #[error("{source}")]
    Client { source: client::Error },
    /// The cluster lost writes, returned stale values or failed requests while it changed. The report has been written.
    #[error(
        "{lost} acknowledged writes lost, {stale} stale reads, {failed} requests refused, unknown or failed"
    )]
    Outage { lost: u64, stale: u64, failed: u64 },
    /// `kvbench floor` cannot use its file, its port or a replica.
    #[error("the model with the file {} failed: {source}", path.display())]
    Floor { path: PathBuf, source: io::Error },
    /// A thread for a connection could not be started.
    #[error("cannot start a thread: {source}")]
    Thread { source: io::Error },
    /// The report could not be written.
    #[error("cannot write the report: {source}")]
    Report { source: io::Error },
    /// Some replies were wrong, refused or of unknown outcome. The report has been written.
    #[error("{wrong} wrong, {refused} refused and {unknown} unknown replies; the first: {first}")]
    Replies { wrong: u64, refused: u64, unknown: u64, first: String },
}
