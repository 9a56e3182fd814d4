//! A connection to one server, with the requests that wait for their answers, in order.
//!
//! A link is *quiet* while a request waits and no byte is sent or received. This file only detects
//! quiet links. [`run`](crate::run) decides what to do about them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use protocol::Dialect;

use crate::connection::{Connection, Fault};
use crate::op::OpId;

/// How long a link may be quiet before the client asks another server whether the quiet server is
/// still in the cluster's map. This is many times as long as a sync, and a fraction of the second
/// that it takes to replace a crashed server.
pub(crate) const QUIET_MIN: Duration = Duration::from_millis(200);

/// The bounds on the interval between two map requests for a quiet link. The interval is a quarter
/// of the time for which the link has been quiet. So noticing a new map adds at most a quarter to
/// that time.
const AGAIN_MIN: Duration = Duration::from_millis(100);
const AGAIN_MAX: Duration = Duration::from_millis(800);

/// A request that waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// An operation, and whether it was sent with a request id.
    Op {
        op: OpId,
        /// Whether the request has an id, by which the server can recognise a retry.
        has_id: bool,
    },
    /// A request for the cluster's map: `keyrange_read`.
    Map,
    /// The request `ecs`. Its answer shows the server's dialect, and whether servers accept request
    /// ids.
    Ecs,
}

/// A request that was sent or queued.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(crate) kind: RequestKind,
    /// The offset of the request's end in the connection's output.
    pub(crate) end: u64,
}

/// A connection with its waiting requests.
#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) connection: Option<Connection>,
    pub(crate) in_flight: VecDeque<InFlight>,
    /// Whether a request with an id was ever sent to this server.
    pub(crate) was_sent_ids: bool,
    /// The total bytes sent and received at the last check, and when that total last changed.
    moved: (u64, Option<Instant>),
    /// How long the link may be quiet before it is reported again.
    patience: Duration,
}

impl Link {
    /// Queues a request.
    pub(crate) fn ask(
        &mut self,
        kind: RequestKind,
        now: Instant,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        if self.in_flight.is_empty() {
            self.moved = (0, Some(now));
            self.patience = QUIET_MIN;
        }
        if let Some(connection) = &mut self.connection {
            let end = connection.queue(write);
            self.in_flight.push_back(InFlight { kind, end });
        }
    }

    /// Returns the server's dialect, if it has sent anything on this connection.
    pub(crate) fn dialect(&self) -> Option<Dialect> {
        self.connection.as_ref().and_then(Connection::dialect)
    }

    /// Returns whether no request waits for an answer.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Returns whether an operation waits for an answer.
    pub(crate) fn has_ops(&self) -> bool {
        self.in_flight.iter().any(|waited| matches!(waited.kind, RequestKind::Op { .. }))
    }

    pub(crate) fn unsent_len(&self) -> usize {
        self.connection.as_ref().map_or(0, Connection::unsent_len)
    }

    /// Returns the time since which no byte was sent or received.
    pub(crate) fn quiet_since(&mut self, now: Instant) -> Instant {
        let moved_total = self.connection.as_ref().map_or(0, Connection::moved_total);
        match self.moved {
            (total, Some(since)) if total == moved_total => since,
            _ => {
                self.moved = (moved_total, Some(now));
                self.patience = QUIET_MIN;
                now
            }
        }
    }

    /// Returns when the link will have been quiet for too long, if no byte moves until then.
    pub(crate) fn quiet_limit_at(&mut self, now: Instant) -> Instant {
        self.quiet_since(now) + self.patience
    }

    /// Extends the time after which the quiet link is reported again.
    pub(crate) fn wait_longer(&mut self, now: Instant) {
        let quiet = now.saturating_duration_since(self.quiet_since(now));
        self.patience = quiet + (quiet / 4).clamp(AGAIN_MIN, AGAIN_MAX);
    }

    /// Closes the connection. Returns the requests that waited for answers, each with whether the server may have received it.
    pub(crate) fn lose(&mut self) -> Vec<(RequestKind, bool)> {
        let connection = self.connection.take();
        let is_sent = |end| connection.as_ref().is_some_and(|c| c.is_handed_over(end));
        self.in_flight.drain(..).map(|waited| (waited.kind, is_sent(waited.end))).collect()
    }

    /// Reads what has arrived.
    pub(crate) fn fill(&mut self) -> Result<(), Fault> {
        self.connection.as_mut().map_or(Ok(()), Connection::fill_without_waiting)
    }
}
