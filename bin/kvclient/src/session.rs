//! The connection and state that the commands of a prompt or a pipe share.
//!
//! The client connects at the first request. If the server is unreachable then, the error is
//! reported at once, because a person may be waiting. If the connection is lost later, the client
//! library reconnects until the operation's deadline.
//!
//! A session may work inside an application. Its requests for keys then go through a [`Link`].

use std::io;

use access::ClientFlags;
use client::{Client, Config};
use terminal::answer::Answer;
use terminal::exit_status::Status;
use transfer::connections::redis_connection::RedisConnection;

use crate::inside::entry::Entry;
use crate::inside::link::Link;
use crate::shell::transaction::Open;

/// The error after `disconnect`.
const NOT_CONNECTED: &str = "not connected; `connect <address> <port>` connects";

/// The error for a command that an application's password does not allow.
const ONLY_KEYS: &str = "an application's password allows only put, get, show, delete, keys, ttl and ping; this command needs an administrator";

/// A client with its servers, connected or not.
#[derive(Debug)]
pub(crate) struct Session {
    client: Client,
    /// The servers named on the command line.
    pub(crate) servers: Vec<String>,
    /// The connection to the application, if the command line selects one.
    link: Option<Link>,
    /// Whether commands may connect. After `disconnect` they may not.
    may_connect: bool,
    /// The TLS and login flags, which are passed to the programs that the session starts.
    pub(crate) flags: ClientFlags,
    /// The transaction that `begin` has opened.
    pub(crate) transaction: Option<Open>,
}

impl Session {
    /// Returns a session that will use the first of `servers` that can be reached.
    pub(crate) fn new(servers: Vec<String>, config: Config, entry: Option<Entry>) -> Self {
        Self {
            link: entry.map(|entry| Link::new(entry, servers.clone())),
            client: Client::new(servers.clone(), config),
            servers,
            may_connect: true,
            flags: ClientFlags::default(),
            transaction: None,
        }
    }

    /// Returns the settings.
    pub(crate) fn config(&self) -> &Config {
        self.client.config()
    }

    /// Returns whether the session works inside an application.
    pub(crate) fn is_inside(&self) -> bool {
        self.link.is_some()
    }

    /// Returns the name of the session's application, if the name was given.
    pub(crate) fn application(&self) -> Option<&str> {
        self.link.as_ref()?.entry.name()
    }

    /// Checks that a command may run. `takes_application` says whether the command can work inside
    /// an application.
    pub(crate) fn admit(&self, takes_application: bool) -> Result<(), Answer> {
        let message = match self.link.as_ref().map(|link| &link.entry) {
            Some(Entry::Administrator(_)) if !takes_application => {
                "this command cannot be confined to an application, so it takes no --app"
            }
            Some(Entry::Password(_)) if !takes_application => ONLY_KEYS,
            _ => return Ok(()),
        };
        Err(Answer::failed(Status::Usage, message))
    }

    /// Returns the server that requests go to, if the session is connected.
    pub(crate) fn server(&self) -> Option<&str> {
        self.link.as_ref().map_or_else(|| self.client.server(), Link::server)
    }

    /// Connects, and returns a greeting that names the server.
    pub(crate) fn greet(&mut self) -> Answer {
        let connected = match &mut self.link {
            Some(link) => link.run(&mut self.client, |_| Ok(())),
            None => self.client.connect().map(drop).map_err(Answer::from),
        };
        let server = self.server().unwrap_or_default();
        let greeting = format!("connected to {server}; `help` lists the commands");
        connected.map_or_else(|answer| answer, |()| Answer::done(greeting))
    }

    /// Returns the text of the prompt.
    pub(crate) fn prompt(&self) -> String {
        let state = match &self.transaction {
            Some(open) if open.has_failed => " (failed transaction)",
            Some(_) => " (transaction)",
            None => "",
        };
        let name = self.link.as_ref().map(|link| link.entry.name().unwrap_or("application"));
        let inside = name.map(|name| format!("{name}@")).unwrap_or_default();
        format!("{inside}{}{state}> ", self.server().unwrap_or("not connected"))
    }

    /// Returns the line-protocol client, connecting it first if needed. This client never works
    /// inside an application.
    pub(crate) fn client(&mut self) -> Result<&mut Client, Answer> {
        if !self.may_connect {
            return Err(Answer::failed(Status::Refused, NOT_CONNECTED));
        }
        if self.link.as_ref().is_some_and(|link| matches!(link.entry, Entry::Password(_))) {
            return Err(Answer::failed(Status::Usage, ONLY_KEYS));
        }
        if self.client.server().is_none() {
            self.client.connect()?;
        }
        Ok(&mut self.client)
    }

    /// Returns a new connection in Redis's protocol, inside the session's application, if any.
    pub(crate) fn redis(&mut self) -> io::Result<RedisConnection> {
        if let Some(link) = self.link.as_mut().filter(|_| self.may_connect) {
            return link.open(&mut self.client);
        }
        let client = self.client().map_err(|answer| io::Error::other(answer.lines.concat()))?;
        RedisConnection::beside(client)
    }

    /// Runs `work` on the application's connection.
    ///
    /// # Panics
    /// If the session is not [inside](Self::is_inside) an application.
    pub(crate) fn inside<T>(
        &mut self,
        work: impl FnOnce(&mut RedisConnection) -> Result<T, Answer>,
    ) -> Result<T, Answer> {
        let Some(link) = &mut self.link else { unreachable!("the caller has checked") };
        if !self.may_connect {
            return Err(Answer::failed(Status::Refused, NOT_CONNECTED));
        }
        link.run(&mut self.client, work)
    }

    /// Returns the client if it is connected.
    pub(crate) fn connected(&mut self) -> Option<&mut Client> {
        self.client.server().is_some().then_some(&mut self.client)
    }

    /// Connects to another server.
    pub(crate) fn connect(&mut self, server: String) -> Answer {
        self.may_connect = true;
        if let Some(link) = &mut self.link {
            link.set_servers(vec![server.clone()]);
        }
        self.client.set_servers(vec![server]);
        self.greet()
    }

    /// Closes the connection. Only [`connect`](Self::connect) opens another.
    pub(crate) fn disconnect(&mut self) -> Answer {
        self.may_connect = false;
        let of_link = self.link.as_mut().and_then(Link::disconnect);
        match of_link.as_deref().or(self.client.disconnect()) {
            Some(server) => Answer::done(format!("disconnected from {server}")),
            None => Answer::done("was not connected"),
        }
    }
}
