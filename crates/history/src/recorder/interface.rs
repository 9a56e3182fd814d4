//! The recorder's settings, events and actions.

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
    /// The seed servers, which are asked until one of them lists the others.
    pub servers: Vec<String>,
    /// The id of the store to record, if an operator has named one. Otherwise only the store of the
    /// newest files is recorded.
    pub store: Option<u128>,
    /// Whether the history is sent to a remote. If so, a restore point is reported to the servers
    /// only once the remote has it.
    pub has_remote: bool,
    /// The time between two restore points.
    pub every: Duration,
    /// The minimum time for which restore points are kept.
    pub keep: Duration,
    /// How often an idle source gets a file, and the folder is listed again.
    pub idle_every: Duration,
    /// The minimum time between two bases.
    pub base_every_min: Duration,
    /// The maximum time between two bases.
    pub base_every_max: Duration,
    /// The time after which an unanswered request has failed.
    pub timeout: Duration,
    /// The first pause after a failure. The pause doubles up to half of `every`, and then starts
    /// over.
    pub retry_after: Duration,
    /// The approximate maximum size of the records in one answer.
    pub page_len_max: u64,
}

impl Config {
    /// Returns a configuration with these settings and the default limits.
    #[must_use]
    pub fn new(servers: Vec<String>, every: Duration, keep: Duration) -> Self {
        Self {
            servers,
            store: None,
            has_remote: false,
            every,
            keep,
            idle_every: Duration::from_secs(60),
            // Old files can be deleted only after a new base, so a short history needs bases more
            // often.
            base_every_min: HOUR.min(keep),
            base_every_max: 7 * 24 * HOUR,
            timeout: Duration::from_secs(10),
            retry_after: Duration::from_millis(500),
            page_len_max: 1 << 20,
        }
    }
}

/// Identifies a request, so that its answer can be matched to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// An input to the recorder.
#[derive(Clone, Debug)]
pub enum Event {
    /// Time has passed.
    Tick,
    /// A server has answered, or the request has failed. A late or duplicate answer is ignored.
    Answer(Ticket, Result<Reply, String>),
    /// The databases in this bit mask are to be omitted from the next restore point on.
    LeaveOut(u64),
    /// The remote now holds everything needed to restore this increment's restore point.
    Shipped(FileName),
    /// The remote has later files, or files of another encryption key. So the recorder must not
    /// continue any chain with an id up to this one.
    RemoteChain(u64),
}

/// An action for the host to execute.
#[derive(Clone, Debug)]
pub enum Action {
    /// Sends a request, without waiting for the answers to others.
    Ask {
        /// The ticket with which the answer must be returned.
        ticket: Ticket,
        /// The server's address.
        server: String,
        /// The request.
        request: Request,
    },
    /// Tells the operator something.
    Tell(Notice),
}

/// A message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The servers of this store have given the recorder its first restore point.
    Store(u128),
    /// An increment or a base of this many bytes is complete, and has its final name.
    Written(FileName, u64),
    /// A new restore point is available. The time is that of the last file, which also covers the
    /// later restore points of an idle source.
    Restorable(u64),
    /// A base has begun.
    BaseBegun,
    /// This many old files were deleted.
    Deleted(usize),
    /// Something has failed. The recorder continues.
    Trouble(Trouble),
}

/// What has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// This server has refused a request.
    Refused(String, Refusal),
    /// This server has not answered properly, for this reason.
    NoAnswer(String, String),
    /// A restore point is incomplete, although all servers that were asked have answered.
    Incomplete,
    /// A database is no longer a cache, and no base has its keys yet.
    FormerCache,
    /// This server cannot read a slot for the base now.
    Unreadable(String, SlotId),
    /// The source cannot continue the chain.
    ChainEnded(ChainEnd),
    /// A server belongs to a different store than the history.
    OtherStore {
        /// The server.
        server: String,
        /// The id of the server's store.
        store: u128,
    },
    /// The next base must wait, because too many have begun recently.
    BaseDelayed,
    /// The remote has a later chain, so a restore from there would not yield this chain's new
    /// restore points.
    LaterChainAtRemote,
    /// The chain cannot be continued from its last file.
    BadFile(Fault),
    /// The folder cannot be written or listed.
    Disk(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NEW_CHAIN: &str = "A new one begins, and has no restore point until its base is read";
        match self {
            Self::Refused(server, refusal) => write!(f, "{server} refused: {refusal}"),
            Self::NoAnswer(server, why) => write!(f, "no answer from {server}: {why}"),
            Self::Incomplete => f.write_str(
                "a restore point is incomplete, as during a flush, a failover or a move of slots, or if a server is slow",
            ),
            Self::FormerCache => f.write_str(
                "a database is no cache any more, so restore points are incomplete until a new base has its keys",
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
                 has none gets no restore point until then",
            ),
            Self::LaterChainAtRemote => {
                write!(
                    f,
                    "the chain has ended: the remote has later files, or those of another key. {NEW_CHAIN}"
                )
            }
            Self::BadFile(fault) => write!(f, "the chain has ended: {fault}. {NEW_CHAIN}"),
            Self::Disk(why) => {
                write!(f, "cannot write the history: {why}. Its older restore points stay")
            }
        }
    }
}
