//! The connection that the commands of a prompt or a pipe share.
//!
//! The client connects at the first request. If the server cannot be reached then, this is reported at once, because a person may
//! be waiting. If the connection is lost later, the library connects again until the operation's deadline.

use access::ClientFlags;
use client::{Client, Config};

use crate::answer::Answer;
use crate::shell::transaction::Open;
use terminal::exit_status::Status;

/// A client with its servers, connected or not.
#[derive(Debug)]
pub(crate) struct Session {
    client: Client,
    /// Whether commands may connect. After `disconnect` they may not.
    may_connect: bool,
    /// The flags for TLS and the user, for programs that it starts.
    pub(crate) flags: ClientFlags,
    /// The transaction that `begin` has opened.
    pub(crate) transaction: Option<Open>,
}

impl Session {
    /// Returns a session that will use the first of `servers` that can be reached.
    pub(crate) fn new(servers: Vec<String>, config: Config) -> Self {
        Self {
            client: Client::new(servers, config),
            may_connect: true,
            flags: ClientFlags::default(),
            transaction: None,
        }
    }

    /// Returns the settings.
    pub(crate) fn config(&self) -> &Config {
        self.client.config()
    }

    /// Connects, and names the server.
    pub(crate) fn greet(&mut self) -> Answer {
        match self.client.connect() {
            Ok(server) => Answer::done(format!("connected to {server}; `help` lists the commands")),
            Err(error) => error.into(),
        }
    }

    /// Returns the text of the prompt.
    pub(crate) fn prompt(&self) -> String {
        let state = match &self.transaction {
            Some(open) if open.has_failed => " (failed transaction)",
            Some(_) => " (transaction)",
            None => "",
        };
        format!("{}{state}> ", self.client.server().unwrap_or("not connected"))
    }

    /// Returns the client, connected.
    pub(crate) fn client(&mut self) -> Result<&mut Client, Answer> {
        if !self.may_connect {
            let message = "not connected; `connect <address> <port>` connects";
            return Err(Answer::failed(Status::Refused, message));
        }
        if self.client.server().is_none() {
            self.client.connect()?;
        }
        Ok(&mut self.client)
    }

    /// Returns the client if it is connected.
    pub(crate) fn connected(&mut self) -> Option<&mut Client> {
        self.client.server().is_some().then_some(&mut self.client)
    }

    /// Connects to another server.
    pub(crate) fn connect(&mut self, server: String) -> Answer {
        self.may_connect = true;
        self.client.set_servers(vec![server]);
        self.greet()
    }

    /// Closes the connection. Only [`connect`](Self::connect) opens another.
    pub(crate) fn disconnect(&mut self) -> Answer {
        self.may_connect = false;
        match self.client.disconnect() {
            Some(server) => Answer::done(format!("disconnected from {server}")),
            None => Answer::done("was not connected"),
        }
    }
}
