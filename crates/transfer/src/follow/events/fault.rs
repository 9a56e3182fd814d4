//! Tells failures of the source from those of the target, because only the first are mended by
//! connecting again.

use std::io;

use crate::connections::redis_cluster::CLUSTER_REPLICA;
use crate::connections::redis_connection::is_transient;
use crate::moves::stop::Stop;

/// How errors begin while a Redis Cluster moves a slot or fails over. The last is for a key that has
/// changed its type between two requests.
const PASSING: [&str; 6] =
    ["MOVED ", "ASK ", "CLUSTERDOWN", "MASTERDOWN", CLUSTER_REPLICA, "WRONGTYPE"];

/// Why a step has failed.
#[derive(Debug)]
pub(super) enum Fault {
    Source(io::Error),
    Stop(Stop),
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Source(error)
    }
}

impl From<Stop> for Fault {
    fn from(stop: Stop) -> Self {
        Self::Stop(stop)
    }
}

impl From<String> for Fault {
    fn from(why: String) -> Self {
        Self::Stop(why.into())
    }
}

/// Returns whether another try may succeed after this error of the source.
pub(super) fn is_passing(error: &io::Error) -> bool {
    is_transient(error) || PASSING.iter().any(|start| error.to_string().starts_with(start))
}

/// Returns the error of the source if a reader's reason to leave out a key may be over at the next try.
pub(super) fn passing_cause(line: &str) -> Option<io::Error> {
    let (_, why) = line.rsplit_once("cannot be read whole: ")?;
    Some(io::Error::other(why)).filter(is_passing)
}
