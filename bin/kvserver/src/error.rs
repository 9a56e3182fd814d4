//! The reasons why a server does not start, or fails, each with advice.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::node::MetadataError;

/// Why a server failed.
#[derive(Debug)]
pub enum Error {
    /// The store cannot be opened or prepared.
    Store {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// The engine's error.
        cause: bitcask::Error,
    },
    /// It cannot listen on the address, or the accept loop cannot be started.
    Net(net::Error),
    /// It cannot listen on the address for monitors.
    Metrics(net::Error),
    /// The log file cannot be written.
    LogFile {
        /// The file of `--log-file`.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A basic operation of the process failed.
    System {
        /// The failed operation.
        what: &'static str,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The store was started so often that there is no further epoch.
    NoEpoch,
    /// The stored metadata of the cluster cannot be used.
    Metadata(MetadataError),
    /// The folder belongs to a server of a cluster.
    OfCluster {
        /// The folder of `--dir`.
        dir: PathBuf,
    },
    /// The folder has data for a new cluster, but not all slots.
    Partial {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// Number of missing slots.
        missing: usize,
        /// Number of slots of the cluster.
        slot_count: u16,
    },
    /// The secret cannot be read.
    Secret {
        /// The file of `--secret-file`.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// Certificates or users cannot be used.
    Access(access::Error),
    /// Other machines could connect, and there is no secret.
    Open,
    /// The server listens on all addresses, and none is given for other servers.
    NoAddress,
    /// Another process of the same server is running.
    Superseded,
    /// The disk failed.
    Failed,
    /// The ECS is that of another cluster.
    OtherCluster {
        /// Its address.
        ecs: String,
    },
    /// A signal ended the server before its start was complete.
    Interrupted,
}

impl fmt::Display for Error {
    /// Writes the reason and the advice in one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Store { cause, dir } => {
                write!(f, "{cause}; {}", store_advice(cause))?;
                let is_named = cause.to_string().contains(&*dir.to_string_lossy());
                if is_named { Ok(()) } else { write!(f, " (folder {})", dir.display()) }
            }
            Self::Net(cause) => write!(f, "{cause}; {}", net_advice(cause)),
            Self::Metrics(cause) => {
                write!(f, "{cause}; choose another with --metrics-port or --metrics-address")
            }
            Self::LogFile { path, cause } => {
                write!(f, "cannot write the log file {}: {cause}; choose another with --log-file", path.display())
            }
            Self::System { what, cause } => write!(f, "cannot {what}: {cause}"),
            Self::Metadata(cause) => write!(f, "{cause}; check the folder and its disk, or take another folder: the others then bring this server up to date"),
            Self::OfCluster { dir } => write!(f, "the folder {} belongs to a server of a cluster; start it with -b and the address of its ECS, or choose another with --dir", dir.display()),
            Self::Partial { dir, missing, slot_count } => {
                let (dir, all) = (dir.display(), bitcask::SLOT_COUNT);
                match missing {
                    0 => write!(f, "the folder {dir} has data in {all} slots, and the cluster has {slot_count}; ")?,
                    _ => write!(f, "the folder {dir} lacks {missing} of {all} slots, so a new cluster cannot begin with it; ")?,
                }
                f.write_str("start a server on it without -b, move its data with `kvclient export` and `kvclient import`, and choose another folder with --dir")
            }
            Self::Secret { path, what } => write!(f, "cannot use the secret in {}: {what}", path.display()),
            Self::Access(cause) => cause.fmt(f),
            Self::Open => f.write_str("servers on other machines could connect without a secret; set one with --secret-file, or allow it with --insecure"),
            Self::NoAddress => f.write_str("other servers cannot connect to 0.0.0.0; give this server's address with --advertise"),
            Self::Superseded => f.write_str("the ECS turned this server away: another process of it has registered, or it was given up with `cluster recover`; the ECS's log says which"),
            Self::Failed => f.write_str("the disk failed (see the log); start the server again on its folder, so that it reads back its data"),
            Self::OtherCluster { ecs } => write!(f, "the ECS at {ecs} is that of another cluster; give the address of this server's own with -b, or choose another folder with --dir"),
            Self::Interrupted => f.write_str("stopped by a signal while it waited for the ECS"),
            Self::NoEpoch => f.write_str("this store has been started 16,777,215 times, which is all it can count; copy its entries to a new one"),
        }
    }
}

fn store_advice(cause: &bitcask::Error) -> &'static str {
    use bitcask::Error as E;
    match cause {
        E::Busy { .. } => "stop that process, or choose another folder with --dir",
        E::Full { .. } => "free some space on its disk, or lower --reserve-bytes",
        E::Exhausted { .. } => {
            "raise the limit of open files (`ulimit -n`) or memory, and start again"
        }
        E::Corrupt { .. } | E::Missing { .. } => "restore the folder from a backup",
        E::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            "give this user the right to write there, or choose another folder with --dir"
        }
        E::Io { .. } => "check the folder and its disk, or choose another folder with --dir",
        E::Poisoned { .. } | E::Closed | E::Limit { .. } | E::NoSlot { .. } => {
            "check the settings and start again"
        }
    }
}

fn net_advice(cause: &net::Error) -> &'static str {
    match cause {
        net::Error::InUse { .. } => "stop it, or choose another port with --port",
        net::Error::Unavailable { .. } => {
            "choose another address with --address, or another port with --port"
        }
        net::Error::Thread { .. } => "raise the limit of threads or memory",
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Store { cause, .. } => Some(cause),
            Self::Net(cause) | Self::Metrics(cause) => Some(cause),
            Self::LogFile { cause, .. } | Self::System { cause, .. } => Some(cause),
            Self::Access(cause) => Some(cause),
            Self::Metadata(cause) => Some(cause),
            Self::NoEpoch
            | Self::OfCluster { .. }
            | Self::Partial { .. }
            | Self::Secret { .. }
            | Self::Open
            | Self::NoAddress
            | Self::Superseded
            | Self::Failed
            | Self::OtherCluster { .. }
            | Self::Interrupted => None,
        }
    }
}
