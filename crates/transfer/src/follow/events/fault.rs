//! Tells failures of the source from those of the target, because only the first are mended by
//! connecting again.

use std::io;

use crate::connections::redis_connection::is_transient;
use crate::moves::stop::Stop;

/// How errors begin while a Redis Cluster moves a slot or fails over. The last is for a key that has
/// changed its type between two requests.
const PASSING: [&str; 5] = ["MOVED ", "ASK ", "CLUSTERDOWN", "MASTERDOWN", "WRONGTYPE"];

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

/// Returns the first reason why a reader has left out a key, as a fault.
pub(super) fn check_all_read(left_out: Vec<String>) -> Result<(), Fault> {
    let Some(line) = left_out.into_iter().next() else { return Ok(()) };
    let cause = line.rsplit_once("cannot be read whole: ").map(|(_, why)| io::Error::other(why));
    Err(match cause.filter(is_passing) {
        Some(error) => Fault::Source(error),
        None => format!("cannot copy {line}").into(),
    })
}
