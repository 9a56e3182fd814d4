//! The connections of a session that works inside an application.

use std::io;
use std::time::{Duration, Instant};

use client::{Client, Config};
use terminal::answer::Answer;
use transfer::admin::connection::explain;
use transfer::connections::redis_connection::RedisConnection;

use super::entry::Entry;

/// A connection that has been idle for longer than this is pinged before its next request.
/// Otherwise the first write after a server's restart would have an unknown outcome.
const IDLE_MAX: Duration = Duration::from_millis(100);

/// Opens connections to one application, and keeps one of them for reuse.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) entry: Entry,
    /// The servers to try with the application's password.
    servers: Vec<String>,
    /// The server that was most recently reached.
    server: Option<String>,
    kept: Option<Kept>,
}

/// The connection that a session's requests share.
#[derive(Debug)]
struct Kept {
    connection: RedisConnection,
    used_at: Instant,
}

impl Link {
    pub(crate) fn new(entry: Entry, servers: Vec<String>) -> Self {
        Self { entry, servers, server: None, kept: None }
    }

    /// Returns the server that was most recently reached.
    pub(crate) fn server(&self) -> Option<&str> {
        self.server.as_deref()
    }

    /// Closes the kept connection, and returns its server.
    pub(crate) fn disconnect(&mut self) -> Option<String> {
        self.kept = None;
        self.server.take()
    }

    /// Closes the kept connection, and uses `servers` from now on.
    pub(crate) fn set_servers(&mut self, servers: Vec<String>) {
        self.disconnect();
        self.servers = servers;
    }

    /// Opens a new connection inside the application.
    pub(crate) fn open(&mut self, client: &mut Client) -> io::Result<RedisConnection> {
        self.server = None;
        let (connection, server) = match &self.entry {
            Entry::Password(_) => self.log_in(client.config())?,
            Entry::Administrator(name) => {
                let mut connection = RedisConnection::beside(client)?;
                let words: [&[u8]; 3] = [b"APP", b"USE", name.as_bytes()];
                connection.call(&words, |_| Some(())).map_err(explain)?;
                (connection, client.server().unwrap_or_default().to_owned())
            }
        };
        self.server = Some(server);
        Ok(connection)
    }

    /// Logs in at the first server that answers.
    fn log_in(&self, config: &Config) -> io::Result<(RedisConnection, String)> {
        let mut first_error = None;
        for server in &self.servers {
            let error = match RedisConnection::to(server, config) {
                Ok(connection) => return Ok((connection, server.clone())),
                Err(error) => error,
            };
            // Do not try the other servers: each would only count another failed login.
            if error.to_string().starts_with("WRONGPASS") {
                let whose = self.entry.name().unwrap_or("any application");
                return Err(io::Error::other(format!(
                    "{server} refused the login: this is no password of {whose}"
                )));
            }
            let advice = match error.kind() {
                io::ErrorKind::ConnectionRefused => "; name a running server with -s",
                io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                    "; check the --tls flags here and at the server"
                }
                _ => "",
            };
            first_error.get_or_insert(format!("cannot log in at {server}: {error}{advice}"));
        }
        Err(io::Error::other(first_error.unwrap_or_default()))
    }

    /// Runs `work` on the kept connection. After an error the next request gets a new connection,
    /// so that no watch or unread reply is left over.
    pub(crate) fn run<T>(
        &mut self,
        client: &mut Client,
        work: impl FnOnce(&mut RedisConnection) -> Result<T, Answer>,
    ) -> Result<T, Answer> {
        let is_lost = |kept: &mut Kept| {
            kept.used_at.elapsed() > IDLE_MAX
                && kept.connection.call(&[b"PING"], |_| Some(())).is_err()
        };
        self.kept.take_if(is_lost);
        let mut connection = match self.kept.take() {
            Some(kept) => kept.connection,
            None => self.open(client)?,
        };
        let result = work(&mut connection)?;
        self.kept = Some(Kept { connection, used_at: Instant::now() });
        Ok(result)
    }
}
