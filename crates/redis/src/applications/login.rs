//! Lets a connection enter and leave an application (R118, R119, R121).
//!
//! Whenever its application changes, a connection ends all by which it could hear of the old one's
//! keys, and selects the new one's database 0. A first login repeats the connection's `SELECT`.
//!
//! The user's name may be absent, `default`, or the application's. A wrong password counts in
//! `logins_refused`, and is logged at most every 10 s. It takes no hash, so it does not count
//! against its address in the queue for hashes.
//!
//! A password in the shape of an application's never goes to the file of users. After it has
//! failed, or after an application's `RESET`, commands get `NOAUTH` until a login. `HELLO … AUTH`
//! counts as `AUTH`. Where any password would do, one that contains `rca_` in any letter case fails
//! too. A user of the file whose own password contains `rca_` still logs in, but `kvclient passwd`
//! sets no such password.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use access::{ApplicationRights, DEFAULT_USER, application_password};
use applications::{ConnectionId, Grant};
use names::Numbering;
use protocol::Credentials;

use super::directory::Admitted;
use super::local::LocalApplication;
use super::selection::Selection;
use super::shares::Place;
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::permissions::WRONG_PASSWORD;
use crate::connection::session::Session;
use crate::script::cache::ScriptCache;
use crate::shared::Shared;

/// How long a login waits for a server's first read of the settings. Most clients wait 5 s or more.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(4);

/// The error for a login that has waited so long in vain. Clients know `LOADING` as a reason to retry.
const SETTINGS_UNREAD: &str =
    "LOADING this server cannot read the settings of applications yet; try again";

/// A connection's place in an application. The server confirms no change that takes it away until
/// this is dropped (R117).
#[derive(Debug)]
pub(crate) struct Membership {
    shared: Arc<Shared>,
    connection: ConnectionId,
    /// The application, with the entry by which the connection goes.
    admitted: Admitted,
    /// The digest of the password that the client has shown; `None` for an administrator.
    digest: Option<String>,
    /// `None` for an administrator, and at the port that is only a Sentinel.
    place: Option<Place>,
}

impl Membership {
    /// Opens a grant, unless it no longer holds. The connection must have no other membership.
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

    /// Replaces the grant by another one for the same application, unless that no longer holds.
    fn renew(&mut self, grant: Grant) -> bool {
        self.digest.clone_from(&grant.digest);
        let admitted = self.shared.applications.open(self.connection, grant);
        admitted.map(|admitted| self.admitted = admitted).is_some()
    }

    /// Returns what the connection may do; `None` if the entry is damaged. An administrator is
    /// denied no command, or nobody could flush or restore the application (R161).
    fn rights(&self) -> Option<ApplicationRights<'_>> {
        let entry = &self.admitted.entry;
        Some(ApplicationRights {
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
    /// Returns its application; `None` for a plain connection.
    #[inline]
    pub(crate) fn application(&self) -> Option<&Arc<LocalApplication>> {
        self.membership.as_ref().map(|membership| &membership.admitted.application)
    }

    /// Returns the name under which its application's libraries are stored.
    pub(crate) fn libraries_name(&self) -> Option<&str> {
        let Admitted { application, entry, .. } = &self.membership.as_ref()?.admitted;
        Some(entry.libraries_name(&application.name))
    }

    /// Returns the scripts that its client can name.
    #[inline]
    pub(crate) fn scripts(&self) -> &ScriptCache {
        self.application().map_or(&self.shared.scripts, |application| &application.scripts)
    }

    pub(crate) fn connection_id(&self) -> ConnectionId {
        ConnectionId(self.registration.info.id)
    }

    /// Returns whether a queued `AUTH` or `HELLO` could move the connection into or out of an
    /// application. The commands behind it would then have the wrong databases.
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

    /// Enters the application of a right password, or else waits for its opening.
    fn enter_or_wait(&mut self, grant: Grant) -> Outcome<()> {
        let selection = self.selection;
        let Err(failure) = self.enter_application(grant.clone()) else { return Ok(()) };
        // It may have been opened again meanwhile. The first command finds that out.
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

    /// Notes the words of a login that has failed or could not be read. If they were meant for an
    /// application, the connection must log in again.
    pub(crate) fn note_failed_login(&mut self, words: &[&[u8]]) {
        let directory = &self.shared.applications;
        let is_name = |word| str::from_utf8(word).is_ok_and(|it| directory.by_name(it).is_some());
        let has_name = words.len() > 1 && words.first().is_some_and(|user| is_name(user));
        if has_name || words.iter().any(|word| application_password::is_mentioned_in(word)) {
            self.lock_out();
        }
    }

    /// Takes away all permissions until the next login, which repeats the last `SELECT`.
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

    /// Makes it a connection of an application. Every way into one passes here.
    pub(crate) fn enter_application(&mut self, grant: Grant) -> Outcome<()> {
        let has_password = grant.digest.is_some();
        let connection = self.connection_id();
        let is_inside = self.application().is_some_and(|own| own.name == grant.name);

        // A second login to the same application changes only the password that it depends on.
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
            self.begin_anew(Numbering::PLAIN);
            return Err(WRONG_PASSWORD.into());
        };
        if has_password && !self.is_sentinel {
            self.count_for_share(&application)?;
        }
        self.registration.change(|info| info.user.clone_from(&application.name));
        if !is_inside {
            self.begin_anew(numbering);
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
        let Some(rights) = membership.rights() else { return };
        let name = &membership.admitted.application.name;
        if membership.digest.is_some() {
            self.login.enter_application(name, rights);
        } else {
            self.login.use_application(name, rights);
        }
        self.cx.settings_revision = membership.admitted.revision;
        self.set_numbering(rights.numbering);
    }

    /// Turns the connection away if the application has its share of connections (R123).
    fn count_for_share(&mut self, application: &Arc<LocalApplication>) -> Outcome<()> {
        if self.membership.as_ref().is_some_and(|membership| membership.place.is_some()) {
            return Ok(());
        }
        let Some(place) = self.take_place(application) else { return Err(self.turn_away()) };
        if let Some(membership) = &mut self.membership {
            membership.place = Some(place);
        }
        Ok(())
    }

    /// Makes it a plain connection again, if it is an application's. The caller changes its login.
    pub(crate) fn leave_application(&mut self) {
        self.awaited_opening = None;
        if self.membership.is_some() {
            self.begin_anew(Numbering::PLAIN);
            self.registration.change(|info| DEFAULT_USER.clone_into(&mut info.user));
            self.membership = None;
            self.selection = Selection::FIRST;
        }
    }

    /// Ends its subscriptions, watches and tracking, and selects database 0 of a numbering.
    fn begin_anew(&mut self, numbering: Numbering) {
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

    /// Takes over the changes of channels and of its application. Call it when requests arrive.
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
        // A connection that has lost its entry's id, a database or its password is being ended. It
        // keeps its permissions, and the old revision by which primaries refuse its requests.
        let is_kept = newer.entry.id == admitted.entry.id
            && newer.entry.databases.starts_with(&admitted.entry.databases)
            && digest.iter().all(|own| newer.entry.digests().any(|it| it == own));
        if is_kept && newer.entry != admitted.entry {
            *admitted = newer;
            self.follow_membership();
        }
    }
}
