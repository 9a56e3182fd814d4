//! Sends a request to a server, as a client would, and returns the answer.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use access::CLUSTER_USER;
use client::{Config, Coordinator, Credentials, Tls};
use cluster::Map;
use cluster::lines::{DELTA_LEN_MAX, Secret};
use protocol::{AUTH_REQUIRED, TLS_REQUIRED, TOO_MANY_CONNECTIONS};
use serde::de::DeserializeOwned;

/// Timeouts for connecting to a server, and for a whole request.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum length of an answer in bytes. The longest is a map, with the command's name and the
/// cluster id.
const ANSWER_LEN_MAX: usize = DELTA_LEN_MAX + 1024;

/// The reason why a query to a server failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct QueryError {
    pub(crate) cause: Cause,
    text: String,
}

/// What a failed request shows about the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The address is not of the form `host:port`.
    Address,
    /// Nothing answers at the address.
    Unreachable,
    /// The server is running, but its TLS settings do not match ours.
    Tls,
    /// The server is running, but refuses us both with and without the secret.
    Login,
    /// The server is running, but has no free connection.
    Busy,
    /// Something accepts connections, but does not answer as a server of a cluster.
    Answer,
}

impl Cause {
    /// Returns the cause that a server names in `answer`, if that is a known refusal.
    fn of_refusal(answer: &str) -> Option<Self> {
        let known = [
            (TLS_REQUIRED, Self::Tls),
            (AUTH_REQUIRED, Self::Login),
            (TOO_MANY_CONNECTIONS, Self::Busy),
        ];
        known.into_iter().find(|(text, _)| answer.contains(text)).map(|(_, cause)| cause)
    }
}

impl From<client::Error> for QueryError {
    fn from(error: client::Error) -> Self {
        let cause = match &error {
            // The client library also reports a failed handshake as `Unreachable`, so the I/O
            // error's kind decides the cause.
            client::Error::Unreachable { source, .. } => match source.kind() {
                ErrorKind::InvalidInput => Cause::Address,
                ErrorKind::InvalidData => Cause::Tls,
                ErrorKind::BrokenPipe
                | ErrorKind::ConnectionAborted
                | ErrorKind::ConnectionReset
                | ErrorKind::UnexpectedEof => Cause::Answer,
                _ => Cause::Unreachable,
            },
            client::Error::Complaint { what, .. } => {
                Cause::of_refusal(what).unwrap_or(Cause::Login)
            }
            _ => Cause::Answer,
        };
        Self { cause, text: error.to_string() }
    }
}

/// Sends queries to servers, using the ECS's TLS settings and secret.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerQueries {
    pub(crate) tls: Option<Tls>,
    pub(crate) secret: Option<Secret>,
    /// The host name that a server's certificate must carry, by the server's address.
    hosts: Arc<Mutex<BTreeMap<String, String>>>,
    /// Replaces both default timeouts, if set.
    timeout: Option<Duration>,
}

impl ServerQueries {
    pub(crate) fn new(tls: Option<Tls>, secret: Option<Secret>) -> Self {
        Self { tls, secret, ..Self::default() }
    }

    /// Returns a copy whose queries give up on a server after `timeout`.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self.clone() }
    }

    /// Notes the host names of a map's servers.
    pub(crate) fn note_names(&self, map: &Map) {
        let hosts = map.servers().filter_map(|(_, server)| {
            Some((server.address.clone(), server.names.own.as_ref()?.host.clone()))
        });
        *self.hosts.lock().unwrap_or_else(PoisonError::into_inner) = hosts.collect();
    }

    fn tls_for(&self, address: &str) -> Option<Tls> {
        let tls = self.tls.as_ref()?;
        let hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        Some(hosts.get(address).map_or_else(|| tls.clone(), |host| tls.for_host(host)))
    }

    /// Sends `verb` to the server at `address`, and returns the JSON of its answer or the reason for the failure.
    pub(crate) fn json<T: DeserializeOwned>(
        &self,
        address: &str,
        verb: &str,
    ) -> Result<T, QueryError> {
        let json = self.text(address, verb)?;
        serde_json::from_str(&json).map_err(|error| QueryError {
            cause: Cause::Answer,
            text: format!("invalid answer to `{verb}`: {error}"),
        })
    }

    /// Returns the `info` fields of the server at `address`, keyed by name, or the reason for the
    /// failure.
    pub(crate) fn info(&self, address: &str) -> Result<BTreeMap<String, String>, QueryError> {
        let text = self.text(address, "info")?;
        let mut words = text.split(' ').map(str::to_owned);
        Ok(std::iter::from_fn(|| words.next().zip(words.next())).collect())
    }

    /// Asks the server at `address` to promise that it ignores ECS groups older than `generation`.
    /// Returns whether the server stored the promise.
    pub(crate) fn promise(&self, address: &str, generation: u64) -> Result<bool, QueryError> {
        self.text(address, &format!("promise {generation}")).map(|how| how == "stored")
    }

    fn text(&self, address: &str, verb: &str) -> Result<String, QueryError> {
        let success = |answer: &str| {
            let (word, text) = answer.split_once(' ')?;
            let verb = verb.split(' ').next()?;
            word.eq_ignore_ascii_case(&format!("{verb}_success")).then(|| text.to_owned())
        };
        // A server without users refuses a login, so try without credentials first.
        let mut answer = self.ask(address, verb, None)?;
        if let Some(secret) = self.secret.as_ref().filter(|_| answer.ends_with(AUTH_REQUIRED)) {
            let credentials = Credentials::new(CLUSTER_USER, secret.as_bytes());
            answer = self.ask(address, verb, Some(credentials))?;
        }
        success(&answer).ok_or_else(|| {
            let told: String = answer.chars().filter(|c| !c.is_control()).take(100).collect();
            let cause = Cause::of_refusal(&answer).unwrap_or(Cause::Answer);
            QueryError { cause, text: format!("unexpected answer to `{verb}`: {told}") }
        })
    }

    fn ask(
        &self,
        address: &str,
        verb: &str,
        credentials: Option<Credentials>,
    ) -> Result<String, QueryError> {
        let config = Config {
            timeout: self.timeout.unwrap_or(ANSWER_TIMEOUT),
            connect_timeout: self.timeout.unwrap_or(CONNECT_TIMEOUT),
            reply_len_max: ANSWER_LEN_MAX,
            tls: self.tls_for(address),
            credentials,
            ..Config::default()
        };
        Coordinator::new(address.to_owned(), config).ask(verb).map_err(QueryError::from)
    }
}
