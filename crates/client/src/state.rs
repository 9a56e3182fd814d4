//! The state that a client keeps between operations: settings, servers, connections, and its number in request ids.

use std::time::{Duration, Instant};

use protocol::Request;

use crate::connection::{Connection, Fault};
use crate::deadline::Deadline;
use crate::dial::open;
use crate::link::{Link, RequestKind};
use crate::router::Router;
use crate::{Config, Error, Interrupt};

/// When a client ends, it sends `forget`, so that the servers drop its request ids. A client with
/// more writes than this does not, because that costs a record in each slot. The servers' state for
/// one client is small and expires by itself. Only many short-lived clients would fill their
/// memory.
pub(crate) const FORGET_COUNT_MAX: u64 = 32;

#[derive(Debug, Default)]
pub(crate) struct ClientState {
    pub(crate) config: Config,
    pub(crate) router: Router,
    /// The link of each server, by the router's numbers. Links at the end may be missing.
    links: Vec<Link>,
    /// The server for requests that any server can answer.
    pub(crate) home: usize,
    /// The server that last listed the other servers. A transaction can go to the listed servers if
    /// this one fails.
    pub(crate) listed_by: Option<usize>,
    /// The client's part of its request ids: a random number, which no other client is likely to have.
    pub(crate) client: u64,
    next_number: u64,
    pub(crate) map_query: Option<MapQuery>,
    /// Whether the servers form a cluster, and so accept request ids. `None` if this is not known.
    pub(crate) takes_ids: Option<bool>,
    /// How many requests with ids were sent.
    pub(crate) id_count: u64,
    /// Whether a write with an id may still arrive late, after its connection was lost.
    pub(crate) has_strays: bool,
}

/// A request for the map without an answer yet.
#[derive(Debug)]
pub(crate) struct MapQuery {
    /// The server that was asked.
    pub(crate) map_source: usize,
    pub(crate) deadline: Deadline,
    pub(crate) began_at: Instant,
}

impl ClientState {
    pub(crate) fn new(servers: Vec<String>, config: Config) -> Self {
        let router = Router::new(servers, config.spreads_reads);
        Self { config, router, client: fastrand::u64(..), ..Self::default() }
    }

    /// Returns the deadline of an operation that begins now and has the time limit `timeout`.
    pub(crate) fn deadline(&self, timeout: Duration) -> Deadline {
        Deadline::after(timeout, self.config.interrupt.as_ref())
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.config.interrupt.as_ref().is_some_and(Interrupt::is_raised)
    }

    /// Returns the number of the next request.
    pub(crate) fn take_number(&mut self) -> u64 {
        self.next_number = self.next_number.saturating_add(1);
        self.next_number
    }

    pub(crate) fn link(&mut self, server: usize) -> &mut Link {
        if self.links.len() <= server {
            self.links.resize_with(server.saturating_add(1), Link::default);
        }
        let Some(link) = self.links.get_mut(server) else { unreachable!("it was made above") };
        link
    }

    /// Returns every link with its server's number.
    pub(crate) fn links(&mut self) -> impl Iterator<Item = (usize, &mut Link)> {
        self.links.iter_mut().enumerate()
    }

    /// Returns the servers with outstanding replies for whose links `is_quiet` returns true.
    pub(crate) fn waited_for(&mut self, is_quiet: impl Fn(&mut Link) -> bool) -> Vec<usize> {
        let waits = |link: &mut Link| !link.is_idle() && is_quiet(link);
        self.links().filter_map(|(server, link)| waits(link).then_some(server)).collect()
    }

    /// Like `links`, but returns shared references.
    pub(crate) fn all_links(&self) -> impl Iterator<Item = (usize, &Link)> {
        self.links.iter().enumerate()
    }

    /// Closes every connection.
    pub(crate) fn close(&mut self) {
        self.map_query = None;
        self.links.clear();
    }

    /// Closes the connections that still owe replies to operations that no longer exist. Forgets
    /// servers if there are too many.
    pub(crate) fn tidy(&mut self) {
        for (server, link) in self.links.iter_mut().enumerate() {
            if link.has_ops() {
                self.map_query.take_if(|map_query| map_query.map_source == server);
                let has_id = |(kind, _): &(RequestKind, bool)| {
                    matches!(kind, RequestKind::Op { has_id: true, .. })
                };
                self.has_strays |= link.lose().iter().any(has_id);
            }
        }
        if self.router.forget_if_too_many() {
            self.close();
            (self.home, self.listed_by) = (0, None);
        }
    }

    /// Gives up the request for the map, if one is under way.
    pub(crate) fn cancel_map_query(&mut self) {
        if let Some(map_query) = self.map_query.take() {
            self.link(map_query.map_source).lose();
        }
    }

    /// Makes sure that there is a connection to `server`. Connects again if the server has closed it while idle.
    pub(crate) fn connect(&mut self, server: usize, deadline: &Deadline) -> Result<(), Error> {
        let link = self.link(server);
        if link.is_idle() && link.connection.as_mut().is_some_and(Connection::is_stale) {
            link.connection = None;
        }
        if link.connection.is_some() {
            return Ok(());
        }
        let address = self.router.address(server).to_owned();
        match open(&address, &self.config, deadline) {
            Ok(connection) => {
                log::debug!("connected to {address}");
                self.link(server).connection = Some(connection);
                Ok(())
            }
            Err(_) if self.is_interrupted() => Err(Error::Interrupted { server: address }),
            Err(error) => Err(error),
        }
    }

    /// Tells the servers that they can forget this client's ids, without waiting for replies.
    ///
    /// Does nothing if a write may still be in flight, because a server that has forgotten the
    /// client would execute it again.
    pub(crate) fn forget(&mut self) {
        let client = self.client;
        let is_little = self.id_count <= FORGET_COUNT_MAX;
        let may_forget = is_little && !self.has_strays && !self.links.iter().any(Link::has_ops);
        for link in self.links.iter_mut().filter(|link| may_forget && link.was_sent_ids) {
            if let Some(connection) = &mut link.connection {
                connection.queue(|out| Request::Forget { client }.encode_into(out));
                connection.push();
            }
        }
    }

    /// Returns the error for an operation after a fault of the connection to `server`.
    pub(crate) fn error(&self, server: usize, fault: Fault, limit: Duration) -> Error {
        fault.into_error(self.router.address(server).to_owned(), &self.config, limit)
    }

    pub(crate) fn check_key(&self, key: &[u8]) -> Result<(), Error> {
        let len_max = self.config.limits.key_len_max;
        match key.len() {
            0 => Err(Error::Empty { part: "key" }),
            len if len > len_max => Err(Error::Limit { part: "key", len, len_max }),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_value(&self, value: &[u8]) -> Result<(), Error> {
        let (len, len_max) = (value.len(), self.config.limits.value_len_max);
        if len > len_max { Err(Error::Limit { part: "value", len, len_max }) } else { Ok(()) }
    }
}
