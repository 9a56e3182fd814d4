//! Sends a request to a server, as a client would, and returns the answer.

use std::collections::BTreeMap;
use std::time::Duration;

use access::CLUSTER_USER;
use client::{Config, Coordinator, Credentials, Tls};
use cluster::lines::{DELTA_LEN_MAX, Secret};
use protocol::AUTH_REQUIRED;
use serde::de::DeserializeOwned;

/// How long a server may take to accept a connection, and for all of a request.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Longest answer in bytes: a map, with its verb and the cluster's number.
const ANSWER_LEN_MAX: usize = DELTA_LEN_MAX + 1024;

/// What the ECS needs to get in at servers.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerQueries {
    pub(crate) tls: Option<Tls>,
    pub(crate) secret: Option<Secret>,
}

impl ServerQueries {
    /// Sends `verb` to the server at `address`, and returns the JSON of its answer or the reason for the failure.
    pub(crate) fn json<T: DeserializeOwned>(&self, address: &str, verb: &str) -> Result<T, String> {
        let json = self.text(address, verb)?;
        serde_json::from_str(&json).map_err(|error| format!("invalid answer to `{verb}`: {error}"))
    }

    /// Returns the `info` of the server at `address` by name, if it answers.
    pub(crate) fn info(&self, address: &str) -> Option<BTreeMap<String, String>> {
        let text = self.text(address, "info").ok()?;
        let mut words = text.split(' ').map(str::to_owned);
        Some(std::iter::from_fn(|| words.next().zip(words.next())).collect())
    }

    /// Has the server at `address` promise to ignore the ECS's groups below a generation. Returns whether
    /// it has stored that.
    pub(crate) fn promise(&self, address: &str, generation: u64) -> Result<bool, String> {
        self.text(address, &format!("promise {generation}")).map(|how| how == "stored")
    }

    fn text(&self, address: &str, verb: &str) -> Result<String, String> {
        let success = |answer: &str| {
            let (word, text) = answer.split_once(' ')?;
            let verb = verb.split(' ').next()?;
            word.eq_ignore_ascii_case(&format!("{verb}_success")).then(|| text.to_owned())
        };
        // A server without users refuses a login, so the first try has none.
        let mut answer = self.ask(address, verb, None)?;
        if let Some(secret) = self.secret.as_ref().filter(|_| answer.ends_with(AUTH_REQUIRED)) {
            let credentials = Credentials::new(CLUSTER_USER, secret.as_bytes());
            answer = self.ask(address, verb, Some(credentials))?;
        }
        success(&answer).ok_or_else(|| {
            let told: String = answer.chars().filter(|c| !c.is_control()).take(100).collect();
            format!("unexpected answer to `{verb}`: {told}")
        })
    }

    fn ask(
        &self,
        address: &str,
        verb: &str,
        credentials: Option<Credentials>,
    ) -> Result<String, String> {
        let config = Config {
            timeout: ANSWER_TIMEOUT,
            connect_timeout: CONNECT_TIMEOUT,
            reply_len_max: ANSWER_LEN_MAX,
            tls: self.tls.clone(),
            credentials,
            ..Config::default()
        };
        Coordinator::new(address.to_owned(), config).ask(verb).map_err(|error| error.to_string())
    }
}
