//! Keeps an application's connection out of every database that it has not asked for (R119).
//!
//! Some clients ignore the reply to `SELECT`. Laravel selects database 1 for its cache, and clears
//! that with `FLUSHDB`, while its jobs are in database 0.
//!
//! | a `SELECT` | then |
//! |---|---|
//! | is refused | the connection has no database until another succeeds |
//! | comes before the login | the login repeats it |
//! | is refused in `MULTI` | the transaction is aborted, and the connection keeps its database |
//! | is refused in a script | nothing changes, because a script's `SELECT` ends with the script |
//!
//! A user with `db=` or `deny=` has no database after a refused `SELECT` either. Any other plain
//! connection keeps its database, as in Redis.

use crate::base::failure::{Failure, NO_SUCH_DATABASE, Outcome};
use crate::base::flag::Flag;
use crate::call::Call;
use crate::command::{Command, Run};
use crate::connection::session::Session;

/// The last `SELECT` of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Selection {
    /// The client's number of the database; `None` if no application can have such a database.
    number: Option<u8>,
    /// Whether it has left the connection without a database.
    is_refused: bool,
}

impl Selection {
    /// That of a connection which has sent no `SELECT`.
    pub(crate) const FIRST: Self = Self { number: Some(0), is_refused: false };
}

fn number_in(select: &Call<'_>) -> Option<u8> {
    let number = u8::try_from(select.integer(1).ok()?).ok()?;
    (number < names::DATABASE_COUNT).then_some(number)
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

    /// Notes a command that was refused before it ran. `call` is `None` if it has too few or too
    /// many arguments. A `SELECT` before the login counts after it.
    pub(crate) fn note_rejection(&mut self, command: &'static Command, call: Option<&Call<'_>>) {
        if command.is(Flag::Selects) && !self.queue.takes(command) {
            let is_refused = self.has_limited_databases();
            self.selection = Selection { number: call.and_then(number_in), is_refused };
        }
    }

    /// Returns whether a `SELECT` can be refused here that a Redis would take.
    fn has_limited_databases(&self) -> bool {
        self.application().is_some() || self.login.is_restricted()
    }

    /// Repeats the last `SELECT` in the application that the connection has just entered.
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
        // A queued `SELECT` holds for the commands that are queued behind it.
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

    /// Returns how to add a database, if the connection's application lacks it and can have it.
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
