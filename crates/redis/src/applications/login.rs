//! Moves a connection into and out of an application (R118, R119, R121).
//!
//! When a connection changes its application, it drops its subscriptions, watches and tracking,
//! which could reveal the old application's keys. It then selects the new application's database 0.
//! A first login replays the connection's last `SELECT`.
//!
//! The user name may be absent, `default`, or the application's name. A wrong password counts in
//! `logins_refused`, and is logged at most every 10 s. An application's password is verified
//! without a slow hash, so a failure does not count against the client's address in the queue for
//! password hashing.
//!
//! A password in the format of an application's password is never checked against the users file.
//! After such a login fails, or after `RESET` in an application, commands get `NOAUTH` until the
//! next login. `HELLO … AUTH` counts as `AUTH`. Even a login that would accept any password refuses
//! one that contains `rca_`, in any letter case. A user in the users file whose password contains
//! `rca_` can still log in, but `kvclient passwd` sets no such password.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use access::{ApplicationPermissions, DEFAULT_USER, application_password};
use applications::{ConnectionId, Grant};
use protocol::Credentials;
use record_names::Numbering;

use super::directory::Admitted;
use super::local::LocalApplication;
use super::quotas::Place;
use super::selection::Selection;
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::permissions::WRONG_PASSWORD;
use crate::connection::session::Session;
use crate::script::cache::ScriptCache;
use crate::shared::Shared;

/// How long a login waits for a server's first read of the settings. Most clients wait 5 s or more.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(4);

/// The error for a login whose wait timed out. Clients treat `LOADING` as a reason to retry.
const SETTINGS_UNREAD: &str =
    "LOADING this server cannot read the settings of applications yet; try again";

/// A connection's membership in an application. The server does not confirm a change that revokes
/// the membership until this value is dropped (R117).
#[derive(Debug)]
pub(crate) struct Membership {
    shared: Arc<Shared>,
    connection: ConnectionId,
    /// The application, and the revision of its entry that the connection uses.
    admitted: Admitted,
    /// The digest of the client's password; `None` for an administrator.
    digest: Option<String>,
    /// Counts the connection against the connection quota. `None` for an administrator, and on the
    /// Sentinel-only port.
    place: Option<Place>,
}

impl Membership {
    /// Creates a membership, unless the grant is no longer valid. The connection must hold no other
    /// membership.
    pub(crate) fn open(
        shared: &Arc<Shared>,
        connection: ConnectionId,
        grant: Grant,
    ) -> Option<Self> {
        let digest = grant.digest.clone();
        let admitted = shared.applications.open(connection, grant)?;
        admitted.application.connection_count.fetch_add(1, Relaxed);
        Some(Self { shared: Arc::clone(shared), connection, admitted, digest, place: None })
    }

    /// Switches to another grant for the same application. Returns `false` if that grant is no
    /// longer valid.
    fn renew(&mut self, grant: Grant) -> bool {
        self.digest.clone_from(&grant.digest);
        let admitted = self.shared.applications.open(self.connection, grant);
        admitted.map(|admitted| self.admitted = admitted).is_some()
    }

    /// Returns the connection's permissions; `None` if the entry is damaged. Denied commands do not
    /// apply to an administrator, or nobody could flush or restore the application (R161).
    fn permissions(&self) -> Option<ApplicationPermissions<'_>> {
        let entry = &self.admitted.entry;
        Some(ApplicationPermissions {
            numbering: entry.numbering()?,
            is_read_only: self.digest.as_ref().is_some_and(|it| !entry.passwords.contains(it)),
            denied: if self.digest.is_some() { &entry.denied } else { &[] },
        })
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.admitted.application.connection_count.fetch_sub(1, Relaxed);
        self.shared.applications.close(self.connection);
    }
}

impl Session {
    /// Returns the connection's application, if it has logged in to one.
    #[inline]
    pub(crate) fn application(&self) -> Option<&Arc<LocalApplication>> {
        self.membership.as_ref().map(|membership| &membership.admitted.application)
    }

    /// Returns the name under which the application's function libraries are stored.
    pub(crate) fn libraries_name(&self) -> Option<&str> {
        let Admitted { application, entry, .. } = &self.membership.as_ref()?.admitted;
        Some(entry.libraries_name(&application.name))
    }

    /// Returns the script cache that this connection uses.
    #[inline]
    pub(crate) fn scripts(&self) -> &ScriptCache {
        self.application().map_or(&self.shared.scripts, |application| &application.scripts)
    }

    pub(crate) fn connection_id(&self) -> ConnectionId {
        ConnectionId(self.registration.info.id)
    }

    /// Returns whether a queued `AUTH` or `HELLO` could move the connection into or out of an
    /// application. The commands queued after that login would then use the wrong databases.
    pub(crate) fn may_change_application(&self, call: &Call<'_>) -> bool {
        let args = call.args_from(1);
        let is_login =
            call.command.name == "auth" || args.iter().any(|it| it.eq_ignore_ascii_case(b"auth"));
        let has_password = args.iter().any(|it| application_password::is_mentioned_in(it));
        is_login && (self.membership.is_some() || has_password)
    }

    /// Logs in with an application's password. After a failure the connection must log in again.
    pub(crate) fn log_in_to_application(&mut self, credentials: &Credentials) -> Outcome<()> {
        let directory = &self.shared.applications;
        let outcome = if !directory.is_read_within(LOGIN_WAIT_MAX) {
            self.is_closing = true;
            Err(SETTINGS_UNREAD.into())
        } else {
            let grant = directory.grant_for(&application_password::digest(&credentials.password));
            match grant {
                Some(grant) if [DEFAULT_USER, &grant.name].contains(&&*credentials.user) => {
                    self.enter_or_wait(grant)
                }
                Some(grant) => self.refuse_login(&format!("the user's name is not {}", grant.name)),
                None => self.refuse_login("no application has it"),
            }
        };
        if outcome.is_err() {
            self.lock_out();
        }
        outcome
    }

    /// Enters the application after a correct password, or waits for it to open if it is closed.
    fn enter_or_wait(&mut self, grant: Grant) -> Outcome<()> {
        let selection = self.selection;
        let Err(failure) = self.enter_application(grant.clone()) else { return Ok(()) };
        // The application exists and the password is still valid, so treat the application as
        // closed. If it has reopened meanwhile, the connection's first command notices.
        let directory = &self.shared.applications;
        let digest = grant.digest.filter(|digest| directory.grant_for(digest).is_some());
        match directory.by_name(&grant.name).zip(digest) {
            Some((application, digest)) if !self.is_closing => {
                self.selection = selection;
                self.log_in_to_closed(application, digest)
            }
            _ => Err(failure),
        }
    }

    /// Inspects the arguments of a login that failed or could not be parsed. If they were meant for
    /// an application, the connection must log in again.
    pub(crate) fn note_failed_login(&mut self, words: &[&[u8]]) {
        let directory = &self.shared.applications;
        let is_name = |word| str::from_utf8(word).is_ok_and(|it| directory.by_name(it).is_some());
        let has_name = words.len() > 1 && words.first().is_some_and(|user| is_name(user));
        if has_name || words.iter().any(|word| application_password::is_mentioned_in(word)) {
            self.lock_out();
        }
    }

    /// Revokes all permissions until the next login, which replays the last `SELECT`.
    pub(super) fn lock_out(&mut self) {
        let selection = self.selection;
        self.login.lock_out();
        self.leave_application();
        self.selection = selection;
        self.follow_login();
    }

    fn refuse_login(&mut self, why: &str) -> Outcome<()> {
        self.login.refuse_application(why);
        Err(WRONG_PASSWORD.into())
    }

    /// Moves the connection into an application. Every path into an application calls this
    /// function.
    pub(crate) fn enter_application(&mut self, grant: Grant) -> Outcome<()> {
        let has_password = grant.digest.is_some();
        let connection = self.connection_id();
        let is_inside = self.application().is_some_and(|own| own.name == grant.name);

        // A second login to the same application only changes which password the connection depends
        // on.
        let is_admitted = if is_inside {
            self.membership.as_mut().is_some_and(|membership| membership.renew(grant))
        } else {
            self.leave_application();
            self.membership = Membership::open(&self.shared, connection, grant);
            true
        };
        let numbering = self.membership.as_ref().and_then(|it| it.admitted.entry.numbering());
        let application = self.application().filter(|_| is_admitted).cloned();
        let (Some(application), Some(numbering)) = (application, numbering) else {
            self.membership = None;
            self.login.lock_out();
            self.reset_connection_state(Numbering::PLAIN);
            return Err(WRONG_PASSWORD.into());
        };
        if has_password && !self.is_sentinel {
            self.count_for_quota(&application)?;
        }
        self.registration.change(|info| info.user.clone_from(&application.name));
        if !is_inside {
            self.reset_connection_state(numbering);
        }
        self.follow_membership();
        match (is_inside, has_password) {
            (true, _) => {}
            (false, true) => self.select_again(),
            (false, false) => self.selection = Selection::FIRST,
        }
        Ok(())
    }

    /// Gives the connection the databases and the permissions of its membership.
    fn follow_membership(&mut self) {
        let Some(membership) = &self.membership else { return };
        let Some(permissions) = membership.permissions() else { return };
        let name = &membership.admitted.application.name;
        if membership.digest.is_some() {
            self.login.enter_application(name, permissions);
        } else {
            self.login.use_application(name, permissions);
        }
        self.cx.settings_revision = membership.admitted.revision;
        self.set_numbering(permissions.numbering);
    }

    /// Counts the connection against the application's connection quota, or refuses it if the quota
    /// is used up (R123).
    fn count_for_quota(&mut self, application: &Arc<LocalApplication>) -> Outcome<()> {
        if self.membership.as_ref().is_some_and(|membership| membership.place.is_some()) {
            return Ok(());
        }
        let Some(place) = self.take_place(application) else { return Err(self.turn_away()) };
        if let Some(membership) = &mut self.membership {
            membership.place = Some(place);
        }
        Ok(())
    }

    /// Removes the connection from its application, if any. The caller must update the login.
    pub(crate) fn leave_application(&mut self) {
        self.awaited_opening = None;
        if self.membership.is_some() {
            self.reset_connection_state(Numbering::PLAIN);
            self.registration.change(|info| DEFAULT_USER.clone_into(&mut info.user));
            self.membership = None;
            self.selection = Selection::FIRST;
        }
    }

    /// Ends the connection's subscriptions, watches and tracking, and selects database 0 of
    /// `numbering`.
    fn reset_connection_state(&mut self, numbering: Numbering) {
        self.end_listening();
        self.queue.end_watches();
        self.checked_catalog = None;
        self.set_database(numbering.home().unwrap_or(0));
        self.set_numbering(numbering);
    }

    fn set_numbering(&mut self, numbering: Numbering) {
        self.cx.numbering = numbering;

        self.registration.change(|info| info.numbering = numbering);
        self.follow_login();
    }

    /// Picks up changes to the channel settings and to the connection's application. Call this when
    /// requests arrive.
    #[inline]
    pub fn follow_directory(&mut self) {
        let version = self.shared.applications.version();
        if version != self.directory_version {
            self.directory_version = version;
            self.follow_changed_directory();
        }
    }

    #[cold]
    fn follow_changed_directory(&mut self) {
        self.cx.own_channels = self.shared.applications.own_channels();
        let Some(Membership { admitted, digest, .. }) = &mut self.membership else { return };
        let Some(newer) = self.shared.applications.find(&admitted.application.name) else { return };
        // Adopt the newer entry, unless its id changed or the connection lost a database or its
        // password. In those cases the connection is being closed: it keeps its permissions and its
        // old revision, so primaries refuse its requests.
        let is_kept = newer.entry.id == admitted.entry.id
            && newer.entry.databases.starts_with(&admitted.entry.databases)
            && digest.iter().all(|own| newer.entry.digests().any(|it| it == own));
        if is_kept && newer.entry != admitted.entry {
            *admitted = newer;
            self.follow_membership();
        }
    }
}
