//! The reasons why the ECS does not start, or ends, each with advice.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why the ECS failed.
#[derive(Debug)]
pub enum Error {
    /// Certificates or users cannot be used.
    Access(access::Error),
    /// Another process uses the folder.
    Busy {
        /// The folder of `--dir`.
        dir: PathBuf,
    },
    /// A file or folder cannot be read or written.
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The failed operation.
        what: &'static str,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A file in the folder was changed or damaged.
    Damaged {
        /// The file.
        path: PathBuf,
        /// Its line, from 1.
        line: usize,
        /// What is wrong with it.
        what: String,
    },
    /// A flag contradicts a setting that was fixed when the folder was made.
    Fixed {
        /// The folder.
        dir: PathBuf,
        /// The flag.
        flag: &'static str,
        /// The folder's value.
        kept: usize,
        /// The requested value.
        asked: usize,
    },
    /// `--min-copies` is greater than the number of copies.
    MinCopies {
        /// The requested number.
        asked: usize,
        /// The number of copies of each slot.
        replica_count: usize,
    },
    /// The new folder holds a cluster's decisions already.
    Exists {
        /// The folder.
        dir: PathBuf,
    },
    /// It cannot listen on the address, or the accept loop cannot be started.
    Net(net::Error),
    /// It cannot listen on the address for monitors or browsers.
    Http {
        /// The beginning of the flags' names: `metrics` or `page`.
        flag: &'static str,
        /// Why not.
        cause: net::Error,
    },
    /// Other machines could reach the port, and there is no secret.
    Open {
        /// The address.
        address: SocketAddr,
    },
    /// The file holds no valid secret.
    Secret {
        /// The file of `--secret-file`.
        path: PathBuf,
    },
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
    /// The servers' answers do not suffice to rebuild the folder.
    Rebuild {
        /// Why, and what to do.
        why: String,
    },
}

impl fmt::Display for Error {
    /// Writes the reason and the advice in one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy { dir } => {
                write!(
                    f,
                    "folder {} is in use by another ecs; stop it, or choose another folder with --dir",
                    dir.display()
                )
            }
            Self::Io { path, what, cause } => {
                write!(
                    f,
                    "cannot {what} {}: {cause}; check the folder and its disk, and start again",
                    path.display()
                )
            }
            Self::Damaged { path, line, what } => {
                write!(
                    f,
                    "{} is damaged in line {line}: {what}; restore the folder from a backup, or make a new one from the servers with `ecs rebuild`",
                    path.display()
                )
            }
            Self::Fixed { dir, flag, kept, asked } => {
                write!(
                    f,
                    "the cluster in folder {} has {flag} {kept}, which stays so, but {asked} was requested; omit the flag, or choose another folder",
                    dir.display()
                )
            }
            Self::MinCopies { asked, replica_count } => {
                write!(
                    f,
                    "--min-copies {asked} is more than the cluster's --replicas {replica_count}, so every write would be refused"
                )
            }
            Self::Exists { dir } => {
                write!(
                    f,
                    "folder {} has a cluster in it already; choose a new folder",
                    dir.display()
                )
            }
            Self::Access(cause) => cause.fmt(f),
            Self::Net(cause) => write!(f, "{cause}; {}", net_advice(cause)),
            Self::Http { flag, cause } => write!(f, "{cause}; {}", http_advice(flag)),
            Self::Open { address } => {
                write!(
                    f,
                    "anyone who can reach {address} could control the cluster; set a --secret-file, listen on a loopback address, or allow it with --insecure"
                )
            }
            Self::Secret { path } => {
                write!(
                    f,
                    "{} holds no secret: its first line must have 1 to 256 bytes",
                    path.display()
                )
            }
            Self::LogFile { path, cause } => {
                write!(
                    f,
                    "cannot write the log file {}: {cause}; choose another with --log-file",
                    path.display()
                )
            }
            Self::System { what, cause } => write!(f, "cannot {what}: {cause}"),
            Self::Rebuild { why } => f.write_str(why),
        }
    }
}

fn http_advice(flag: &str) -> String {
    format!("change --{flag}-port or --{flag}-address")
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
            Self::Io { cause, .. } | Self::LogFile { cause, .. } | Self::System { cause, .. } => {
                Some(cause)
            }
            Self::Access(cause) => Some(cause),
            Self::Net(cause) | Self::Http { cause, .. } => Some(cause),
            Self::Busy { .. }
            | Self::Damaged { .. }
            | Self::Fixed { .. }
            | Self::MinCopies { .. }
            | Self::Exists { .. }
            | Self::Open { .. }
            | Self::Secret { .. }
            | Self::Rebuild { .. } => None,
        }
    }
}
