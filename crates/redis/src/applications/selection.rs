//! Keeps an application's connection out of every database that its client has not selected (R119).
//!
//! Some clients ignore the reply to `SELECT`. Laravel selects database 1 for its cache and clears
//! the cache with `FLUSHDB`, while it keeps its jobs in database 0.
//!
//! | a `SELECT` | then |
//! |---|---|
//! | is refused | the connection has no database until another `SELECT` succeeds |
//! | comes before the login | the login replays the `SELECT` |
//! | is refused in `MULTI` | the transaction is aborted, and the connection keeps its database |
//! | is refused in a script | nothing changes, because a script's `SELECT` ends with the script |
//!
//! A user with `db=` or `deny=` also loses its database after a refused `SELECT`. Any other
//! connection without an application keeps its database, as in Redis.

use crate::base::failure::{Failure, NO_SUCH_DATABASE, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::command::{Command, Run};
use crate::connection::session::Session;

/// The last `SELECT` of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selection {
    /// The database number that the client sent; `None` if the number is invalid in every
    /// application.
    number: Option<u8>,
    /// Whether the `SELECT` was refused and left the connection without a database.
    is_refused: bool,
}

impl Selection {
    /// The selection of a connection that has sent no `SELECT`.
    pub(crate) const FIRST: Self = Self { number: Some(0), is_refused: false };
}

fn number_in(select: &Call<'_>) -> Option<u8> {
    let number = u8::try_from(select.integer(1).ok()?).ok()?;
    (number < record_names::DATABASE_COUNT).then_some(number)
}

/// Returns whether a command works on keys. Channels belong to all databases of an application.
fn needs_database(call: &Call<'_>) -> bool {
    match call.command.run {
        _ if call.command.is(Flag::PubSub) => false,
        Run::One(_) | Run::Keys(_) | Run::Collections(_) => true,
        Run::Plain(_) | Run::Session(_) => {
            call.command.is(Flag::AllKeys) || call.named_keys().next().is_some()
        }
    }
}

impl Session {
    /// Executes `SELECT`.
    pub(crate) fn select(&mut self, call: &Call<'_>) -> Outcome<()> {
        let found = self.database_for(call);
        let is_refused = found.is_err() && self.has_limited_databases();
        self.selection = Selection { number: number_in(call), is_refused };
        self.set_database(found?);
        Ok(())
    }

    /// Records a `SELECT` that was refused before it ran, so that one sent before the login takes
    /// effect after the login. `call` is `None` if the number of arguments was wrong.
    pub(crate) fn note_rejection(&mut self, command: &'static Command, call: Option<&Call<'_>>) {
        if command.is(Flag::Selects) && !self.queue.takes(command) {
            let is_refused = self.has_limited_databases();
            self.selection = Selection { number: call.and_then(number_in), is_refused };
        }
    }

    /// Returns whether this connection can be refused a `SELECT` that Redis would accept.
    fn has_limited_databases(&self) -> bool {
        self.application().is_some() || self.login.is_restricted()
    }

    /// Replays the last `SELECT` in the application that the connection has just entered.
    pub(super) fn select_again(&mut self) {
        let number = self.selection.number;
        let database = number.and_then(|number| self.cx.numbering.stored(number));
        self.selection.is_refused = database.is_none();
        match database {
            Some(database) => self.set_database(database),
            None => self.warn_of_missing_database(number),
        }
    }

    /// Checks that a command will run in the database that the client has asked for.
    #[inline]
    pub(crate) fn check_selection(&self, call: &Call<'_>) -> Outcome<()> {
        let is_queued_select = call.command.is(Flag::Selects) && self.queue.takes(call.command);
        if is_queued_select && self.application().is_some() {
            return self.database_for(call).map(drop);
        }
        // A queued `SELECT` applies to the commands that are queued after it.
        let lacks_database = self.selection.is_refused && self.queue.database.is_none();
        if lacks_database && needs_database(call) {
            return Err(self.no_database());
        }
        Ok(())
    }

    /// Returns the stored database that a `SELECT` names.
    fn database_for(&self, select: &Call<'_>) -> Outcome<u8> {
        select.database(1).map_err(|failure| {
            let number = number_in(select);
            self.warn_of_missing_database(number);
            match self.advice_for(number) {
                Some(advice) => format!("{}; {advice}", NO_SUCH_DATABASE.0).into(),
                None => failure,
            }
        })
    }

    #[cold]
    fn no_database(&self) -> Failure {
        let text = "ERR this connection has no database until a SELECT succeeds";
        match self.advice_for(self.selection.number) {
            Some(advice) => format!("{text}: {advice}").into(),
            None => format!("{text}: its last one was refused").into(),
        }
    }

    /// Returns advice on how to add a database, if the number is valid and the connection's
    /// application lacks that database.
    fn advice_for(&self, number: Option<u8>) -> Option<String> {
        let missing = number.filter(|number| *number >= self.cx.numbering.count())?;
        Some(self.application()?.advice_for(missing))
    }

    fn warn_of_missing_database(&self, number: Option<u8>) {
        if let (Some(application), Some(number)) = (self.application(), number) {
            application.warn_of_missing_database(number);
        }
    }

    pub(crate) fn set_database(&mut self, database: u8) {
        self.cx.database = database;
        self.registration.change(|info| info.database = database);
    }
}
