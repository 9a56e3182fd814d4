//! The settings of a client and of a put, and their defaults.

use std::time::Duration;

use protocol::{Condition, Credentials, Limits};

use crate::{Interrupt, RenewedPassword};

/// The default time limit of an operation, including retries. A cluster replaces a crashed server in about a second, so
/// this leaves room for several attempts.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// The default time limit of one attempt to connect. A running server answers in milliseconds, and there may be others to
/// try.
pub const CONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// The default time limit of one attempt while no byte is sent or received on its connection. It is
/// longer than an occasional stall of a disk. The attempt ends sooner if another server has taken
/// over, or if a read can go to another copy.
pub const ATTEMPT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);

/// Settings of a [`Client`](crate::Client).
///
/// For servers with TLS and users:
///
/// ```no_run
/// use client::{Client, Config, Credentials, Tls};
///
/// let config = Config {
///     tls: Some(Tls::new("ca.pem", None)?),
///     credentials: Some(Credentials::new("shop", std::env::var("SHOP_PASSWORD")?)),
///     ..Config::default()
/// };
/// let client = Client::new(vec!["10.0.0.5:5153".to_owned()], config);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Config {
    /// The time limit of an operation, from the call to its outcome.
    pub timeout: Duration,
    /// The time limit of one attempt to connect to one address. The rest of `timeout` limits it too.
    pub connect_timeout: Duration,
    /// The time limit of one attempt while no byte is sent or received on its connection. It
    /// applies only if the request can be sent again.
    pub attempt_timeout: Duration,
    /// Whether reads go to all copies of a key in turn. If not, they go to its primary.
    pub spreads_reads: bool,
    /// The longest key and value that the client sends. The server has its own limits.
    pub limits: Limits,
    /// The longest line that the client accepts from a server, in bytes.
    pub reply_len_max: usize,
    /// Ends operations early when the interrupt is raised.
    pub interrupt: Option<Interrupt>,
    /// Encrypts all connections, and checks the certificates of servers.
    pub tls: Option<tls::Connector>,
    /// The user as whom every connection logs in.
    pub credentials: Option<Credentials>,
    /// Replaces the password of `credentials` for new connections, when it is set.
    pub renewed_password: Option<RenewedPassword>,
}

impl Config {
    /// Returns the user and the password with which a new connection logs in.
    #[must_use]
    pub fn login(&self) -> Option<Credentials> {
        let mut credentials = self.credentials.clone()?;
        if let Some(password) = self.renewed_password.as_ref().and_then(RenewedPassword::get) {
            credentials.password = password;
        }
        Some(credentials)
    }
}

impl Default for Config {
    fn default() -> Self {
        let limits = Limits::default();
        Self {
            timeout: TIMEOUT_DEFAULT,
            connect_timeout: CONNECT_TIMEOUT_DEFAULT,
            attempt_timeout: ATTEMPT_TIMEOUT_DEFAULT,
            spreads_reads: true,
            limits,
            reply_len_max: limits.line_len_max(),
            interrupt: None,
            tls: None,
            credentials: None,
            renewed_password: None,
        }
    }
}

/// Options of [`Client::put_with`](crate::Client::put_with).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// Store the value only if this condition holds.
    pub condition: Option<Condition>,
    /// Delete the value after this time, rounded up to milliseconds.
    pub ttl: Option<Duration>,
}
