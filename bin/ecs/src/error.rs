//! Errors that keep the ECS from starting, or that stop it. Their messages tell the operator what
//! to do.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why the ECS failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Certificates or users cannot be used.
    #[error(transparent)]
    Access(access::Error),
    /// Another process uses the folder.
    #[error("folder {dir} is in use by another ecs; stop it, or choose another folder with --dir")]
    Busy {
        /// The folder of `--dir`.
        dir: PathBuf,
    },
    /// A file or folder cannot be read or written.
    #[error("cannot {what} {path}: {cause}; check the folder and its disk, and start again")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The failed operation.
        what: &'static str,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// A file in the folder was changed or damaged.
    #[error(
        "{path} is damaged in line {line}: {what}; keep the folder. If most nodes of the ECS still have theirs, start this one on an empty folder with --join; otherwise make a new one from what the servers know with `ecs rebuild`"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The number of the damaged line, counted from 1.
        line: usize,
        /// What is wrong with the line.
        what: String,
    },
    /// The folder is a copy, and belongs to a node that other nodes rely on.
    #[error(
        "folder {dir} was copied or moved, and an old copy of a node must not vote; empty it and start with --join, or add --moved if it is the newest and only copy"
    )]
    Copied {
        /// The folder.
        dir: PathBuf,
    },
    /// The folder's node has not joined an ECS yet, and `--join` was not given.
    #[error(
        "the node in folder {dir} has not joined an ECS yet; start it with --join, or empty the folder to found a cluster"
    )]
    NotJoined {
        /// The folder.
        dir: PathBuf,
    },
    /// Other nodes would not know where to reach this one.
    #[error(
        "--join needs --advertise, because {address} is no address at which others reach this node"
    )]
    Unreachable {
        /// The listening address.
        address: SocketAddr,
    },
    /// The node cannot continue as a member of its Raft group.
    #[error(transparent)]
    Node(consensus::Stop),
    /// A flag contradicts a setting that was fixed when the folder was created.
    #[error(
        "the cluster in folder {dir} has {flag} {kept}, which stays so, but {asked} was requested; omit the flag, or choose another folder"
    )]
    Fixed {
        /// The folder.
        dir: PathBuf,
        /// The flag.
        flag: &'static str,
        /// The value stored in the folder.
        kept: usize,
        /// The requested value.
        asked: usize,
    },
    /// `--min-copies` is greater than the number of copies.
    #[error(
        "--min-copies {asked} is more than the cluster's --replicas {replica_count}, so every write would be refused"
    )]
    MinCopies {
        /// The requested number.
        asked: usize,
        /// The number of copies of each slot.
        replica_count: usize,
    },
    /// The folder for a rebuild already holds a node.
    #[error(
        "folder {dir} has a cluster in it already, or a node that waits for one; choose a new folder"
    )]
    Exists {
        /// The folder.
        dir: PathBuf,
    },
    /// The ECS cannot listen on its address, or cannot start the accept loop.
    #[error("{0}; {advice}", advice = .0.advice())]
    Net(#[source] net::Error),
    /// The ECS cannot listen on the address for monitors or browsers.
    #[error("{cause}; change --{flag}-port or --{flag}-address")]
    Http {
        /// The prefix of the flags' names: `metrics` or `page`.
        flag: &'static str,
        /// The listener's error.
        #[source]
        cause: net::Error,
    },
    /// The process cannot be set up.
    #[error(transparent)]
    Process(#[from] process::Error),
    /// A basic operation of the process failed.
    #[error("cannot {what}: {cause}")]
    System {
        /// The failed operation.
        what: &'static str,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// The servers' answers do not suffice to rebuild the folder.
    #[error("{why}")]
    Rebuild {
        /// The reason, and advice for the operator.
        why: String,
    },
}

impl Error {
    pub(crate) fn after_panic() -> Self {
        let what = "continue after a panic, which is in the log";
        Self::System { what, cause: io::Error::other("the coordinator's state machine stopped") }
    }
}

impl From<journal::Error> for Error {
    fn from(error: journal::Error) -> Self {
        match error {
            journal::Error::Io { path, what, cause } => Self::Io { path, what, cause },
            journal::Error::Damaged { path, line, what } => {
                Self::Damaged { path, line, what: what.to_owned() }
            }
        }
    }
}
