//! What a recorder and its host say to each other.

use std::fmt;
use std::time::Duration;

use cluster::SlotId;
use cluster::history::{ChainEnd, Refusal, Reply, Request};

use crate::files::FileName;
use crate::reading::Fault;

const HOUR: Duration = Duration::from_secs(60 * 60);

/// The settings and limits of a recorder.
#[derive(Clone, Debug)]
pub struct Config {
    /// The servers that are asked until one names the others.
    pub servers: Vec<String>,
    /// The store that an operator has named. Otherwise only that of the newest files is recorded.
    pub store: Option<u128>,
    /// Whether a moment counts for the servers only when a remote has it.
    pub has_remote: bool,
    /// The time from one moment to the next.
    pub every: Duration,
    /// For how long moments can be restored, at least.
    pub keep: Duration,
    /// How often an idle source gets a file, and the folder is listed again.
    pub idle_every: Duration,
    /// The shortest time between two bases.
    pub base_every_min: Duration,
    /// The longest time between them.
    pub base_every_max: Duration,
    /// After this time a request without an answer has failed.
    pub timeout: Duration,
    /// The first pause after a failure. It doubles up to half of `every`, and then begins anew.
    pub retry_after: Duration,
    /// About the most bytes of records in one answer.
    pub page_len_max: u64,
}

impl Config {
    /// Returns the usual limits for these settings.
    #[must_use]
    pub fn new(servers: Vec<String>, every: Duration, keep: Duration) -> Self {
        Self {
            servers,
            store: None,
            has_remote: false,
            every,
            keep,
            idle_every: Duration::from_secs(60),
            // Only a new base lets old files go, so a short history needs them more often.
            base_every_min: HOUR.min(keep),
            base_every_max: 7 * 24 * HOUR,
            timeout: Duration::from_secs(10),
            retry_after: Duration::from_millis(500),
            page_len_max: 1 << 20,
        }
    }
}

/// Names a request, so that its answer finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// What has happened.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// A server has answered, or the request has failed. A late or second answer is ignored.
    Answer(Ticket, Result<Reply, String>),
    /// These databases, a bit for each, are to be left out from the next moment on.
    LeaveOut(u64),
    /// The remote can restore the moment of this increment.
    Shipped(FileName),
    /// No chain up to this one can go on at the remote: it has later files, or those of another key.
    RemoteChain(u64),
}

/// An action for the host to execute.
#[derive(Clone, Debug)]
pub enum Action {
    /// Sends a request, without waiting for the answers to others.
    Ask {
        /// The name of its answer.
        ticket: Ticket,
        /// The server's address.
        server: String,
        /// The request.
        request: Request,
    },
    /// Tells the operator something.
    Tell(Notice),
}

/// What the operator is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The servers of this store have given the recorder its first moment.
    Store(u128),
    /// An increment or a base of so many bytes has its name.
    Written(FileName, u64),
    /// A moment can be restored. The time is that of the last file, which also stands for the later
    /// moments of an idle source.
    Restorable(u64),
    /// A base has begun.
    BaseBegun,
    /// So many old files are deleted.
    Deleted(usize),
    /// Something has failed. The recorder goes on.
    Trouble(Trouble),
}

/// What has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// This server has refused a request.
    Refused(String, Refusal),
    /// This server has not answered properly, for this reason.
    NoAnswer(String, String),
    /// A moment cannot be restored, although all servers that were asked have answered.
    Void,
    /// A database is no cache any more, and no base has its keys yet.
    FormerCache,
    /// This server cannot read a slot for the base now.
    Unreadable(String, SlotId),
    /// The source cannot continue the chain.
    ChainEnded(ChainEnd),
    /// A server is of another store than the history.
    OtherStore {
        /// The server.
        server: String,
        /// The id of its store.
        store: u128,
    },
    /// So many bases have begun lately that the next one waits.
    BaseDelayed,
    /// A restore from the remote would not give this chain's new moments.
    LaterChainAtRemote,
    /// The chain cannot go on from its last file.
    BadFile(Fault),
    /// The folder cannot be written or listed.
    Disk(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NEW_CHAIN: &str = "A new one begins, and has no moment until its base is read";
        match self {
            Self::Refused(server, refusal) => write!(f, "{server} refused: {refusal}"),
            Self::NoAnswer(server, why) => write!(f, "no answer from {server}: {why}"),
            Self::Void => f.write_str(
                "a moment is void, as during a flush, a failover or a move, or if a server is slow",
            ),
            Self::FormerCache => f.write_str(
                "a database is no cache any more, so moments are void until a new base has its keys",
            ),
            Self::Unreadable(server, slot) => {
                write!(f, "{server} cannot read slot {} now; the base waits for it", slot.index())
            }
            Self::ChainEnded(end) => write!(f, "the chain has ended: {end}. {NEW_CHAIN}"),
            Self::OtherStore { server, store } => write!(
                f,
                "{server} is of another store than this history, and is not recorded. If that store \
                 has replaced the recorded one, restore into it first, unless it has the recorded \
                 one's folder. Then start the recorder with \
                 --store {store:032x}"
            ),
            Self::BaseDelayed => f.write_str(
                "several bases have begun in a short time, so the next one waits. A chain that \
                 has none gets no moment until then",
            ),
            Self::LaterChainAtRemote => {
                write!(
                    f,
                    "the chain has ended: the remote has later files, or those of another key. {NEW_CHAIN}"
                )
            }
            Self::BadFile(fault) => write!(f, "the chain has ended: {fault}. {NEW_CHAIN}"),
            Self::Disk(why) => {
                write!(f, "cannot write the history: {why}. Its older moments stay")
            }
        }
    }
}
