//! Who is at the other end of one connection.
//!
//! Changes of the file of users also hold for open connections. One whose user was removed or got another password must log in again.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use protocol::{AUTH_REQUIRED, Credentials, TOO_MANY_CONNECTIONS};

use crate::checker::Verdict;
use crate::description::Description;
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
    /// The user is denied the command of this name.
    Command(&'static str),
    /// The user is limited to other databases than this.
    Database(u8),
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLogin => f.write_str(AUTH_REQUIRED),
            Self::NoRight(right) => write!(f, "permission denied: this needs the right `{right}`"),
            Self::Command(name) => write!(f, "permission denied: this user may not use `{name}`"),
            Self::Database(number) => {
                write!(f, "permission denied: this user may not use database {number}")
            }
        }
    }
}

/// Why a login fails. `Display` is the text for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The process has no users.
    #[error("there are no users here, so no login is needed")]
    NoUsers,
    /// There is no such user, or it has another password.
    #[error("wrong user name or password")]
    Wrong,
    /// The password was not checked, and may be right. The connection gets no other try, and is to
    /// be closed. Clients know the text's beginning as a reason to connect again.
    #[error("{TOO_MANY_CONNECTIONS} wait for a login, try again")]
    Unchecked,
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
    /// Whether a login was not checked. The rest of a batch must not guess without waiting.
    was_turned_away: bool,
}

impl Login {
    pub(crate) fn new(users: Option<Arc<Users>>, remote: SocketAddr) -> Self {
        let mut login =
            Self { users, remote, proven: None, user: None, version: None, was_turned_away: false };
        login.refresh();
        login
    }

    /// Returns the login of a connection that needs none, whatever users the process has.
    #[must_use]
    pub fn open(remote: SocketAddr) -> Self {
        Self::new(None, remote)
    }

    /// Returns whether the process has users.
    #[must_use]
    #[inline]
    pub fn has_users(&self) -> bool {
        self.users.is_some() || self.user.is_some()
    }

    /// Returns the rights that another server must check for this user's scripts, as text. `None`:
    /// they may use all keys and commands.
    #[doc(hidden)]
    #[must_use]
    pub fn rights_to_forward(&self) -> Option<&str> {
        match &self.user {
            Some(user) if user.rights.cover_all_keys() => None,
            Some(user) => Some(&user.rights.text),
            None if self.has_users() => Some(""),
            None => None,
        }
    }

    /// Returns the login of a forwarded request that has brought these rights.
    ///
    /// # Errors
    /// What is wrong with them.
    #[doc(hidden)]
    pub fn with_forwarded_rights(text: &str) -> Result<Self, String> {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        Ok(Self { user: Some(crate::forwarded::user_with(text)?), ..Self::open(nowhere) })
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

    /// Logs in. After a failure the connection keeps its user. `has_ended` tells whether the client
    /// has ended its side of the connection, so that no work is done for one that has gone.
    ///
    /// # Errors
    /// Why not. Neither the error nor the time taken shows whether the user exists.
    pub fn log_in(
        &mut self,
        credentials: &Credentials,
        has_ended: &dyn Fn() -> bool,
    ) -> Result<(), LoginError> {
        let users = self.users.as_ref().ok_or(LoginError::NoUsers)?;
        if self.was_turned_away {
            return Err(LoginError::Unchecked);
        }
        let user = users.find(&credentials.user);
        let nobody = Password::exactly(None);
        let password = user.as_ref().map_or(Some(&nobody), |user| user.password.as_deref());
        let check = |password| users.checker.check(password, credentials, self.remote, has_ended);
        let verdict = password.map_or(Verdict::Right, check);
        if verdict != Verdict::Right {
            self.was_turned_away = verdict == Verdict::Unchecked;
            // An unknown name may be a password in the wrong place.
            let name = user.as_ref().map_or("an unknown user", |user| &user.name);
            return Err(self.refuse(users, name, verdict));
        }
        (self.proven, self.version) = (user, None);
        self.refresh();
        Ok(())
    }

    /// Logs a refusal. Those that cost no hash can be thousands a second, so they share their lines.
    fn refuse(&self, users: &Users, name: &str, verdict: Verdict) -> LoginError {
        users.count_refusal();
        let (remote, is_unchecked) = (self.remote, verdict == Verdict::Unchecked);
        if verdict == Verdict::Wrong {
            log::warn!("{remote}: refused a login as {name}");
        } else if let Some(count) = users.checker.count_cheap_refusal() {
            let why = if is_unchecked { "too many fail" } else { "it was wrong before" };
            log::warn!(
                "{remote}: did not check a login as {name}: {why} ({count} since the last such line)"
            );
        }
        if is_unchecked { LoginError::Unchecked } else { LoginError::Wrong }
    }

    /// Forgets the user, as on a new connection.
    pub fn log_out(&mut self) {
        (self.proven, self.version) = (None, None);
        self.refresh();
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
        Err(match need {
            Need::Read(_) | Need::ReadSome => Denial::NoRight("read"),
            Need::Write(_) | Need::WriteSome => Denial::NoRight("write"),
            Need::Admin | Need::Login => Denial::NoRight("admin"),
            Need::Command(name) => Denial::Command(name),
            Need::Database(number) => Denial::Database(number),
        })
    }

    /// Returns whether its user is denied commands, or limited to databases.
    #[must_use]
    #[inline]
    pub fn is_restricted(&self) -> bool {
        self.user.as_ref().is_some_and(|user| !user.rights.restrictions.is_empty())
    }

    /// Returns the names of the commands that its user is denied.
    #[must_use]
    pub fn denied_commands(&self) -> &[&'static str] {
        self.user.as_ref().map_or(&[], |user| &user.rights.restrictions.denied)
    }

    /// Returns whether the connection has logged in with the cluster's secret, as the ECS does.
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.name == crate::CLUSTER_USER)
    }

    /// Returns the users that the connection may know: all with `admin`, and otherwise its own.
    #[must_use]
    pub fn known_users(&self) -> Vec<Description> {
        match &self.users {
            None => vec![Description::of_everybody()],
            Some(users) if self.check(Need::Admin).is_ok() => {
                users.all().iter().map(|user| Description::of(user)).collect()
            }
            Some(_) => self.user.iter().map(|user| Description::of(user)).collect(),
        }
    }

    /// Returns whether the connection may read `key`.
    #[must_use]
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.check(Need::Read(key)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_whose_login_was_not_checked_gets_no_other_try() {
        let users = Arc::new(Users::load("/dev/null".as_ref(), Some(b"secret")).unwrap());
        let connect = || Login::new(Some(Arc::clone(&users)), ([127, 0, 0, 1], 1).into());
        let try_as = |login: &mut Login, password: &str| {
            login.log_in(&Credentials::new(crate::CLUSTER_USER, password), &|| true)
        };
        let mut gone = connect();
        let mut outcomes = (0..10).map(|number| try_as(&mut gone, &number.to_string()));
        assert_eq!(outcomes.position(|outcome| outcome == Err(LoginError::Unchecked)), Some(4));
        gone.log_out();
        assert_eq!(try_as(&mut gone, "secret"), Err(LoginError::Unchecked));
        assert_eq!(try_as(&mut connect(), "secret"), Ok(()));
    }
}
