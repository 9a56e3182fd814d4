//! A connection to a server that speaks Redis's protocol.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use access::application_password::has_shape;
use client::{Client, Config, Credentials, Tls};
use cluster::Level;
use record_names::DATABASE_COUNT;
use redis::indexes::SavedIndex;
use resp::{Reply, read_reply, write_request};
use rustix::net::RecvFlags;
use tls::Socket;

use super::redis_info::Info;

/// A part of the error with which a server denies access to a database.
pub const DENIED_DATABASE: &str = "no permissions to access database";

/// How many bytes are read at once.
const READ_LEN: usize = 256 * 1024;

/// How many keys a `SCAN` should return.
const SCAN_COUNT: &[u8] = b"1000";

/// One step of a scan: the next cursor (`None` at the end of the scan), and the keys found.
pub(crate) type Scanned = (Option<Vec<u8>>, Vec<Vec<u8>>);

/// The prefixes of transient errors, after which a retry may succeed. After the last error in the
/// list, the outcome of the request is unknown.
const TRANSIENT: [&str; 9] = [
    "TRYAGAIN",
    "LOADING",
    "BUSY ",
    "NOMASTERLINK",
    "NOREPLICAS",
    "OOM",
    redis::TOO_MANY_CLIENTS,
    redis::NOT_EXECUTED,
    "ERR the command may or may not",
];

/// A blocking connection that can pipeline requests.
#[derive(Debug)]
pub struct RedisConnection {
    stream: Socket,
    requests: Vec<u8>,
    replies: Vec<u8>,
    /// How many bytes of `replies` have been consumed.
    at: usize,
    database: u32,
    /// Whether the connection has logged in with an application's password.
    pub(crate) has_application_password: bool,
    /// The number of databases of the application that this connection entered with `APP USE`.
    pub(super) entered_count: Option<u8>,
}

impl RedisConnection {
    /// Connects to `address`, and logs in. An empty user name is not sent. No reply may take longer than `timeout`.
    pub fn open(
        address: &str,
        timeout: Duration,
        tls: Option<&Tls>,
        credentials: Option<&Credentials>,
    ) -> io::Result<Self> {
        let stream = Socket::from(connect(address, timeout)?);
        tls.map_or(Ok(()), |tls| tls.connect(&stream, address, timeout))?;
        let mut connection = Self {
            stream,
            requests: Vec::new(),
            replies: Vec::new(),
            at: 0,
            database: 0,
            has_application_password: credentials.is_some_and(|it| has_shape(&it.password)),
            entered_count: None,
        };
        connection.set_timeout(timeout)?;
        if let Some(Credentials { user, password }) = credentials {
            let user = Some(user.as_bytes()).filter(|user| !user.is_empty());
            let words: Vec<&[u8]> =
                [Some(&b"AUTH"[..]), user, Some(password)].into_iter().flatten().collect();
            // An "unknown command" error echoes the arguments, so cut them off: they include the
            // password.
            connection.call(&words, |_| Some(())).map_err(|error| {
                let text = error.to_string();
                io::Error::new(error.kind(), text.split(", with args").next().unwrap_or_default())
            })?;
        }
        Ok(connection)
    }

    /// Sets the timeout for each reply.
    pub(crate) fn set_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.stream.tcp().set_read_timeout(Some(timeout))?;
        self.stream.tcp().set_write_timeout(Some(timeout))
    }

    /// Opens a second connection to the server of `client`, with the client's TLS settings and
    /// user.
    pub fn beside(client: &mut Client) -> io::Result<Self> {
        // Ping first, so that a refusal is reported with the client's usual message.
        client.ping().map_err(|error| io::Error::other(terminal::advice::explain(&error)))?;
        Self::to(client.server().unwrap_or_default(), client.config())
    }

    /// Connects to a Ringcask server with the TLS settings and the user of `config`.
    pub fn to(server: &str, config: &Config) -> io::Result<Self> {
        let open =
            || Self::open(server, config.timeout, config.tls.as_ref(), config.login().as_ref());
        let mut connection = match open() {
            Err(why) if client::has_learnt_name(server, &why, config) => open()?,
            opened => opened?,
        };
        // Send this program's format level, so that a store with a higher level refuses this
        // program (R191).
        let statement = Level::OWN.statement();
        connection.call(&[b"PING", statement.as_bytes()], |_| Some(())).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => io::Error::other(format!(
                "this needs Redis's protocol, which {server} does not speak on this port: it has another --dialect"
            )),
            _ => error,
        })?;
        Ok(connection)
    }

    /// Sends one request, and parses the reply with `take`. An error reply is returned as an error.
    pub fn call<T>(
        &mut self,
        words: &[&[u8]],
        take: impl Fn(&Reply<'_>) -> Option<T>,
    ) -> io::Result<T> {
        self.add(words);
        self.send()?;
        self.reply(|reply| match error_of(reply) {
            None => take(reply).ok_or_else(|| refused(None)),
            why => Err(refused(why)),
        })?
    }

    /// Returns the source code of the server's function libraries.
    pub fn libraries(&mut self) -> io::Result<Vec<Vec<u8>>> {
        let dumped = self.call(&[b"FUNCTION", b"DUMP"], |reply| match reply {
            Reply::Bulk(payload) => Some(rdb::read_libraries(payload, rdb::STRING_LEN_MAX)),
            _ => None,
        });
        Ok(dumped??)
    }

    /// Returns the source code of the server's function libraries, keyed by library name.
    pub(crate) fn libraries_by_name(&mut self) -> io::Result<BTreeMap<String, Vec<u8>>> {
        let sources = self.libraries()?.into_iter();
        Ok(sources.map(|source| (rdb::library_name(&source), source)).collect())
    }

    /// Returns the value of a setting, or `None` if the server lacks the setting or refuses to show
    /// it.
    pub(crate) fn setting(&mut self, name: &str) -> io::Result<Option<String>> {
        unless_refused(self.call(&[b"CONFIG", b"GET", name.as_bytes()], |reply| {
            let [_, value] = &names_in(reply)?[..] else { return None };
            Some(String::from_utf8_lossy(value).into_owned())
        }))
    }

    /// Selects a database of a Ringcask server, and returns its indexes.
    pub fn indexes_of(&mut self, database: u8) -> io::Result<Vec<SavedIndex>> {
        self.select(database.into())?;
        let sources = self.call(&[b"FT._LIST", b"DEFINITIONS"], names_in)?;
        let indexes = sources.iter().map(|source| SavedIndex::in_source(source));
        indexes.collect::<Option<_>>().ok_or_else(|| refused(None))
    }

    /// Returns a database's indexes, like `indexes_of`. The list is empty if the user may not
    /// select the database, or if the server is too old to have indexes.
    pub(crate) fn visible_indexes_of(&mut self, database: u8) -> io::Result<Vec<SavedIndex>> {
        if unless_refused(self.select(database.into()))?.is_none() {
            return Ok(Vec::new());
        }
        // A connection begins in database 0 without a `SELECT`, so only the listing reveals that
        // database 0 is denied.
        let is_denied = |error: &io::Error| error.to_string().contains(DENIED_DATABASE);
        match self.indexes_of(database) {
            Err(error) if is_denied(&error) || is_unknown_command(&error) => Ok(Vec::new()),
            listed => listed,
        }
    }

    /// Returns the names of the selected database's indexes. `FT.INFO` does not report an index's
    /// complete definition.
    pub(crate) fn index_names(&mut self) -> io::Result<Vec<Vec<u8>>> {
        self.call(&[b"FT._LIST"], names_in)
    }

    /// Sends `command` once for each of `keys` in a database, and parses the replies with `take`.
    /// The replies must be short. After an error the connection is unusable.
    pub(crate) fn ask_each<T>(
        &mut self,
        database: u32,
        command: &[u8],
        keys: &[Vec<u8>],
        take: impl Fn(&Reply<'_>) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        self.select(database)?;
        for key in keys {
            self.add(&[command, key]);
        }
        self.send()?;
        let read = |_| self.reply(|reply| take(reply).ok_or_else(|| refused(error_of(reply))))?;
        keys.iter().map(read).collect()
    }

    /// Returns the server's reply to `INFO`.
    pub fn info(&mut self) -> io::Result<Info> {
        self.call(&[b"INFO"], info_in)
    }

    /// Returns the name of the connection's user or application.
    pub(crate) fn user(&mut self) -> io::Result<String> {
        self.call(&[b"ACL", b"WHOAMI"], |reply| match reply {
            Reply::Bulk(name) => Some(String::from_utf8_lossy(name).into_owned()),
            _ => None,
        })
    }

    /// Returns one section of `INFO`.
    pub(crate) fn info_of(&mut self, section: &[u8]) -> io::Result<Info> {
        self.call(&[b"INFO", section], info_in)
    }

    /// Returns the socket of a connection whose replies have all been read.
    pub(crate) fn into_socket(self) -> Socket {
        self.stream
    }

    /// Selects a database. Sends nothing if it is already selected, because an old Redis Cluster
    /// refuses even `SELECT 0`. After a refusal the connection keeps its previous database.
    pub fn select(&mut self, database: u32) -> io::Result<()> {
        if database == self.database {
            return Ok(());
        }
        let selected = self.send_select(database);
        if selected.is_ok() {
            self.database = database;
        } else if selected.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Other) {
            // Reselect the previous database: after a failed `SELECT`, Ringcask leaves some
            // connections without a database until another `SELECT` succeeds. A second failure is
            // ignored. It means that the server has no such rule, or does not let us use that
            // database.
            drop(self.send_select(self.database));
        }
        selected
    }

    fn send_select(&mut self, database: u32) -> io::Result<()> {
        self.call(&[b"SELECT", database.to_string().as_bytes()], |_| Some(()))
    }

    /// Returns the number of keys in the selected database.
    pub fn key_count(&mut self) -> io::Result<u64> {
        self.call(&[b"DBSIZE"], |reply| match reply {
            Reply::Integer(count) => u64::try_from(*count).ok(),
            _ => None,
        })
    }

    /// Returns how many of the databases 0 to 15 this connection should try to select. Selecting a
    /// database that an application lacks would count as an error of the application, and the
    /// server's log would tell the operator to add that database.
    pub(crate) fn database_count(&mut self) -> io::Result<u8> {
        if !self.has_application_password {
            return Ok(self.entered_count.unwrap_or(DATABASE_COUNT));
        }
        let reported = self.call(&[b"CONFIG", b"GET", b"databases"], |reply| {
            str::from_utf8(names_in(reply)?.last()?).ok()?.parse::<u8>().ok()
        });
        Ok(unless_refused(reported)?.map_or(DATABASE_COUNT, |count| count.min(DATABASE_COUNT)))
    }

    /// Returns databases 0 to 15 with their numbers of keys, up to the first that cannot be selected.
    pub fn key_counts(&mut self) -> io::Result<Vec<(u32, u64)>> {
        let mut counts = Vec::new();
        for database in 0..u32::from(self.database_count()?) {
            match self.select(database) {
                Err(error) if error.kind() == io::ErrorKind::Other => break,
                selected => selected?,
            }
            counts.push((database, self.key_count()?));
        }
        Ok(counts)
    }

    /// Executes one step of a scan for keys that match `pattern`.
    pub fn scan(&mut self, cursor: &[u8], pattern: &[u8]) -> io::Result<Scanned> {
        self.call(&[b"SCAN", cursor, b"MATCH", pattern, b"COUNT", SCAN_COUNT], |reply| {
            let Reply::Array(parts) = reply else { return None };
            let [Reply::Bulk(next), Reply::Array(keys)] = parts.as_slice() else { return None };
            let keys = keys.iter().map(|key| match key {
                Reply::Bulk(key) => Some(key.to_vec()),
                _ => None,
            });
            Some((Some(next.to_vec()).filter(|next| next != b"0"), keys.collect::<Option<_>>()?))
        })
    }

    /// Queues a request for the next [`send`](Self::send). Returns the total length of the queued
    /// requests.
    pub fn add(&mut self, words: &[&[u8]]) -> usize {
        write_request(&mut self.requests, words.iter().copied());
        self.requests.len()
    }

    /// Sends the queued requests.
    pub fn send(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.requests)?;
        self.requests.clear();
        Ok(())
    }

    /// Waits for the next reply, and parses it with `take`.
    pub fn reply<T>(&mut self, take: impl FnOnce(&Reply<'_>) -> T) -> io::Result<T> {
        loop {
            let found = read_reply(self.replies.get(self.at..).unwrap_or_default());
            let found = found.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            if let Some((reply, len)) = found {
                let taken = take(&reply);
                self.at = self.at.saturating_add(len);
                return Ok(taken);
            }
            self.replies.drain(..self.at);
            self.at = 0;
            self.replies.reserve(READ_LEN);
            match self.stream.recv_append(&mut self.replies, RecvFlags::empty()) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
    }
}

fn connect(address: &str, timeout: Duration) -> io::Result<TcpStream> {
    let mut last_error = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, timeout) {
            Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// Returns the pattern for keys that begin with `prefix`.
pub fn prefix_pattern(prefix: &[u8]) -> Vec<u8> {
    prefix.iter().flat_map(|byte| [b'\\', *byte]).chain(*b"*").collect()
}

/// Returns the value of an integer reply.
pub(crate) fn integer(reply: &Reply<'_>) -> Option<i64> {
    if let Reply::Integer(number) = reply { Some(*number) } else { None }
}

/// Returns whether a request that failed with this error may still have been executed.
pub fn is_in_doubt(error: &io::Error) -> bool {
    error.kind() != io::ErrorKind::Other || error.to_string().contains("may or may not")
}

/// Returns whether a retry may succeed: the connection failed, or the server is temporarily unable
/// to serve the request.
pub fn is_transient(error: &io::Error) -> bool {
    match error.kind() {
        io::ErrorKind::Other => TRANSIENT.iter().any(|start| error.to_string().starts_with(start)),
        kind => kind != io::ErrorKind::InvalidData,
    }
}

/// Returns whether a server has refused a request because its site is closed (R213). The server
/// then closes the connection.
pub fn is_site_closed(error: &io::Error) -> bool {
    error.to_string().ends_with(redis::SITE_CLOSED)
}

/// Turns a permanent refusal, such as a missing permission, into `Ok(None)`.
pub fn unless_refused<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::Other && !is_transient(&error) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Returns whether a server supports the request in `words`, which reads a key. A redirection
/// counts as support, because a Redis Cluster node redirects only commands that it knows.
pub(crate) fn knows(connection: &mut RedisConnection, words: &[&[u8]]) -> bool {
    let is_redirection = |why: String| why.starts_with("MOVED ") || why.starts_with("ASK ");
    connection.call(words, |_| Some(())).err().is_none_or(|error| is_redirection(error.to_string()))
}

/// Returns the strings of an array.
fn names_in(reply: &Reply<'_>) -> Option<Vec<Vec<u8>>> {
    let Reply::Array(items) = reply else { return None };
    let name_in = |item: &Reply<'_>| match item {
        Reply::Simple(name) | Reply::Bulk(name) => Some(name.to_vec()),
        _ => None,
    };
    items.iter().map(name_in).collect()
}

/// Returns whether `error` says that the server lacks a command, or hides it.
pub(crate) fn is_unknown_command(error: &io::Error) -> bool {
    error.to_string().starts_with("ERR unknown command")
}

fn info_in(reply: &Reply<'_>) -> Option<Info> {
    match reply {
        Reply::Bulk(text) => Some(Info(String::from_utf8_lossy(text).into_owned())),
        _ => None,
    }
}

/// Returns the text of an error reply.
pub(crate) fn error_of(reply: &Reply<'_>) -> Option<String> {
    match reply {
        Reply::Error(why) => Some(String::from_utf8_lossy(why).into_owned()),
        _ => None,
    }
}

/// Returns an error with the text of an error reply, or, for `None`, the error for an unexpected
/// reply.
pub fn refused(why: Option<String>) -> io::Error {
    io::Error::other(why.unwrap_or_else(|| "a reply that does not fit the request".to_owned()))
}
