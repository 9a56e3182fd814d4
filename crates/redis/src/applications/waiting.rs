//! Lets a connection log in to a closed application, and wait until the application opens (R157).
//!
//! Client libraries mistake a refused login for a wrong password, and give up. So the login
//! succeeds. Until the application opens, the connection gets no database and no permission, and
//! does not delay the confirmation of a change.

use std::sync::Arc;
use std::time::Duration;

use record_names::Numbering;
use resp::Arg;

use super::local::LocalApplication;
use super::quotas::Place;
use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::connection::session::Session;
use crate::host::Connection;

/// How long a command waits for its application to open. Most clients wait 5 s or more for a reply.
const OPENING_WAIT_MAX: Duration = Duration::from_secs(4);

/// The state of a connection that has logged in to a closed application, and waits for it to open.
#[derive(Debug)]
pub(crate) struct AwaitedOpening {
    application: Arc<LocalApplication>,
    digest: String,
    /// Counts the waiting connection against its application's quota.
    place: Option<Place>,
}

impl Session {
    /// Returns whether the client must still send a password.
    #[must_use]
    pub fn needs_login(&self) -> bool {
        self.login.is_pending() && self.awaited_opening.is_none()
    }

    /// Returns the numbering of the application to which the client has logged in, open or not.
    pub(crate) fn promised_numbering(&self) -> Numbering {
        let awaited = self.awaited_opening.as_ref();
        awaited.and_then(|it| it.application.entry().numbering()).unwrap_or(self.cx.numbering)
    }

    /// Accepts a login to a closed application.
    pub(super) fn log_in_to_closed(
        &mut self,
        application: Arc<LocalApplication>,
        digest: String,
    ) -> Outcome<()> {
        self.lock_out();
        let mut place = None;
        if !self.is_sentinel {
            place = Some(self.take_place(&application).ok_or_else(|| self.turn_away())?);
        }
        self.registration.change(|info| info.user.clone_from(&application.name));
        self.awaited_opening = Some(AwaitedOpening { application, digest, place });
        Ok(())
    }

    /// Waits for the application to open, and enters it. Called before a command that needs a
    /// login.
    ///
    /// An error closes the connection. Otherwise the rest of a pipeline could run without its
    /// `MULTI` or `SELECT`.
    #[cold]
    pub(crate) fn await_opening(
        &mut self,
        args: &[Arg<'_>],
        connection: &mut dyn Connection,
    ) -> Outcome<()> {
        let command = args.first().and_then(|name| self.cx.table.find(name));
        if command.is_some_and(|command| command.is(Flag::NoAuth)) {
            return Ok(());
        }
        let Some(AwaitedOpening { application, digest, place }) = self.awaited_opening.take()
        else {
            return Ok(());
        };
        let shared = Arc::clone(&self.shared);
        let directory = &shared.applications;
        self.cx.now_ms =
            connection.wait(&mut || directory.await_opening(&digest, OPENING_WAIT_MAX));
        drop(place);
        // If the password was removed, the command needs another login.
        let Some(grant) = directory.grant_for(&digest) else { return Ok(()) };
        if self.enter_application(grant).is_err() {
            self.is_closing = true;
            let name = &application.name;
            return Err(format!("LOADING the application {name} is closed; try again").into());
        }
        // The application's placement may have changed during the wait, and with it the
        // application's pinned or spread databases. Pick those changes up.
        self.follow_placements(connection.servers().pinned());
        self.follow_directory();
        Ok(())
    }
}
