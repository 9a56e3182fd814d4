//! The client, and how a call reaches a server.
//!
//! ```text
//!   put, get, delete, read ──▶ one operation ─┐
//!   mput, mget, mdelete ─────▶ many ──────────┼──▶ Run ──▶ every server that has a part of it
//!  pipeline ────────────────▶ a stream ──────┘
//!   keyrange, info, scan, backup ──────────────────────▶ one server
//!   transaction, snapshot ─────────────────────────────▶ one server, which asks the others
//! ```
//!
//! `run` executes operations on keys, `router` chooses the server for each (without I/O), and
//! `any_server` sends all other requests:
//!
//! ```text
//!   client, batch, pipeline ──▶ run ──▶ router ──▶ map
//!   entries ──▶ scan ──▶ any_server ─┐ │
//!                                    └─┴──▶ state ──▶ link ──▶ connection ──▶ servers
//! ```
//!
//! The client requests the cluster's map when it first needs it. Each operation has one deadline
//! for all its attempts. Reads are always safe to retry. A write is retried if it certainly was not
//! executed, or if it has a request id.

use std::time::Duration;

use protocol::{Range, Request};

use crate::answer::{self, Failure};
use crate::any_server::Kind;
use crate::op::{Op, OpKind, OpValue};
use crate::run::Run;
use crate::state::ClientState;
use crate::{
    Backup, Config, Cursor, Error, LeftOut, Outcome, Page, Pipeline, PutOptions, Stored, Versioned,
};

/// A client of a server or a cluster.
#[derive(Debug)]
pub struct Client {
    pub(crate) state: ClientState,
}

impl Client {
    /// Returns a client of the server at `address` (`<host>:<port>`) and of its cluster, with the default settings. Connects
    /// when it is first needed.
    #[must_use]
    pub fn at(address: impl Into<String>) -> Self {
        Self::new(vec![address.into()], Config::default())
    }

    /// Returns a client of the cluster to which `servers` (`<host>:<port>` each) belong. One address is enough; more help
    /// while a server is down. The client connects at the first request.
    #[must_use]
    pub fn new(servers: Vec<String>, config: Config) -> Self {
        Self { state: ClientState::new(servers, config) }
    }

    /// Connects to a server now, and returns its address. Tries each known server once. Does nothing if already connected.
    ///
    /// # Errors
    ///
    /// [`Error::Unreachable`] if no server can be reached. It names the first one.
    pub fn connect(&mut self) -> Result<&str, Error> {
        let deadline = self.state.deadline(self.state.config.timeout);
        self.state.find_home(&deadline)?;
        Ok(self.state.router.address(self.state.home))
    }

    /// Closes all connections. Returns the address of the [`server`](Self::server) that the client
    /// was connected to.
    pub fn disconnect(&mut self) -> Option<&str> {
        let was_connected = self.server().is_some();
        self.state.forget();
        self.state.close();
        was_connected.then(|| self.state.router.address(self.state.home))
    }

    /// Closes all connections and uses `servers` from now on.
    pub fn set_servers(&mut self, servers: Vec<String>) {
        self.state.forget();
        self.state = ClientState::new(servers, self.state.config.clone());
    }

    /// Returns the address of the server that answers questions about the cluster, such as [`info`](Self::info), if the client is
    /// connected to it.
    #[must_use]
    pub fn server(&self) -> Option<&str> {
        let home = self.state.home;
        let is_connected = |(server, link): (usize, &crate::link::Link)| {
            server == home && link.connection.is_some()
        };
        self.state.all_links().any(is_connected).then(|| self.state.router.address(home))
    }

    /// Returns the settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.state.config
    }

    /// Changes the longest key and value that the client sends, for example to the limits in a server's [`info`](Self::info).
    pub fn set_limits(&mut self, limits: protocol::Limits) {
        self.state.config.limits = limits;
    }

    /// Sets the interrupt for later operations. With `None`, only their time limits end them.
    pub fn set_interrupt(&mut self, interrupt: Option<crate::Interrupt>) {
        self.state.config.interrupt = interrupt;
    }

    /// Checks that a server answers.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get).
    pub fn ping(&mut self) -> Result<(), Error> {
        self.any(&Request::Ping, |server, reply| answer::pong(server, reply))
    }

    /// Stores `value` under `key`.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<Stored> {
        self.put_with(key, value, PutOptions::default())
    }

    /// Stores `value` under `key` if a condition holds, or for a limited time.
    ///
    /// If the condition does not hold, the write is refused with [`Error::Conflict`].
    pub fn put_with(&mut self, key: &[u8], value: &[u8], options: PutOptions) -> Outcome<Stored> {
        let checked = self.state.check_key(key).and_then(|()| self.state.check_value(value));
        if let Err(error) = checked {
            return Outcome::Refused(error);
        }
        self.one(key, OpKind::Put { value: value.into(), options }).map(OpValue::stored).into()
    }

    /// Deletes `key`. Returns whether it had a value.
    pub fn delete(&mut self, key: &[u8]) -> Outcome<bool> {
        if let Err(error) = self.state.check_key(key) {
            return Outcome::Refused(error);
        }
        self.one(key, OpKind::Delete).map(OpValue::deleted).into()
    }

    /// Returns the value of `key`, or `None` if it has none.
    ///
    /// # Errors
    ///
    /// Any [`Error`] except [`Error::Doubt`].
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.state.check_key(key)?;
        self.one(key, OpKind::Get).map(OpValue::found).map_err(|failure| failure.error)
    }

    /// Returns the value of `key` and its version, or `None` if it has no value.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get).
    pub fn read(&mut self, key: &[u8]) -> Result<Option<Versioned>, Error> {
        self.state.check_key(key)?;
        self.one(key, OpKind::Read).map(OpValue::read).map_err(|failure| failure.error)
    }

    /// Returns the arcs (token ranges) of the ring and the primary of each, as one server knows
    /// them.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get).
    pub fn keyrange(&mut self) -> Result<Vec<Range>, Error> {
        self.any(&Request::Keyrange, |server, reply| answer::ranges(server, false, reply))
    }

    /// Returns the arcs of the ring and the servers that answer reads for each, the primary first, as one server knows them.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get).
    pub fn keyrange_read(&mut self) -> Result<Vec<Range>, Error> {
        self.any(&Request::KeyrangeRead, |server, reply| answer::ranges(server, true, reply))
    }

    /// Returns the address of the cluster's coordinator, the ECS, as one server knows it.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] if the server belongs to no cluster; otherwise as [`get`](Self::get).
    pub fn ecs(&mut self) -> Result<String, Error> {
        self.any(&Request::Ecs, |server, reply| answer::ecs(server, reply))
    }

    /// Returns statistics of one server, as names and values.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get).
    pub fn info(&mut self) -> Result<Vec<(String, String)>, Error> {
        self.any(&Request::Info, |server, reply| answer::info(server, reply))
    }

    /// Tells one server to copy its data into `folder`, a new folder on the server's machine. `timeout` replaces the usual limit.
    pub fn backup(&mut self, folder: &[u8], timeout: Duration) -> Outcome<Backup> {
        let request = Request::Backup { path: folder.into() };
        if folder.is_empty() {
            return Outcome::Refused(Error::Empty { part: "folder" });
        }
        let begin =
            || |server: &str, reply: &mut protocol::Reply<'_>| Some(answer::backup(server, reply));
        self.state.ask(&request, Kind::Write, timeout, begin).into()
    }

    /// Returns a page of up to `count` entries. It begins at `cursor`, or with the first entry if that is `None`. To read all
    /// entries in a loop, [`entries`](Self::entries) is simpler.
    ///
    /// The whole page is in memory, so choose `count` to suit the length of the values. A scan returns every entry that exists
    /// from its beginning to its end. It may return an entry twice if servers join, leave or fail meanwhile.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get).
    pub fn scan(&mut self, cursor: Option<&Cursor>, count: u32) -> Result<Page, Error> {
        self.scan_all(cursor, count, None)
    }

    /// Scans like [`scan`](Self::scan), but continues after entries that cannot be read, and adds them to `left_out`.
    ///
    /// # Errors
    ///
    /// As [`get`](Self::get), if nothing more can be read at all.
    pub fn salvage(
        &mut self,
        cursor: Option<&Cursor>,
        count: u32,
        left_out: &mut Vec<LeftOut>,
    ) -> Result<Page, Error> {
        self.scan_all(cursor, count, Some(left_out))
    }

    /// Returns a pipeline, which sends many requests without waiting for the answer to each.
    ///
    /// # Errors
    ///
    /// [`Error::Unreachable`] if no server can be reached.
    pub fn pipeline(&mut self) -> Result<Pipeline<'_>, Error> {
        self.connect()?;
        Ok(Pipeline::new(&mut self.state))
    }

    /// Executes one operation on a key.
    fn one(&mut self, key: &[u8], kind: OpKind<'_>) -> Result<OpValue, Failure> {
        let deadline = self.state.deadline(self.state.config.timeout);
        let mut run = Run::new(&mut self.state);
        run.submit(Op::new(key.into(), kind, deadline));
        let Some(attempt) = run.next() else { unreachable!("it was submitted") };
        attempt
    }

    /// Sends a request that changes nothing to any server.
    fn any<T>(
        &mut self,
        request: &Request<'_>,
        take: impl Fn(&str, &mut protocol::Reply<'_>) -> Result<T, Failure>,
    ) -> Result<T, Error> {
        let timeout = self.state.config.timeout;
        let begin = || |server: &str, reply: &mut protocol::Reply<'_>| Some(take(server, reply));
        self.state.ask(request, Kind::Read, timeout, begin).map_err(|failure| failure.error)
    }
}

impl Drop for Client {
    /// Tells the servers that they can forget this client's request ids, if this is possible without waiting.
    fn drop(&mut self) {
        self.state.forget();
    }
}

impl OpValue {
    pub(crate) fn stored(self) -> Stored {
        let Self::Stored(stored) = self else { unreachable!("it was a put") };
        stored
    }

    pub(crate) fn deleted(self) -> bool {
        let Self::Deleted(was_there) = self else { unreachable!("it was a delete") };
        was_there
    }

    pub(crate) fn found(self) -> Option<Vec<u8>> {
        let Self::Found(value) = self else { unreachable!("it was a get") };
        value
    }

    pub(crate) fn read(self) -> Option<Versioned> {
        let Self::Read(value) = self else { unreachable!("it was a read") };
        value
    }
}

impl<T> From<Result<T, Failure>> for Outcome<T> {
    fn from(attempt: Result<T, Failure>) -> Self {
        match attempt {
            Ok(value) => Self::Done(value),
            Err(Failure { error, is_definite: true }) => Self::Refused(error),
            Err(Failure { error, is_definite: false }) => Self::Unknown(error),
        }
    }
}
