//! Requests that any server can answer, because they are not about one key.
//!
//! They go to the *home* server, the first known server that can be reached. If that server is
//! lost, is stopped or stays silent, the next server becomes the home. Each request has one
//! deadline for all its attempts. A request that changes something is retried only if it certainly
//! was not executed, or if it has an id.

use std::io;
use std::time::Duration;

use protocol::{Reply, Request};

use crate::answer::{Attempt, Failure};
use crate::backoff::Backoff;
use crate::connection::Line;
use crate::deadline::Deadline;
use crate::state::ClientState;
use crate::{Error, ServerState};

/// The minimum remaining time for another attempt to be made.
pub(crate) const ATTEMPT_MIN: Duration = Duration::from_millis(100);

/// The time-out of the first attempt, if another server can be asked. It doubles whenever an
/// attempt times out. So the client leaves a server that hangs after about this time.
pub(crate) const PATIENCE_MIN: Duration = Duration::from_secs(1);

/// The kind of a request, which decides whether it may be retried when it may already have been
/// executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The request changes nothing.
    Read,
    /// The request may change something.
    Write,
    /// The request may change something, and has an id, so that servers execute it only once.
    WriteWithId,
}

impl ClientState {
    /// Sends a request to the home server, or to another server if that fails. Each attempt calls
    /// `begin` to get a reply handler. The handler receives the reply's lines until it returns a
    /// result.
    pub(crate) fn ask<T, F>(
        &mut self,
        request: &Request<'_>,
        kind: Kind,
        timeout: Duration,
        begin: impl Fn() -> F,
    ) -> Attempt<T>
    where
        F: FnMut(&str, &mut Reply<'_>) -> Option<Attempt<T>>,
    {
        let deadline = self.deadline(timeout);
        self.retry(kind, &deadline, |state, within| {
            state.exchange(state.home, request, within, begin())
        })
    }

    /// Calls `attempt` with a connection to the home server, until it succeeds or must not be
    /// retried.
    pub(crate) fn retry<T>(
        &mut self,
        kind: Kind,
        deadline: &Deadline,
        mut attempt: impl FnMut(&mut Self, &Deadline) -> Attempt<T>,
    ) -> Attempt<T> {
        let (mut backoff, mut is_doubtful) = (Backoff::new(), false);
        let has_id = kind == Kind::WriteWithId;
        let mut attempt_limit = if has_id { self.config.attempt_timeout } else { PATIENCE_MIN };
        loop {
            let has_others = kind != Kind::Write && self.router.server_count() > 1;
            let within = if has_others { deadline.within(attempt_limit) } else { deadline.clone() };
            let found = self.find_home(&within).map_err(Failure::definite);
            let mut failure = match found.and_then(|()| attempt(self, &within)) {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            // Once an attempt's outcome is unknown, the request's outcome stays unknown. A later
            // refusal says nothing about that attempt, which may still be executed.
            is_doubtful |= has_id && !failure.is_definite;
            failure.is_definite &= !is_doubtful;
            self.has_strays |= is_doubtful;
            self.leave_home_after(&failure.error);
            let pause = backoff.next_pause();
            let is_late = has_others && matches!(failure.error, Error::Late { .. });
            if is_late {
                attempt_limit = attempt_limit.saturating_mul(2);
            }
            let is_safe = kind != Kind::Write || failure.is_definite;
            let may_resolve = is_late || has_id && matches!(failure.error, Error::Doubt { .. });
            let has_time =
                deadline.remaining().is_some_and(|left| left > pause.saturating_add(ATTEMPT_MIN));
            if !((failure.error.is_retryable() || may_resolve) && is_safe && has_time) {
                return Err(failure);
            }
            log::debug!("{}; trying again in {} ms", failure.error, pause.as_millis());
            std::thread::sleep(pause);
            // Check the deadline again, because the sleep may have been longer than requested.
            if deadline.remaining().is_none() {
                return Err(failure);
            }
        }
    }

    /// Connects to the first server that can be reached, beginning with the one used last.
    pub(crate) fn find_home(&mut self, deadline: &Deadline) -> Result<(), Error> {
        self.tidy();
        // Cancel any outstanding request for the cluster map. Replies are read one by one here, so
        // the next reply must belong to the next request.
        self.cancel_map_query();
        let count = self.router.server_count();
        let mut first_error = None;
        for server in (self.home..count).chain(0..self.home.min(count)) {
            match self.connect(server, deadline) {
                Ok(()) => {
                    self.home = server;
                    return Ok(());
                }
                Err(error) => {
                    first_error.get_or_insert(error);
                }
            }
        }
        Err(first_error.unwrap_or_else(|| Error::Unreachable {
            server: self.router.address(self.home).to_owned(),
            source: io::ErrorKind::InvalidInput.into(),
        }))
    }

    /// Sends one request to a connected server, and passes the lines of the reply to `take` until that returns a result. If
    /// anything goes wrong, the connection is closed.
    pub(crate) fn exchange<T>(
        &mut self,
        server: usize,
        request: &Request<'_>,
        deadline: &Deadline,
        mut take: impl FnMut(&str, &mut Reply<'_>) -> Option<Attempt<T>>,
    ) -> Attempt<T> {
        let address = self.router.address(server).to_owned();
        let Some(mut connection) = self.link(server).connection.take() else {
            return Err(Failure::definite(Error::Broken { server: address, source: None }));
        };
        if connection.dialect().is_none() && !request.is_same_everywhere() {
            // The server's dialect is not known yet, so send a harmless request first. Any reply
            // shows which dialect the server speaks.
            connection.queue(|out| Request::Ecs.encode_into(out));
            let refusal = match connection.line(deadline) {
                Ok(line) => line.refusal(&address),
                Err(fault) => Some(self.error(server, fault, deadline.limit())),
            };
            if let Some(error) = refusal {
                return Err(Failure::definite(error));
            }
        }
        let dialect = connection.dialect().unwrap_or_default();
        if let Err(unsayable) = request.check_in(dialect) {
            self.link(server).connection = Some(connection);
            let reason = unsayable.to_string();
            return Err(Failure::definite(Error::Rejected { server: address, reason }));
        }
        let key = if let Request::Backup { path } = request { &**path } else { &[] };
        self.link(server).connection = Some(connection);
        let take = |address: &str, line: Line<'_>| match line.reply(key) {
            Some(mut reply) => take(address, &mut reply),
            None => Some(Err(Failure::doubtful(Error::nonsense(address, line.text)))),
        };
        self.exchange_lines(server, |out| request.encode_in(dialect, out), deadline, take)
    }

    /// Like `exchange`, but sends the line that `write` appends, and passes the reply's lines to
    /// `take` unparsed.
    pub(crate) fn exchange_lines<T>(
        &mut self,
        server: usize,
        write: impl FnOnce(&mut Vec<u8>),
        deadline: &Deadline,
        mut take: impl FnMut(&str, Line<'_>) -> Option<Attempt<T>>,
    ) -> Attempt<T> {
        let address = self.router.address(server).to_owned();
        let Some(mut connection) = self.link(server).connection.take() else {
            return Err(Failure::definite(Error::Broken { server: address, source: None }));
        };
        let end = connection.queue(write);
        let attempt = loop {
            let result = match connection.line(deadline) {
                Ok(line) => take(&address, line),
                Err(fault) => {
                    let error = self.error(server, fault, deadline.limit());
                    let is_definite = !connection.is_handed_over(end);
                    Some(Err(Failure { error, is_definite }))
                }
            };
            if let Some(result) = result {
                break result;
            }
        };
        let is_lost = attempt.as_ref().is_err_and(|failure| failure.error.is_connection_lost());
        if !is_lost {
            self.link(server).connection = Some(connection);
        }
        attempt
    }

    /// Chooses another home if an error shows that this server cannot help.
    fn leave_home_after(&mut self, error: &Error) {
        let is_elsewhere_better = match error {
            Error::NotNow { state: ServerState::Stopped, .. } => true,
            _ => error.is_connection_lost(),
        };
        let count = self.router.server_count();
        if is_elsewhere_better && count > 1 {
            self.home = self.home.saturating_add(1) % count;
        }
    }
}
