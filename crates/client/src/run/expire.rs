//! Handles deadlines and silent servers.

use std::time::{Duration, Instant};

use super::Run;
use crate::Error;
use crate::answer::Failure;
use crate::link::RequestKind;
use crate::op::{Op, OpId};

impl Run<'_, '_> {
    /// Ends operations whose deadline has passed, and handles silent servers.
    pub(super) fn expire(&mut self, now: Instant) {
        let late = self.state.map_query.as_ref().filter(|it| it.deadline.remaining().is_none());
        if let Some((map_source, limit)) = late.map(|it| (it.map_source, it.deadline.limit())) {
            let error = self.late_error(map_source, limit);
            self.lose(map_source, error);
        }
        // All operations have the same time limit, so they expire in the order of their submission.
        let late: Vec<OpId> = self
            .ops
            .iter()
            .take_while(|(_, op)| op.result.is_some() || op.deadline.remaining().is_none())
            .map(|(id, _)| id)
            .collect();
        for id in late {
            self.expire_operation(id);
        }
        for server in self.state.waited_for(|link| link.quiet_limit_at(now) <= now) {
            self.state.link(server).wait_longer(now);
            self.handle_quiet(server, now);
        }
    }

    pub(super) fn expire_operation(&mut self, id: OpId) {
        let Some(op) = self.ops.open(id) else { return };
        let (limit, is_read) = (op.deadline.limit(), op.is_read());
        let is_asked = |kind: &RequestKind| matches!(kind, RequestKind::Op { op, .. } if *op == id);
        let found = self.state.all_links().find_map(|(server, link)| {
            let waited = link.in_flight.iter().find(|waited| is_asked(&waited.kind))?;
            let connection = link.connection.as_ref()?;
            Some((server, waited.kind, connection.is_handed_over(waited.end)))
        });
        let (error, is_definite) = match found {
            Some((server, kind, is_sent)) => {
                let has_id = matches!(kind, RequestKind::Op { has_id: true, .. });
                self.state.has_strays |= has_id && !is_read;
                (self.late_error(server, limit), !is_sent)
            }
            None => (self.last_error(id), true),
        };
        let is_definite = is_definite && !self.ops.open(id).is_some_and(|op| op.is_doubtful);
        self.finish(id, Err(Failure { error, is_definite }));
        if let Some((server, ..)) = found {
            let error =
                Error::Broken { server: self.state.router.address(server).into(), source: None };
            self.lose(server, error);
        }
    }

    /// Handles a silent server: requests the map from another one, and sends the waiting requests elsewhere if that is safe.
    fn handle_quiet(&mut self, server: usize, now: Instant) {
        if self.state.router.server_count() > 1 {
            self.query_map(Some(server), now);
        }
        let quiet = now.saturating_duration_since(self.state.link(server).quiet_since(now));
        let kinds: Vec<RequestKind> =
            self.state.link(server).in_flight.iter().map(|waited| waited.kind).collect();
        let is_timed_out = quiet >= self.state.config.attempt_timeout
            && kinds.iter().all(|kind| self.is_repeatable(*kind));
        let is_read_elsewhere = kinds.iter().any(|kind| match kind {
            RequestKind::Op { op, .. } => {
                let op = self.ops.open(*op);
                op.is_some_and(|op| self.state.router.has_other(&op.route, server, now))
            }
            RequestKind::Map | RequestKind::Ecs => false,
        });
        if is_timed_out || is_read_elsewhere {
            let error = self.late_error(server, quiet);
            self.lose(server, error);
        }
    }

    /// Returns whether a request may be retried although it may have been executed.
    fn is_repeatable(&self, kind: RequestKind) -> bool {
        match kind {
            RequestKind::Op { op, has_id } => has_id || self.ops.open(op).is_none_or(Op::is_read),
            RequestKind::Map | RequestKind::Ecs => true,
        }
    }

    /// Returns the error for a server that did not answer in time, or before the caller interrupted the operation.
    pub(super) fn late_error(&self, server: usize, limit: Duration) -> Error {
        let server = self.state.router.address(server).to_owned();
        match self.state.is_interrupted() {
            true => Error::Interrupted { server },
            false => Error::Late { server, limit },
        }
    }
}
