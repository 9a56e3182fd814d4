//! The context of a command that queries all servers, whether inside a request or outside.

use access::Login;
use resp::Writer;

use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::permissions::check_database;
use crate::connection::session::Context;
use crate::host::{Caches, Servers, Status};
use crate::shared::Shared;

/// The handler of a command whose reply does not depend on its request's changes.
pub(super) type Describe = fn(&Call<'_>, &Inquiry<'_>, &mut Writer<'_>) -> Outcome<()>;

/// The servers, and the user who asks them.
pub(crate) struct Inquiry<'a> {
    /// The user's login; `None` if the server has no users.
    pub(crate) login: Option<&'a Login>,
    pub(crate) servers: &'a dyn Servers,
}

impl Inquiry<'_> {
    pub(crate) fn caches(&self) -> &dyn Caches {
        self.servers.caches()
    }

    pub(crate) fn status(&self) -> &dyn Status {
        self.servers.status()
    }

    pub(crate) fn shared(&self) -> &Shared {
        &self.servers.exchange().shared
    }

    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        self.login.is_none_or(|login| login.may_read(key))
    }

    /// Returns the user's permissions as text; `None` if the user may read all keys.
    pub(crate) fn limited_permissions(&self) -> Option<&str> {
        // Permissions are key prefixes, and only the empty prefix covers the empty key. So a user
        // who may read the empty key may read all keys.
        self.login.filter(|login| !login.may_read(b""))?.permissions_to_forward()
    }

    pub(crate) fn check_database(&self, database: u8) -> Outcome<()> {
        self.login.map_or(Ok(()), |login| check_database(login, database))
    }
}

impl Context<'_> {
    pub(crate) fn inquiry(&self) -> Inquiry<'_> {
        Inquiry { login: Some(&self.session.login), servers: self.servers() }
    }
}
