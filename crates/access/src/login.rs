//! The login state of one connection: its user, its application and its permissions.
//!
//! Changes to the users file also apply to open connections. A connection whose user was removed,
//! or got a new password, must log in again.
//!
//! The caller checks the passwords of applications, and then [enters](Login::enter_application) the
//! application. A connection that tried to log in to an application never falls back to the default
//! user (R119).

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use protocol::{AUTH_REQUIRED, Credentials, TOO_MANY_CONNECTIONS};
use record_names::Numbering;

use crate::application_password;
use crate::checker::Verdict;
use crate::description::Description;
use crate::password::Password;
use crate::permissions::{ApplicationPermissions, Need, Permissions};
use crate::users::Users;
use crate::users_file::{DEFAULT_USER, User};

/// Why a request is refused. `Display` is the text for the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The connection must log in first.
    NoLogin,
    /// The user lacks the named permission.
    NoRight(&'static str),
    /// The user is denied the named command.
    Command(&'static str),
    /// The user may not use this database.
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
    /// There is no such user, or the password is wrong.
    #[error("wrong user name or password")]
    Wrong,
    /// The password was not checked, and may be right. The connection gets no further attempt, and
    /// must be closed. Clients recognise the start of the message as a reason to reconnect.
    #[error("{TOO_MANY_CONNECTIONS} wait for a login, try again")]
    Unchecked,
}

/// The user of a connection. In a process without users, everything is allowed.
#[derive(Clone, Debug)]
pub struct Login {
    users: Option<Arc<Users>>,
    remote: SocketAddr,
    /// The user whose password the connection has presented.
    proven: Option<Arc<User>>,
    /// The user whose permissions the connection has. It was looked up when the users had the
    /// version in `version`.
    user: Option<Arc<User>>,
    version: Option<u64>,
    /// Whether a login was turned away unchecked. Later attempts in the same batch of requests are
    /// then refused, so that a client cannot guess passwords without waiting in the queue.
    was_turned_away: bool,
    /// The application that the connection has entered. An administrator who has entered an
    /// application stays in `proven`.
    application: Option<Arc<Entered>>,
    /// Whether the connection must log in, even if the process admits connections without a login.
    is_locked_out: bool,
}

/// The application that a connection has entered, represented as a user.
#[derive(Debug)]
struct Entered {
    user: Arc<User>,
    numbering: Numbering,
    /// Whether the connection has presented the application's own password.
    has_password: bool,
}

impl Login {
    pub(crate) fn new(users: Option<Arc<Users>>, remote: SocketAddr) -> Self {
        let mut login = Self {
            users,
            remote,
            proven: None,
            user: None,
            version: None,
            was_turned_away: false,
            application: None,
            is_locked_out: false,
        };
        login.refresh();
        login
    }

    /// Returns the login state of a connection that needs no login, whatever users the process has.
    #[must_use]
    pub fn open(remote: SocketAddr) -> Self {
        Self::new(None, remote)
    }

    /// Returns whether the connection's permissions must be checked: the process has users, or the
    /// connection is meant for an application.
    #[must_use]
    #[inline]
    pub fn has_users(&self) -> bool {
        self.users.is_some() || self.user.is_some() || self.is_locked_out
    }

    /// Returns whether the process has a users file.
    #[must_use]
    pub fn has_file_of_users(&self) -> bool {
        self.users.is_some()
    }

    /// Returns the databases of the connection's application, or else the shared databases.
    #[must_use]
    #[inline]
    pub fn numbering(&self) -> Numbering {
        self.application.as_ref().map_or(Numbering::PLAIN, |entered| entered.numbering)
    }

    /// Returns whether the connection has no `db=` restriction. Only such a connection can reach
    /// the databases of applications.
    #[must_use]
    pub fn has_all_databases(&self) -> bool {
        self.user
            .as_ref()
            .map_or(!self.has_users(), |it| it.permissions.restrictions.allow_all_databases())
    }

    /// Enters the application whose password the connection has presented.
    pub fn enter_application(&mut self, name: &str, permissions: ApplicationPermissions<'_>) {
        self.proven = None;
        self.enter(name, permissions, true);
    }

    /// Gives an administrator's connection an application's permissions in place of its own. The
    /// connection keeps them only as long as its user remains an administrator.
    pub fn use_application(&mut self, name: &str, permissions: ApplicationPermissions<'_>) {
        self.enter(name, permissions, false);
    }

    fn enter(&mut self, name: &str, permissions: ApplicationPermissions<'_>, has_password: bool) {
        let numbering = permissions.numbering;
        let permissions = Permissions::of_application(permissions);
        let user = Arc::new(User { name: name.to_owned(), password: None, permissions });
        self.application = Some(Arc::new(Entered { user, numbering, has_password }));
        self.is_locked_out = false;
        self.find_user();
    }

    pub(crate) fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Returns who acts on this connection, for the log. An administrator is still logged by name
    /// inside an application.
    pub(crate) fn actor(&self) -> String {
        let own = self.proven.as_ref().map_or(DEFAULT_USER, |user| &user.name);
        match self.application.as_deref() {
            None => own.to_owned(),
            Some(Entered { user, has_password: true, .. }) => {
                format!("{} with the application's password", user.name)
            }
            Some(Entered { user, .. }) => format!("{own} in the application {}", user.name),
        }
    }

    /// Records a refused login with an application's password. The connection must log in again.
    pub fn refuse_application(&mut self, why: &str) {
        application_password::note_refusal(self.remote, why);
        self.lock_out();
    }

    /// Revokes all permissions until the next login.
    pub fn lock_out(&mut self) {
        self.become_user(None);
        self.is_locked_out = true;
        self.user = None;
    }

    /// Leaves any application, and takes the permissions of the user `proven`, or of the default
    /// user.
    fn become_user(&mut self, proven: Option<Arc<User>>) {
        self.proven = proven;
        self.application = None;
        self.is_locked_out = false;
        self.find_user();
    }

    /// Looks up the user whose permissions the connection has now.
    #[cold]
    fn find_user(&mut self) {
        self.version = self.users.as_ref().map(|users| users.version());
        let own = self.users.as_ref().and_then(|users| match &self.proven {
            Some(proven) => users.find_same(proven),
            None => users.anonymous(),
        });
        let may_use_applications = |user: &Arc<User>| {
            user.permissions.is_admin && user.permissions.restrictions.allow_all_databases()
        };
        self.user = match &self.application {
            _ if self.is_locked_out => None,
            None => own,
            Some(_) if self.proven.is_some() && !own.as_ref().is_some_and(may_use_applications) => {
                None
            }
            Some(entered) => Some(Arc::clone(&entered.user)),
        };
    }

    /// Returns, as text, the permissions that another server must check for this user's scripts.
    /// `None` means that the scripts may use all keys and commands.
    #[must_use]
    pub fn permissions_to_forward(&self) -> Option<&str> {
        match &self.user {
            Some(user) if user.permissions.cover_all_keys() => None,
            Some(user) => Some(&user.permissions.text),
            None if self.has_users() => Some(""),
            None => None,
        }
    }

    /// Returns the login of a forwarded request that carries the permissions in `text`.
    ///
    /// # Errors
    /// Returns why the permissions are invalid.
    pub fn with_forwarded_permissions(text: &str) -> Result<Self, String> {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        Ok(Self { user: Some(crate::forwarded::user_with(text)?), ..Self::open(nowhere) })
    }

    /// Returns whether the connection must log in before it can do anything.
    #[must_use]
    #[inline]
    pub fn is_pending(&self) -> bool {
        self.has_users() && self.user.is_none()
    }

    /// Applies any changes to the users. Call this method when requests arrive.
    #[inline]
    pub fn refresh(&mut self) {
        if self.users.as_ref().is_some_and(|users| self.version != Some(users.version())) {
            self.find_user();
        }
    }

    /// Logs in. After a failure the connection keeps its user, unless the password was meant for an
    /// application. `has_ended` tells whether the client has closed its side of the connection, so
    /// that no work is done for a client that has gone.
    ///
    /// # Errors
    /// Returns why the login failed. Neither the error nor the time taken reveals whether the user
    /// exists.
    pub fn log_in(
        &mut self,
        credentials: &Credentials,
        has_ended: &dyn Fn() -> bool,
    ) -> Result<(), LoginError> {
        if self.is_for_application(credentials) {
            self.refuse_application("it is unknown, or came in the line protocol");
            return Err(LoginError::Wrong);
        }
        let outcome = self.log_in_as_user(credentials, has_ended);
        if outcome.is_err() {
            self.note_failure(credentials.user.as_bytes());
            self.note_failure(&credentials.password);
        }
        outcome
    }

    /// Checks `text`, a part of a login that failed or could not be parsed. If it may contain an
    /// application's password, the connection must log in again.
    pub fn note_failure(&mut self, text: &[u8]) {
        if application_password::is_mentioned_in(text) {
            self.lock_out();
        }
    }

    fn log_in_as_user(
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
            // Do not log an unknown name: it may be a password in the wrong place.
            let name = user.as_ref().map_or("an unknown user", |user| &user.name);
            return Err(self.refuse(users, name, verdict));
        }
        self.become_user(user);
        Ok(())
    }

    /// Returns whether a password is meant for an application. A mangled application password
    /// counts too, but only where a login would accept any password. Otherwise that login would
    /// succeed, and the application would silently write into the shared databases.
    #[must_use]
    pub fn is_for_application(&self, credentials: &Credentials) -> bool {
        let takes_any = |users: &Arc<Users>| {
            users.find(&credentials.user).is_some_and(|user| user.password.is_none())
        };
        application_password::has_shape(&credentials.password)
            || application_password::is_mentioned_in(&credentials.password)
                && self.users.as_ref().is_none_or(takes_any)
    }

    /// Logs in as the default user of a process without users.
    pub fn log_in_as_everybody(&mut self) {
        self.become_user(None);
    }

    /// Logs a refused login. Refusals that need no hash can number thousands a second, so one line
    /// summarizes many of them.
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

    /// Forgets the user, as on a new connection. A connection that was in an application must then
    /// log in again.
    pub fn log_out(&mut self) {
        if self.application.is_some() || self.is_locked_out {
            self.lock_out();
        } else {
            self.become_user(None);
        }
    }

    /// Checks that the connection has a permission.
    ///
    /// # Errors
    /// Returns why the permission is denied.
    #[inline]
    pub fn check(&self, need: Need<'_>) -> Result<(), Denial> {
        if !self.has_users() || self.user.as_ref().ok_or(Denial::NoLogin)?.permissions.allow(need) {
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

    /// Returns whether the connection's user is denied any commands, or is limited to certain
    /// databases.
    #[must_use]
    #[inline]
    pub fn is_restricted(&self) -> bool {
        self.user.as_ref().is_some_and(|user| !user.permissions.restrictions.is_empty())
    }

    /// Returns the names of the commands that the connection's user is denied.
    #[must_use]
    pub fn denied_commands(&self) -> &[&'static str] {
        self.user.as_ref().map_or(&[], |user| &user.permissions.restrictions.denied)
    }

    /// Returns whether the connection has logged in with the cluster's secret, as the ECS does.
    #[must_use]
    pub fn is_cluster(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.name == crate::CLUSTER_USER)
    }

    /// Returns the users that the connection may see: all users if it has `admin`, and otherwise
    /// only its own.
    #[must_use]
    pub fn known_users(&self) -> Vec<Description> {
        match &self.users {
            _ if self.application.is_some() => {
                let with_password =
                    |user| Description { has_password: true, ..Description::of(user) };
                self.user.as_deref().map(with_password).into_iter().collect()
            }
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
    fn a_connection_whose_login_was_turned_away_gets_no_further_attempt() {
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
