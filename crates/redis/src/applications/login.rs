//! Lets a connection enter and leave an application (R118, R119, R121).
//!
//! Whenever its application changes, a connection ends all by which it could hear of the old one's
//! keys, and selects the new one's database 0. A first login repeats the connection's `SELECT`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use access::{DEFAULT_USER, application_password};
use applications::{ConnectionId, Grant};
use names::Numbering;
use protocol::Credentials;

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

/// A connection's place in an application. The server confirms no change that takes it away until
/// this is dropped (R117).
#[derive(Debug)]
pub(crate) struct Membership {
    shared: Arc<Shared>,
    connection: ConnectionId,
    application: Arc<LocalApplication>,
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
        let application = shared.applications.open(connection, grant)?;
        application.connection_count.fetch_add(1, Relaxed);
        Some(Self { shared: Arc::clone(shared), connection, application, place: None })
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.application.connection_count.fetch_sub(1, Relaxed);
        self.shared.applications.close(self.connection);
    }
}

impl Session {
    /// Returns its application; `None` for a plain connection.
    #[inline]
    pub(crate) fn application(&self) -> Option<&Arc<LocalApplication>> {
        self.membership.as_ref().map(|membership| &membership.application)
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
            Err(self.turn_away())
        } else {
            let grant = directory.grant_for(&application_password::digest(&credentials.password));
            match grant {
                Some(grant) if [DEFAULT_USER, &grant.name].contains(&&*credentials.user) => {
                    self.enter_application(grant)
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
    fn lock_out(&mut self) {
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
        let application = if is_inside {
            self.shared.applications.open(connection, grant)
        } else {
            self.leave_application();
            self.membership = Membership::open(&self.shared, connection, grant);
            self.application().cloned()
        };
        let numbering = application.as_ref().and_then(|it| it.entry().numbering());
        let (Some(application), Some(numbering)) = (application, numbering) else {
            self.membership = None;
            self.login.lock_out();
            self.begin_anew(Numbering::PLAIN);
            return Err(WRONG_PASSWORD.into());
        };

        if has_password && !self.is_sentinel {
            self.count_for_share(&application)?;
        }
        if has_password {
            self.login.enter_application(&application.name, numbering);
        } else {
            self.login.use_application(&application.name, numbering);
        }
        self.registration.change(|info| info.user.clone_from(&application.name));
        if is_inside {
            self.set_numbering(numbering);
            return Ok(());
        }
        self.begin_anew(numbering);
        if has_password {
            self.select_again();
        } else {
            self.selection = Selection::FIRST;
        }
        Ok(())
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
        // This is read after the numbering, so it is not older.
        self.cx.settings_revision = self.shared.applications.revision();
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
        let Some(application) = self.application().cloned() else { return };
        // An application that has lost a database has its connections closed.
        if let Some(numbering) = application.entry().numbering()
            && numbering.count() > self.cx.numbering.count()
        {
            self.login.use_application(&application.name, numbering);
            self.set_numbering(numbering);
        }
    }
}
