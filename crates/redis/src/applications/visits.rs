//! Keeps clients of both protocols away from the data of a closed site (R213). A *site* is a
//! cluster at one location, which an operator closes to send its clients to another site.
//!
//! Access depends on the kind of request and not on the user, because a client program may log in
//! as an administrator. Monitors, the recorder and the operator who reopens the site need only
//! requests that touch no key and change no setting.

use std::sync::Arc;

use applications::site::Visitor;

use crate::base::failure::Outcome;
use crate::base::flag::Flag;
use crate::command::Command;
use crate::connection::clients::Endpoints;
use crate::connection::session::Session;
use crate::shared::Shared;

/// The error text for a request that a closed site refuses.
pub const SITE_CLOSED: &str =
    "this site is closed; connect to the other site, or run `kvclient cluster open`";

/// The commands that a closed site answers, besides logins. This is an allowlist, so newly added
/// commands are refused by default.
const ANSWERED_WHILE_CLOSED: [&str; 18] = [
    "app|addresses",
    "app|connections",
    "app|list",
    "app|site",
    "app|stats",
    "cache|hotkeys",
    "cache|status",
    "client|id",
    "client|info",
    "client|list",
    "client|setinfo",
    "client|setname",
    "config|get",
    "info",
    "ping",
    "select",
    "slowlog|get",
    "time",
];

/// A connection's permission to use the data. The server does not confirm that the site is closed
/// until this value is dropped. The connection that holds it is a *visitor*.
#[derive(Debug)]
pub struct Visit {
    shared: Arc<Shared>,
    visitor: Visitor,
}

impl Visit {
    /// Admits the line protocol's connection with this `number`; `None` if the site is closed.
    #[must_use]
    pub fn of_lines(shared: &Arc<Shared>, number: u64, endpoints: Endpoints) -> Option<Self> {
        // Register the endpoints first, so that every visitor's endpoints are known when the site
        // closes.
        shared.applications.endings.add_line_connection(number, endpoints);
        Self::begin(shared, Visitor::Lines(number))
    }

    fn begin(shared: &Arc<Shared>, visitor: Visitor) -> Option<Self> {
        let visit = Self { shared: Arc::clone(shared), visitor };
        shared.applications.enter_site(visitor).then_some(visit)
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        let directory = &self.shared.applications;
        directory.leave_site(self.visitor);
        if let Visitor::Lines(number) = self.visitor {
            directory.endings.remove_line_connection(number);
        }
    }
}

impl Session {
    /// Acquires a `Visit` for the connection, unless the command is allowed at a closed site.
    ///
    /// An error closes the connection, so that the client resolves the address again, and the rest
    /// of a pipeline does not run.
    pub(crate) fn begin_visit(&mut self, command: &Command) -> Outcome<()> {
        if self.is_sentinel
            || command.is(Flag::NoAuth)
            || ANSWERED_WHILE_CLOSED.contains(&command.name)
        {
            return Ok(());
        }
        self.visit = Visit::begin(&self.shared, Visitor::Redis(self.connection_id()));
        if self.visit.is_none() {
            self.is_closing = true;
            // Client libraries try again after `LOADING`.
            return Err(format!("LOADING {SITE_CLOSED}").into());
        }
        Ok(())
    }
}
