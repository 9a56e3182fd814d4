//! A *scope* says whose keys a command transfers: those of the shared databases, or those of one
//! application (R127).
//!
//! A connection for an application begins with `APP USE`, and then uses the application's own
//! database numbers. The line protocol always uses the shared database 0, so it never carries an
//! application's keys.

use std::io;
use std::sync::Arc;

use applications::{Description, Stage, Task};
use client::{Client, Config};
use record_names::DATABASE_COUNT;
use resp::Reply;

use super::redis_connection::RedisConnection;

/// The shared databases, or an application as it was when the command began.
#[derive(Clone, Debug, Default)]
pub struct Scope(Option<Arc<Description>>);

impl Scope {
    /// The shared databases 0 to 15, as clients without an application see them.
    pub const PLAIN: Self = Self(None);

    /// Returns the scope of the application with this name, or that of the shared databases if
    /// `name` is `None`.
    ///
    /// # Errors
    /// Why the application cannot be used.
    pub fn of(client: &mut Client, name: Option<&str>) -> Result<Self, String> {
        let Some(name) = name else { return Ok(Self::PLAIN) };
        let shown = name.escape_debug();
        let all = RedisConnection::beside(client).and_then(|mut own| applications(&mut own));
        let all = all.map_err(|error| format!("cannot use the application {shown}: {error}"))?;
        match all.into_iter().find(|application| application.name == name) {
            Some(application) if application.stage == Stage::Ready => match application.busy() {
                Some(why) if application.is_closed => Err(why.to_string()),
                _ => Ok(application.into()),
            },
            Some(_) => Err(format!(
                "the application {shown} is half added or half removed; `kvclient app list` says which"
            )),
            None => Err(format!(
                "there is no application {shown}; `kvclient app list` names them, and `kvclient app add` adds one"
            )),
        }
    }

    /// Returns the scopes of all applications that are ready. The list is empty if the server does
    /// not list its applications.
    pub fn of_all_applications(client: &mut Client) -> Vec<Self> {
        let all = RedisConnection::beside(client).and_then(|mut own| applications(&mut own));
        let all = all.unwrap_or_default().into_iter();
        all.filter(|application| application.stage == Stage::Ready).map(Self::from).collect()
    }

    /// Returns the application, or `None` for the shared databases.
    pub fn application(&self) -> Option<&Description> {
        self.0.as_deref()
    }

    /// Returns the name of the application.
    pub fn name(&self) -> Option<&str> {
        self.application().map(|application| application.name.as_str())
    }

    /// Returns how many databases a connection can select.
    pub fn database_count(&self) -> u8 {
        let count = |it: &Description| it.databases.len().try_into().unwrap_or(DATABASE_COUNT);
        self.application().map_or(DATABASE_COUNT, count)
    }

    /// Returns whether this scope is the sibling that receives the copy in a change of placement.
    /// The original application's clients then wait, because it stays closed until the copy is
    /// complete.
    pub(crate) fn keeps_clients_waiting(&self) -> bool {
        let work = self.application().and_then(|application| application.work.as_ref());
        work.is_some_and(|(_, work)| matches!(work.task, Task::Reshape { .. }))
    }

    /// Returns the number under which the servers store one of the scope's databases.
    pub fn stored(&self, database: u8) -> Option<u8> {
        match self.application() {
            Some(application) => application.databases.get(usize::from(database)).copied(),
            None => (database < DATABASE_COUNT).then_some(database),
        }
    }

    /// Returns a message that says that the scope lacks `database`, and what to do about it.
    pub fn missing_database_message(&self, database: u32) -> String {
        match self.name() {
            Some(name) if database < DATABASE_COUNT.into() => format!(
                "the application {name} has no database {database}; `kvclient app set {name} --databases {}` adds it",
                database + 1
            ),
            Some(name) => format!(
                "an application has no database {database}; choose others with --map-db, after `kvclient app set {name} --databases` if it needs more"
            ),
            None => format!("Ringcask has no database {database}; choose others with --map-db"),
        }
    }

    /// Opens a second connection to the server of `client`, within this scope.
    pub fn beside(&self, client: &mut Client) -> io::Result<RedisConnection> {
        self.enter(RedisConnection::beside(client)?)
    }

    /// Connects to a Ringcask server, within this scope.
    pub fn connect(&self, server: &str, config: &Config) -> io::Result<RedisConnection> {
        self.enter(RedisConnection::to(server, config)?)
    }

    /// Sends `APP USE` if the scope is an application. The request includes the application's id,
    /// so that a command that reconnects never continues on different data (R158).
    fn enter(&self, mut connection: RedisConnection) -> io::Result<RedisConnection> {
        if let Some(Description { name, id, .. }) = self.application() {
            let words = ["APP", "USE", name, &id.to_string()];
            connection.call(&words.map(str::as_bytes), |_| Some(()))?;
            connection.entered_count = Some(self.database_count());
        }
        Ok(connection)
    }
}

impl From<Description> for Scope {
    fn from(application: Description) -> Self {
        Self(Some(Arc::new(application)))
    }
}

impl PartialEq for Scope {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

/// Returns all applications of the server, in any stage. `connection` must not be in an
/// application's scope.
pub fn applications(connection: &mut RedisConnection) -> io::Result<Vec<Description>> {
    connection.call(&[b"APP", b"LIST"], |reply| match reply {
        Reply::Bulk(json) => serde_json::from_slice(json).ok(),
        _ => None,
    })
}
