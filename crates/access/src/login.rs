//! Who is at the other end of one connection.
//!
//! Changes of the file of users also hold for open connections. One whose user was removed or got another password must log in again.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use protocol::{AUTH_REQUIRED, Credentials};

use crate::password::Password;
use crate::rights::Need;
use crate::users::Users;
use crate::users_file::User;

/// Why a request is refused. `Display` is the text for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The connection must log in first.
    NoLogin,
    /// The user lacks the right of this name.
    NoRight(&'static str),
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLogin => f.write_str(AUTH_REQUIRED),
            Self::NoRight(right) => write!(f, "permission denied: this needs the right `{right}`"),
        }
    }
}

/// The user of a connection. Where a process has no users, it allows everything.
#[derive(Clone, Debug)]
pub struct Login {
    users: Option<Arc<Users>>,
    remote: SocketAddr,
    /// The user whose password the connection has shown.
    proven: Option<Arc<User>>,
    /// The user whose rights it has, as of `version` of the users.
    user: Option<Arc<User>>,
    version: Option<u64>,
}

impl Login {
    pub(crate) fn new(users: Option<Arc<Users>>, remote: SocketAddr) -> Self {
        let mut login = Self { users, remote, proven: None, user: None, version: None };
        login.refresh();
        login
    }

    /// Returns whether the process has users.
    #[must_use]
    #[inline]
    pub fn has_users(&self) -> bool {
        self.users.is_some()
    }

    /// Returns whether the connection must log in before it can do anything.
    #[must_use]
    #[inline]
    pub fn is_pending(&self) -> bool {
        self.has_users() && self.user.is_none()
    }

    /// Takes over changes of the users. Call it when requests arrive.
    #[inline]
    pub fn refresh(&mut self) {
        let Some(users) = &self.users else { return };
        let version = users.version();
        if self.version.replace(version) != Some(version) {
            self.user = match &self.proven {
                Some(proven) => users.find_same(proven),
                None => users.anonymous(),
            };
        }
    }

    /// Logs in. After a failure the connection keeps its user.
    ///
    /// # Errors
    /// The text for the client. Neither it nor the time taken shows whether the user exists.
    pub fn log_in(&mut self, credentials: &Credentials) -> Result<(), &'static str> {
        let users = self.users.as_ref().ok_or("there are no users here, so no login is needed")?;
        let user = users.find(&credentials.user);
        let nobody = Password::exactly(None);
        let password = user.as_ref().map_or(Some(&nobody), |user| user.password.as_deref());
        if password.is_some_and(|password| !password.matches(&credentials.password)) {
            // An unknown name may be a password in the wrong place.
            let name = user.as_ref().map_or("an unknown user", |user| &user.name);
            log::warn!("{}: refused a login as {name}", self.remote);
            return Err("wrong user name or password");
        }
        (self.proven, self.version) = (user, None);
        self.refresh();
        Ok(())
    }

    /// Forgets the user, as on a new connection.
    pub fn log_out(&mut self) {
        *self = Self::new(self.users.clone(), self.remote);
    }

    /// Checks that the connection has a right.
    ///
    /// # Errors
    /// Why it has not.
    #[inline]
    pub fn check(&self, need: Need<'_>) -> Result<(), Denial> {
        if !self.has_users() || self.user.as_ref().ok_or(Denial::NoLogin)?.rights.allow(need) {
            return Ok(());
        }
        Err(Denial::NoRight(match need {
            Need::Read(_) | Need::ReadSome => "read",
            Need::Write(_) | Need::WriteSome => "write",
            Need::Admin | Need::Login => "admin",
        }))
    }

    /// Returns whether the connection may read `key`.
    #[must_use]
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.check(Need::Read(key)).is_ok()
    }
}
