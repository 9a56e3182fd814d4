//! Requests the map from one server after the other, until one returns it.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use protocol::{NOT_IN_DIALECT, Reply, Request};

use super::{Refusals, Run};
use crate::Error;
use crate::answer::{self, Failure};
use crate::link::{QUIET_MIN, RequestKind};
use crate::op::OpId;
use crate::state::MapQuery;

/// How long a server may take to return the map if others can be asked. Servers keep the map in memory.
const MAP_QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// How long the client keeps asking servers that answer without a map, before it reports an error.
/// A server may briefly have no free connection.
const REFUSAL_MAX: Duration = Duration::from_secs(1);

impl Run<'_, '_> {
    /// Records that a server returned no map, and why.
    pub(super) fn no_map_from(&mut self, server: usize, error: Error) {
        self.state.map_query.take_if(|map_query| map_query.map_source == server);
        let complaint = self.refusals.complaint.take().filter(|(from, _)| *from == server);
        let error = match (error, complaint) {
            (Error::Broken { server, .. }, Some((_, what))) => Error::Complaint { server, what },
            (error, _) => error,
        };
        if error.is_useless_answer() {
            self.refusals.servers.insert(server);
            self.refusals.since.get_or_insert_with(Instant::now);
        } else {
            self.refusals.servers.remove(&server);
        }
        self.map_error = Some(error);
    }

    /// Fails the operations that wait for a map, once every known server has refused to return one
    /// for `REFUSAL_MAX`.
    fn give_up_map_query(&mut self, now: Instant) {
        let is_long = self.refusals.since.is_some_and(|since| since + REFUSAL_MAX <= now);
        if is_long && self.refusals.servers.len() >= self.state.router.server_count() {
            for id in std::mem::take(&mut self.parked) {
                let is_definite = !self.ops.open(id).is_some_and(|op| op.is_doubtful);
                let error = self.last_error(id);
                self.finish(id, Err(Failure { error, is_definite }));
            }
        }
    }

    /// Requests the map, unless a request is under way or was sent a moment ago. Does not ask the server `avoided`.
    pub(super) fn query_map(&mut self, avoided: Option<usize>, now: Instant) {
        if self.state.map_query.is_some() {
            return;
        }
        self.give_up_map_query(now);
        let again_at = match self.state.router.next_map_query_at(now) {
            Some(at) => at,
            None => match self.query_next_server(avoided, now) {
                Ok(()) => return,
                Err(at) => at,
            },
        };
        self.delayed.extend(self.parked.drain(..).map(|id| Reverse((again_at, id))));
    }

    /// Asks the next server for the map. If none can be reached now, returns as `Err` when to
    /// continue. Tries one server per call, so that answers are read and deadlines are checked in
    /// between.
    fn query_next_server(&mut self, avoided: Option<usize>, now: Instant) -> Result<(), Instant> {
        let map_source = self.state.router.map_source(avoided, now)?;
        let is_only = self.state.router.server_count() <= 1;
        let config = &self.state.config;
        // Allow time for each round trip: a TLS handshake and a login each add one.
        let trip_count =
            1 + u32::from(config.tls.is_some()) + u32::from(config.credentials.is_some());
        let timeout = if is_only { config.attempt_timeout } else { MAP_QUERY_TIMEOUT * trip_count };
        // Wait no longer than the first operation may, since it reaches its deadline first.
        let left = self.ops.first().and_then(|op| op.deadline.remaining());
        let deadline = self.state.deadline(left.map_or(timeout, |left| timeout.min(left)));
        let began_at = Instant::now();
        match self.state.connect(map_source, &deadline) {
            Ok(()) => {
                let link = self.state.link(map_source);
                link.ask(RequestKind::Ecs, now, |out| Request::Ecs.encode_into(out));
                link.ask(RequestKind::Map, now, |out| Request::KeyrangeRead.encode_into(out));
                self.state.map_query = Some(MapQuery { map_source, deadline, began_at: now });
                Ok(())
            }
            // The server refused the login.
            Err(error) if error.is_useless_answer() => {
                self.state.router.note_no_map(map_source, now);
                self.no_map_from(map_source, error);
                Err(Instant::now())
            }
            Err(error) => {
                log::debug!("{error}");
                let cost = began_at.elapsed();
                self.state.router.note_unreachable(map_source, cost, now + cost);
                // Keep the first error: it comes from the server that the caller named first, and
                // is the most useful.
                self.map_error.get_or_insert(error);
                Err(Instant::now())
            }
        }
    }

    /// Handles a server's answer to the request for the map. Returns an error if its connection is unusable.
    pub(super) fn take_map(
        &mut self,
        map_source: usize,
        reply: &Reply<'_>,
        now: Instant,
    ) -> Option<Error> {
        let began_at = self.state.map_query.take().map(|map_query| map_query.began_at);
        let address = self.state.router.address(map_source).to_owned();
        match answer::ranges(&address, true, reply).map_err(|failure| failure.error) {
            Ok(ranges) if !ranges.is_empty() => {
                let cost = began_at.map_or(Duration::ZERO, |began_at| began_at.elapsed());
                let is_new = self.state.router.handle_new_map(map_source, &ranges, cost, now);
                log::debug!(
                    "{address} sent the map{}",
                    if is_new { ", and it is new" } else { "" }
                );
                (self.map_error, self.refusals) = (None, Refusals::default());
                self.ready.extend(self.parked.drain(..));
                if is_new {
                    self.leave_quiet_servers(now);
                }
                None
            }
            Ok(_) => {
                self.state.router.note_no_map(map_source, now);
                let state = crate::ServerState::Stopped;
                self.map_error = Some(Error::NotNow { server: address, state });
                None
            }
            Err(error) => {
                self.state.router.note_no_map(map_source, now);
                let is_lost = error.is_connection_lost();
                self.no_map_from(map_source, error.copy());
                is_lost.then_some(error)
            }
        }
    }

    /// Handles a server's answer to `ecs`, which shows whether the server belongs to a cluster and
    /// so accepts request ids. A peer that does not know `ecs`, such as the coordinator itself,
    /// leaves that question open.
    pub(super) fn handle_ecs_reply(&mut self, server: usize, reply: &Reply<'_>) {
        match reply {
            Reply::Error { what } if !is_unknown_request(what) => {
                self.refusals.complaint = Some((server, what.to_string()));
            }
            Reply::EcsSuccess { .. } => self.state.takes_ids = Some(true),
            Reply::EcsError { .. } => self.state.takes_ids = Some(false),
            _ => {}
        }
    }

    /// Sends requests elsewhere if they wait on a quiet server that the new map no longer lists for them.
    fn leave_quiet_servers(&mut self, now: Instant) {
        for server in self.state.waited_for(|link| link.quiet_since(now) + QUIET_MIN <= now) {
            let kinds: Vec<RequestKind> =
                self.state.link(server).in_flight.iter().map(|waited| waited.kind).collect();
            let is_moved = kinds.into_iter().any(|kind| match kind {
                RequestKind::Op { op, has_id } => self.is_elsewhere(op, server, has_id),
                RequestKind::Map | RequestKind::Ecs => false,
            });
            if is_moved {
                let error = self.late_error(server, QUIET_MIN);
                self.lose(server, error);
            }
        }
    }

    /// Returns whether an operation that waits on `server` could be sent elsewhere.
    fn is_elsewhere(&self, id: OpId, server: usize, has_id: bool) -> bool {
        self.ops.open(id).is_some_and(|op| {
            (has_id || op.is_read()) && !self.state.router.is_on_route(&op.route, server)
        })
    }
}

/// Returns whether a complaint means only that the server does not know this request, so that other
/// requests may still work.
fn is_unknown_request(what: &str) -> bool {
    what.starts_with("unknown request") || what.starts_with(NOT_IN_DIALECT)
}
