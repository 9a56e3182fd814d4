//! Waits for replies, and assigns each to its operation.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use protocol::{Dialect, NEEDS_CLUSTER, Reply};
use rustix::event::{PollFlags, Timespec, poll};

use super::{Run, WAIT_MAX};
use crate::Error;
use crate::connection::Line;
use crate::link::RequestKind;
use crate::op::OpId;

impl Run<'_, '_> {
    /// Waits for replies, or until something else must be done, and reads what has arrived.
    pub(super) fn receive(&mut self) {
        if self.ops.first().is_none_or(|op| op.result.is_some()) {
            return;
        }
        let timeout = self.wait_time(Instant::now());
        let (mut servers, mut fds) = (Vec::new(), Vec::new());
        for (server, link) in self.state.all_links() {
            if let Some(connection) = link.connection.as_ref().filter(|_| !link.is_idle()) {
                servers.push(server);
                fds.push(connection.poll_fd());
            }
        }
        let timeout = Timespec::try_from(timeout).ok();
        if poll(&mut fds, timeout.as_ref()).is_err() {
            // The wait was interrupted. The next iteration checks again.
            return;
        }
        let has_input =
            |flags: PollFlags| flags.intersects(PollFlags::IN | PollFlags::HUP | PollFlags::ERR);
        let readable: Vec<usize> = servers
            .into_iter()
            .zip(&fds)
            .filter_map(|(server, fd)| has_input(fd.revents()).then_some(server))
            .collect();
        for server in readable {
            self.read_replies(server);
        }
    }

    fn wait_time(&mut self, now: Instant) -> Duration {
        let has_ready =
            !self.ready.is_empty() && self.state.all_links().all(|(_, link)| link.is_idle());
        if has_ready {
            return Duration::ZERO;
        }
        let delayed = self.delayed.peek().map(|Reverse((at, _))| *at);
        let map_query = self.state.map_query.as_ref().and_then(|map_query| map_query.deadline.at());
        let oldest = self.ops.iter().find(|(_, op)| op.result.is_none());
        let oldest = oldest.and_then(|(_, op)| op.deadline.at());
        let quiet = self
            .state
            .links()
            .filter_map(|(_, link)| (!link.is_idle()).then(|| link.quiet_limit_at(now)))
            .min();
        let at = [delayed, map_query, oldest, quiet].into_iter().flatten().min();
        at.map_or(WAIT_MAX, |at| at.saturating_duration_since(now).min(WAIT_MAX))
    }

    fn read_replies(&mut self, server: usize) {
        let link = self.state.link(server);
        let mut fault = link.fill().err();
        let mut lost = None;
        while fault.is_none() && lost.is_none() {
            // Take the connection out, so that `self` can be changed while a line is borrowed from
            // it.
            let Some(mut connection) = self.state.link(server).connection.take() else { return };
            let is_more = match connection.buffered_line() {
                Ok(Some(line)) => {
                    lost = self.take_line(server, line);
                    true
                }
                Ok(None) => false,
                Err(error) => {
                    fault = Some(error);
                    false
                }
            };
            self.state.link(server).connection = Some(connection);
            if !is_more {
                break;
            }
        }
        let limit = self.state.config.timeout;
        let error = lost.or_else(|| fault.map(|fault| self.state.error(server, fault, limit)));
        if let Some(error) = error {
            self.lose(server, error);
        }
    }

    /// Handles one line of a server. Returns an error if its connection is unusable.
    fn take_line(&mut self, server: usize, line: Line<'_>) -> Option<Error> {
        let nonsense = |run: &Self| Error::nonsense(run.state.router.address(server), line.text);
        let Some(kind) = self.state.link(server).in_flight.front().map(|waited| waited.kind) else {
            return Some(nonsense(self));
        };
        let op = if let RequestKind::Op { op, .. } = kind { self.ops.open(op) } else { None };
        let reply = line.reply(op.map_or(&[], |op| &op.key));
        if let Some(Reply::Error { .. }) = &reply
            && let Some(refusal) = line.refusal(self.state.router.address(server))
        {
            // The refusal answers all waiting requests.
            return Some(refusal);
        }
        self.state.link(server).in_flight.pop_front();
        match (kind, reply) {
            (RequestKind::Ecs, Some(reply)) => {
                self.handle_ecs_reply(server, &reply);
                None
            }
            (RequestKind::Map, Some(reply)) => self.take_map(server, &reply, Instant::now()),
            (RequestKind::Op { op, has_id }, Some(Reply::Error { what }))
                if has_id && is_refusal_of_ids(line.dialect, &what) =>
            {
                // The server has refused the request id, so retry without one. In a dialect without
                // ids the next attempt has none anyway. Otherwise stop sending ids.
                if line.dialect.has_escapes() {
                    self.state.takes_ids = Some(false);
                }
                self.ready.push_back(op);
                None
            }
            (RequestKind::Op { op, has_id }, Some(reply)) => {
                self.handle_reply(op, server, has_id, reply)
            }
            (RequestKind::Op { op, has_id }, None) => {
                let error = nonsense(self);
                let lost = error.for_other_request();
                self.handle_failure(op, server, has_id, crate::answer::Failure::doubtful(error));
                Some(lost)
            }
            (RequestKind::Map | RequestKind::Ecs, None) => {
                let error = nonsense(self);
                self.no_map_from(server, error.copy());
                Some(error)
            }
        }
    }

    fn handle_reply(
        &mut self,
        id: OpId,
        server: usize,
        has_id: bool,
        mut reply: Reply<'_>,
    ) -> Option<Error> {
        let Self { state, ops, .. } = self;
        // The operation's deadline may have passed before the reply came.
        let op = ops.open(id)?;
        let address = state.router.address(server);
        match op.read(address, &mut reply) {
            Ok(value) => {
                let attempt = op.settle(address, Ok(value));
                state.router.note_answer(&op.route, server);
                self.finish(id, attempt);
                None
            }
            Err(failure) => {
                // A server that complains may be about to close the connection. So drop the
                // connection, unless other requests are waiting on it.
                let is_complaint = matches!(failure.error, Error::Complaint { .. });
                let is_lost = failure.error.is_connection_lost()
                    && (!is_complaint || state.link(server).is_idle());
                let lost = is_lost.then(|| failure.error.for_other_request());
                self.handle_failure(id, server, has_id, failure);
                lost
            }
        }
    }
}

/// Returns whether a complaint means that the server accepts no request ids: it belongs to no
/// cluster, or speaks a dialect without them.
fn is_refusal_of_ids(dialect: Dialect, what: &str) -> bool {
    !dialect.has_escapes() || what.ends_with(NEEDS_CLUSTER)
}
