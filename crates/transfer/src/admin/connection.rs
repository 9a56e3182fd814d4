//! Sends the `APP` command, which administers applications. All its subcommands are idempotent, so
//! a request is resent after a lost connection or a failover.
//!
//! An `UNCONFIRMED` error names the servers that have not confirmed a change. The change is stored
//! anyway.
//!
//! * `LIST`, `STATS`, `SLOWLOG name` and `LARGEST name` return JSON, without password digests.
//! * `RESERVE name options` adds an application without a password, or reserves more databases for
//!   an application. The caller then pins or unpins the databases.
//! * `SET name options`, `CLOSE name`, `OPEN name`, `REMOVE name`, `DROPOLD name` and
//!   `DROPNEW name` are as in `kvclient app`.
//! * `ADDPASSWORD name digest`, `SETPASSWORDS name [digest [digest]]` and `READONLY name [digest]`
//!   store or revoke passwords. A digest is the password's BLAKE2s-256 in hexadecimal digits.
//! * `BEGIN name task`, `CLOSE name id`, `SWAP name id` and `END name id` are the steps of a swap,
//!   a rewind, a change of placement and a restore (R160).
//! * `SITE CLOSE` and `SITE OPEN` are as in `kvclient cluster close --no-wait` and `open`.
//! * `CONNECTIONS name` counts each password's connections at all servers, oldest password first.
//! * `USE name [id]` makes this connection act as a client of the application, until `RESET` or
//!   another login. With the `id` from `LIST`, it fails if the application was closed or swapped
//!   since.
//! * `ADDRESSES` returns each server's host and port for Redis clients and for Sentinel clients,
//!   its own first.
//!
//! The options are a JSON object with any of `kind`, `database_count`, `adopted`, `len_max`,
//! `policy`, `durability`, `is_pinned`, `denied`, `has_cluster_clients` and `event_letters`.

use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

use applications::{Description, Stage, UNCONFIRMED};
use client::{Client, Config, Interrupt};
use cluster::coordinator::{ApplicationStatus, Gathered};
use resp::Reply;
use serde::de::DeserializeOwned;
use terminal::answer::{Answer, printable, refused};
use terminal::exit_status::Status;

use crate::connections::redis_connection::{
    RedisConnection, is_in_doubt, is_site_closed, is_transient,
};

/// How much longer than `--timeout` a reply may take. The server first waits for the other servers
/// to confirm a change, and then names those that have not.
const CONFIRMATION_MAX: Duration = Duration::from_secs(30);

/// The pause before a request is sent again.
const RETRY_EVERY: Duration = Duration::from_millis(100);

/// An administrator's connections to a server.
#[derive(Debug)]
pub struct Admin<'c> {
    /// The connection in the line protocol.
    pub client: &'c mut Client,
    connection: Option<RedisConnection>,
    /// Whether an attempt of the last request got no reply, and so may have been executed.
    is_in_doubt: bool,
}

/// The error for a change that is stored, or may be stored, but is not confirmed. `None` if all
/// servers have confirmed the change.
pub type Unconfirmed = Option<Answer>;

impl<'c> Admin<'c> {
    /// Creates an `Admin` that connects to the server of `client` on its first request.
    pub fn new(client: &'c mut Client) -> Self {
        Self { client, connection: None, is_in_doubt: false }
    }

    /// Returns all applications, in the order of their names.
    pub fn list(&mut self) -> Result<Vec<Description>, Answer> {
        self.json(&["LIST"])
    }

    /// Returns the application with this name, if there is one.
    pub fn find(&mut self, name: &str) -> Result<Option<Description>, Answer> {
        Ok(self.list()?.into_iter().find(|it| it.name == name))
    }

    /// Returns the application with this name, or an error if there is none.
    pub fn get(&mut self, name: &str) -> Result<Description, Answer> {
        let missing = || refused(format!("there is no application {name}; `app list` shows all"));
        self.find(name)?.ok_or_else(missing)
    }

    /// Returns the application with this name, or an error if it is missing, half added or half
    /// removed.
    pub fn get_ready(&mut self, name: &str) -> Result<Description, Answer> {
        let found = self.get(name)?;
        unfinished(&found).map_or(Ok(found), |why| Err(refused(why)))
    }

    /// Returns the statistics of all applications.
    pub fn stats(&mut self) -> Result<Gathered<ApplicationStatus>, Answer> {
        self.json(&["STATS"])
    }

    /// Sends a subcommand whose reply is JSON.
    pub fn json<T: DeserializeOwned>(&mut self, words: &[&str]) -> Result<T, Answer> {
        let parsed = self.ask(words, |reply| match reply {
            Reply::Bulk(text) => Some(serde_json::from_slice(text)),
            _ => None,
        })?;
        parsed.map_err(|error| refused(format!("the server sent unexpected JSON: {error}")))
    }

    /// Sends a read-only subcommand, and parses the reply with `take`.
    pub fn ask<T>(
        &mut self,
        words: &[&str],
        take: impl Fn(&Reply<'_>) -> Option<T>,
    ) -> Result<T, Answer> {
        Ok(self.call(words, take).map_err(explain)?)
    }

    /// Sends a subcommand that changes an application.
    ///
    /// # Errors
    /// Fails only if the change was certainly not made.
    pub fn change(&mut self, words: &[&str]) -> Result<Unconfirmed, Answer> {
        let Err(error) = self.call(words, |_| Some(())) else { return Ok(None) };
        if let Some(why) = error.to_string().strip_prefix(UNCONFIRMED) {
            return Ok(Some(refused(printable(why.trim_start()))));
        }
        if !self.is_in_doubt {
            return Err(explain(error).into());
        }
        let why = printable(&explain(error).to_string());
        let message = format!("{why}; the change may or may not be made: `app list` shows that");
        Ok(Some(Answer::failed(Status::Unknown, message)))
    }

    /// Sends a step of a task, and returns the reply's JSON.
    ///
    /// # Errors
    /// The step was not executed. If the status is [`Status::Unknown`], it may have been.
    pub fn step<T: DeserializeOwned>(&mut self, words: &[&str]) -> Result<T, Answer> {
        self.json(words).map_err(|mut answer| {
            let text = answer.lines.concat();
            if let Some(why) = text.strip_prefix(UNCONFIRMED) {
                answer.lines = vec![why.trim_start().to_owned()];
            }
            if self.is_in_doubt || text.starts_with(UNCONFIRMED) {
                answer.status = Status::Unknown;
            }
            answer
        })
    }

    /// Pauses, and returns whether a step that began at `began_at` may be retried.
    pub fn may_retry(&self, began_at: Instant) -> bool {
        sleep(RETRY_EVERY);
        began_at.elapsed() < self.client.config().timeout && !self.is_interrupted()
    }

    /// Runs `work` to its end even if the user presses Ctrl-C once, before or during `work`,
    /// because clients are waiting for its requests. A second Ctrl-C ends the program.
    pub fn despite_interrupt<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let interrupt = self.client.config().interrupt.clone();
        self.client.set_interrupt(None);
        // Drop the old connection, which would still react to the interrupt.
        self.connection = None;
        let outcome = work(self);
        self.client.set_interrupt(interrupt);
        outcome
    }

    fn is_interrupted(&self) -> bool {
        self.client.config().interrupt.as_ref().is_some_and(Interrupt::is_raised)
    }

    fn call<T>(&mut self, words: &[&str], take: impl Fn(&Reply<'_>) -> Option<T>) -> io::Result<T> {
        let words: Vec<&[u8]> = ["APP"].iter().chain(words).map(|word| word.as_bytes()).collect();
        let began_at = Instant::now();
        self.is_in_doubt = false;
        if self.is_interrupted() {
            return Err(io::Error::other("interrupted; the same command finishes the work"));
        }
        loop {
            match self.call_once(&words, &take) {
                Err(error) if is_site_closed(&error) => {
                    self.connection = None;
                    return Err(io::Error::other(redis::SITE_CLOSED));
                }
                Err(error) if is_transient(&error) && self.may_retry(began_at) => {}
                result => return result,
            }
        }
    }

    fn call_once<T>(
        &mut self,
        words: &[&[u8]],
        take: impl Fn(&Reply<'_>) -> Option<T>,
    ) -> io::Result<T> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.open()?,
        };
        let result = connection.call(words, take);
        if result.as_ref().is_err_and(is_in_doubt) {
            self.is_in_doubt = true;
        } else {
            self.connection = Some(connection);
        }
        result
    }

    fn open(&mut self) -> io::Result<RedisConnection> {
        // Ping first: that makes the client find a server that answers. If the client is refused,
        // the user gets the client's usual error message.
        self.client.ping().map_err(|error| io::Error::other(terminal::answer::explain(&error)))?;
        let config = self.client.config();
        let config = Config { timeout: config.timeout + CONFIRMATION_MAX, ..config.clone() };
        RedisConnection::to(self.client.server().unwrap_or_default(), &config)
    }
}

/// Returns advice for an application that is half added or half removed.
pub fn unfinished(application: &Description) -> Option<String> {
    let name = &application.name;
    match application.stage {
        Stage::Ready => None,
        Stage::Adding => Some(format!(
            "{name} is half added; the same `app add` finishes that, and `app remove {name}` takes it back"
        )),
        Stage::Removing => {
            Some(format!("{name} is being removed; `app remove {name}` finishes that"))
        }
    }
}

/// Rewords an error of the command `APP` for the operator.
pub fn explain(error: io::Error) -> io::Error {
    let text = error.to_string();
    let message = if text.starts_with("NOPERM") {
        format!("{text}; this needs a user with the right `admin` for all databases")
    } else if let Some(why) = text.strip_prefix("ERR ") {
        why.to_owned()
    } else {
        return error;
    };
    io::Error::other(message)
}
