//! The commands from one read of a socket that are not carried out yet. Their memory serves again for the next read.

use cluster::SlotId;
use resp::Arg;

use super::super::client_requests::{ClientRequests, recycle};
use crate::redis::call::Call;

/// Most lists of arguments that a connection keeps between reads, and the longest one. That is 6 KiB.
const SPARE_COUNT_MAX: usize = 32;
const SPARE_ARG_COUNT_MAX: usize = 8;

/// Commands for one key each. At most one of `requests` and `calls` has any.
#[derive(Debug, Default)]
pub(super) struct Collected<'a> {
    /// Writes of a server alone.
    pub(super) requests: ClientRequests<'a>,
    /// Reads, and in a cluster also writes.
    pub(super) calls: Vec<(SlotId, Call<'a>)>,
    spare_args: Vec<Vec<Arg<'a>>>,
}

impl<'a> Collected<'a> {
    /// Returns memory for the arguments of a command.
    pub(super) fn take_args(&mut self) -> Vec<Arg<'a>> {
        self.spare_args.pop().unwrap_or_default()
    }

    /// Keeps the memory of arguments that are no longer needed.
    pub(super) fn keep_args(&mut self, args: Vec<Arg<'a>>) {
        self.spare_args.push(args);
    }

    /// Removes the first `count` of the calls.
    pub(super) fn remove_calls(&mut self, count: usize) {
        self.spare_args.extend(self.calls.drain(..count).map(|(_, call)| call.args));
    }

    /// Removes all requests.
    pub(super) fn clear_requests(&mut self) {
        self.spare_args.extend(self.requests.take_updates().map(|call| call.args));
        self.requests.clear();
    }

    /// Drops all commands, and keeps the memory for those of another read.
    pub(super) fn into_empty<'b>(self) -> Collected<'b> {
        let short =
            self.spare_args.into_iter().filter(|args| args.capacity() <= SPARE_ARG_COUNT_MAX);
        let spare_args = short.take(SPARE_COUNT_MAX).map(recycle).collect();
        Collected { requests: self.requests.into_empty(), calls: recycle(self.calls), spare_args }
    }
}
