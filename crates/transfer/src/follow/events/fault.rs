//! Distinguishes failures of the source from failures of the target, because only the former are
//! fixed by reconnecting.

use std::io;

use crate::connections::redis_cluster::CLUSTER_REPLICA;
use crate::connections::redis_connection::is_transient;
use crate::migrations::stop::Stop;

/// Prefixes of the transient errors that a Redis Cluster returns while it moves a slot or fails
/// over. `WRONGTYPE` occurs when a key changes its type between two requests.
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

/// Returns whether a retry may succeed after this error from the source.
pub(super) fn is_passing(error: &io::Error) -> bool {
    is_transient(error) || PASSING.iter().any(|start| error.to_string().starts_with(start))
}

/// Returns the source's error if a reader skipped a key for a transient reason. `line` is the
/// reader's explanation.
pub(super) fn transient_cause(line: &str) -> Option<io::Error> {
    let (_, why) = line.rsplit_once("cannot be read whole: ")?;
    Some(io::Error::other(why)).filter(is_passing)
}
