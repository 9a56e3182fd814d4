//! The connection on which imports, restores and migrations write, and the single retry loop that
//! repeats their requests at the cluster's next server.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use client::{Client, Config};
use terminal::exit_status::complain;

use crate::connections::redis_connection::RedisConnection;
use crate::connections::retries::Retries;
use crate::connections::scope::Scope;

/// How long a copy waits for free space while an application is closed for that copy. The wait is
/// short, because the application's clients get errors after 4 s.
const CLOSED_SPACE_WAIT_MAX: Duration = Duration::from_secs(2);

/// A connection to any server of a cluster.
#[derive(Debug)]
pub(crate) struct Link {
    /// The known servers. The first is in use.
    servers: VecDeque<String>,
    pub(crate) config: Config,
    /// After this time a request is not retried, however few attempts it has had.
    pub(crate) time_limit: Duration,
    /// The scope of the requests. Each new connection enters it.
    scope: Scope,
    connection: Option<RedisConnection>,
    /// The connections of earlier scopes, at most one for each.
    parked: Vec<(Scope, RedisConnection)>,
}

impl Link {
    /// Returns a link to the server of `client`. It connects when it is first used.
    pub(crate) fn beside(client: &Client, scope: Scope) -> Self {
        let servers = VecDeque::from([client.server().unwrap_or_default().to_owned()]);
        let config = client.config().clone();
        Self {
            servers,
            config,
            time_limit: Duration::MAX,
            scope,
            connection: None,
            parked: Vec::new(),
        }
    }

    /// Adds the cluster's other servers, if `client` can list any.
    pub(crate) fn add_other_servers(&mut self, client: &mut Client) {
        if client.ecs().is_ok() {
            let ranges = client.keyrange_read().unwrap_or_default();
            let others: BTreeSet<_> = ranges.iter().map(|it| it.server.to_string()).collect();
            self.servers.extend(others);
        }
    }

    /// Returns a second link to the same cluster.
    pub(crate) fn unconnected_copy(&self) -> Self {
        Self {
            servers: self.servers.clone(),
            config: self.config.clone(),
            time_limit: self.time_limit,
            scope: self.scope.clone(),
            connection: None,
            parked: Vec::new(),
        }
    }

    /// Returns the scope of the requests.
    pub(crate) fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Switches to another scope for the following requests. A connection never changes its scope,
    /// so the current connection is set aside in `parked` for later reuse.
    pub(crate) fn enter(&mut self, scope: &Scope) {
        if self.scope == *scope {
            return;
        }
        let earlier = mem::replace(&mut self.scope, scope.clone());
        self.parked.extend(self.connection.take().map(|connection| (earlier, connection)));
        let index = self.parked.iter().position(|(parked, _)| parked == scope);
        self.connection = index.map(|index| self.parked.swap_remove(index).1);
    }

    /// Connects now, without retries.
    pub(crate) fn connected(self) -> io::Result<Self> {
        Ok(Self { connection: Some(self.connect()?), ..self })
    }

    /// Returns the servers, beginning with the one that is in use.
    pub(crate) fn servers(&self) -> impl Iterator<Item = &str> {
        self.servers.iter().map(String::as_str)
    }

    /// Returns the server that is in use.
    pub(crate) fn server(&self) -> &str {
        self.servers().next().unwrap_or_default()
    }

    /// Opens an additional connection to the server that is in use.
    pub(crate) fn connect(&self) -> io::Result<RedisConnection> {
        self.scope.connect(self.server(), &self.config)
    }

    /// Calls `work` until it succeeds, trying one server after another. `work` must return an error
    /// only if it is safe to repeat.
    pub(crate) fn retry<T>(
        &mut self,
        mut work: impl FnMut(&mut RedisConnection) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut retries = Retries::FOR_RINGCASK;
        let begun_at = Instant::now();
        loop {
            let connection = self.connection.take().map_or_else(|| self.connect(), Ok);
            let error = match connection.and_then(|it| work(self.connection.insert(it))) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.connection = None;
            self.parked.clear();
            let is_first_failure = retries == Retries::FOR_RINGCASK;
            let is_interrupted = self.config.interrupt.as_ref().is_some_and(|it| it.is_raised());
            let mut time_limit = self.time_limit;
            if error.to_string().starts_with("OOM") && self.scope.keeps_clients_waiting() {
                time_limit = time_limit.min(CLOSED_SPACE_WAIT_MAX);
            }
            let may_retry = !is_interrupted && begun_at.elapsed() < time_limit;
            let Some(pause) = retries.pause_after(&error).filter(|_| may_retry) else {
                return Err(error);
            };
            if is_first_failure {
                complain(&format!("Ringcask: {error}; trying again"));
            }
            self.servers.rotate_left(1);
            thread::sleep(pause);
        }
    }
}

/// Moves a server's refusal into the inner result, so that [`Link::retry`] repeats a request only
/// after a lost connection.
pub(super) fn final_refusal<T>(outcome: io::Result<T>) -> io::Result<io::Result<T>> {
    match outcome {
        Err(error) if error.kind() != io::ErrorKind::Other => Err(error),
        outcome => Ok(outcome),
    }
}
