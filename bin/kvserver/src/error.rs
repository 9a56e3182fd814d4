//! Errors that keep a server from starting, or that stop it. Their messages tell the operator what
//! to do.

use std::io;
use std::path::{Path, PathBuf};

use node::MetadataError;

/// Advice on how to get data into a cluster when its folder cannot found one.
const MOVE_BY_EXPORT: &str = "start a server on it without -b, move its data with `kvclient export` and `kvclient import`, and choose another folder with --dir";

/// Why a server failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The store cannot be opened or prepared.
    #[error("{cause}; {}{}", store_advice(cause), folder_unless_named(dir, cause))]
    Store {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// The storage engine's error.
        #[source]
        cause: bitcask::Error,
    },
    /// The store has lost records, and no other server has them (R99).
    #[error(
        "records are lost in the folder {dir}, so keys may have older values or none, and deleted keys may be back; keep this folder, and restore a backup to a new one. To serve what is left instead, start once with --accept-loss {id}"
    )]
    Loss {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// The id that `--accept-loss` must name to accept this loss.
        id: String,
    },
    /// The server cannot listen on its address, or cannot start the accept loop.
    #[error("{0}; {advice}", advice = .0.advice())]
    Net(#[source] net::Error),
    /// The server cannot listen on the address for monitors.
    #[error("{0}; choose another with --metrics-port or --metrics-address")]
    Metrics(#[source] net::Error),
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
    /// The store has been started so often that its epochs are exhausted.
    #[error(
        "this store has been started 16,777,215 times, which is all it can count; copy its entries to a new one"
    )]
    NoEpoch,
    /// The stored metadata of the cluster cannot be used.
    #[error(
        "{0}; check the folder and its disk, and keep the folder. On a new one the other servers bring this one up to date, unless `kvclient cluster status` shows slots that wait for it"
    )]
    Metadata(#[source] MetadataError),
    /// The folder belongs to a server of a cluster.
    #[error(
        "the folder {dir} belongs to a server of a cluster; start it with -b and the address of its ECS, or choose another with --dir"
    )]
    OfCluster {
        /// The folder of `--dir`.
        dir: PathBuf,
    },
    /// The folder would bring data to a new cluster, but lacks some slots.
    #[error(
        "the folder {dir} lacks {missing} of {slot_count} slots, so a new cluster cannot begin with it; {MOVE_BY_EXPORT}"
    )]
    Partial {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// Number of missing slots.
        missing: usize,
        /// Number of slots of the folder's ring.
        slot_count: u16,
    },
    /// The folder would bring data to a new cluster, but the two have different numbers of slots.
    #[error(
        "the folder {dir} has data in {slot_count} slots, and the cluster has {cluster_slot_count}; start a new ECS with --slots {slot_count}, or else {MOVE_BY_EXPORT}"
    )]
    OtherSlotCount {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// Number of slots of the folder's ring.
        slot_count: u16,
        /// Number of slots of the cluster.
        cluster_slot_count: u16,
    },
    /// The folder would bring data to a new cluster, but one database has both pinned and spread
    /// keys.
    #[error(
        "database {database} has both pinned and spread keys in the folder {dir}, so a new cluster cannot begin with it; start a server on it without -b, move its data with `kvclient backup --to` and `kvclient restore`, and choose another folder with --dir"
    )]
    Mixed {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// The first such database.
        database: u8,
    },
    /// The folder belongs to a standby site. It still follows a history (a continuous backup), and
    /// has not been promoted (R209).
    #[error(
        "the folder {dir} follows a history, and is not promoted; run `kvclient restore HISTORY {dir} --finish` first, or choose another folder with --dir"
    )]
    Standby {
        /// The folder of `--dir`.
        dir: PathBuf,
    },
    /// The file that records the folder's promotion cannot be read.
    #[error(
        "cannot read the file `promoted` in {dir}: {cause}; without that file, empty databases are not pinned"
    )]
    Promotion {
        /// The folder of `--dir`.
        dir: PathBuf,
        /// What is wrong.
        #[source]
        cause: io::Error,
    },
    /// Certificates or users cannot be used.
    #[error(transparent)]
    Access(access::Error),
    /// The server listens on all addresses, and no address is given to advertise to other servers.
    #[error("other servers cannot connect to 0.0.0.0; give this server's address with --advertise")]
    NoAddress,
    /// Another process of the same server is running.
    #[error(
        "the ECS turned this server away: another process of it has registered, or it was given up with `cluster recover`; the ECS's log says which"
    )]
    Superseded,
    /// The cluster is run by older programs, at a format level that this program cannot serve.
    #[error("the ECS at {ecs} runs an older program, and the cluster is below {oldest}: {steps}", oldest = cluster::Level::OLDEST, steps = cluster::Level::UPGRADE_STEPS)]
    OldCluster {
        /// The address of the ECS node with the older program, or the addresses of all nodes.
        ecs: String,
    },
    /// The disk failed.
    #[error(
        "the disk failed (see the log); start the server again on its folder, so that it reads back its data"
    )]
    Failed,
    /// The ECS belongs to another cluster.
    #[error(
        "the ECS at {ecs} is that of another cluster; give the address of this server's own with -b, or choose another folder with --dir"
    )]
    OtherCluster {
        /// The ECS's address.
        ecs: String,
    },
    /// The ECS is a single node, and most addresses of `--bootstrap` belong to another cluster
    /// (R84).
    #[error(
        "this server's ECS is a single node, but most addresses of --bootstrap belong to another cluster ({others}), so two clusters would serve. The folder {dir} is kept. To join the other cluster, start this server and its node of the ECS on empty folders, the node with --join. To save this folder's data first, start the server with only its own node in --bootstrap, and run `kvclient backup --to FILE`"
    )]
    Contradicted {
        /// The addresses of the other cluster's nodes.
        others: String,
        /// The folder of `--dir`.
        dir: PathBuf,
    },
    /// A signal ended the server before its start was complete.
    #[error("stopped by a signal while it waited for the ECS")]
    Interrupted,
}

fn folder_unless_named(dir: &Path, cause: &bitcask::Error) -> String {
    let is_named = cause.to_string().contains(&*dir.to_string_lossy());
    if is_named { String::new() } else { format!(" (folder {})", dir.display()) }
}

fn store_advice(cause: &bitcask::Error) -> &'static str {
    use bitcask::Error as E;
    match cause {
        E::Busy { .. } => "stop that process, or choose another folder with --dir",
        E::Full { .. } => "free some space on its disk, or lower --reserve-bytes",
        E::Exhausted { .. } => {
            "raise the limit of open files (`ulimit -n`) or memory, and start again"
        }
        E::Corrupt { .. } if cause.is_too_new() => {
            "start the newer program on this folder, or restore a backup from before the upgrade to a new one"
        }
        E::Corrupt { .. } | E::Missing { .. } => {
            "keep this folder, and choose a new one with --dir. A cluster fills it from its other copies; for a standalone server, make it with `kvclient restore`"
        }
        E::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            "give this user the right to write there, or choose another folder with --dir"
        }
        E::Io { .. } => "check the folder and its disk, or choose another folder with --dir",
        E::Poisoned { .. } | E::Closed | E::Limit { .. } | E::NoSlot { .. } => {
            "check the settings and start again"
        }
    }
}
