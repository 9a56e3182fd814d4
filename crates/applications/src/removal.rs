//! Removes an application so that its databases reach their next owner empty and unused (R126).
//!
//! ```text
//! begin: no passwords, a new id ─▶ AwaitServers ─▶ Enter ─▶ DeleteKeys … ─▶ DeleteLibraries ─▶ Finish
//! ```
//!
//! The host stops at the first step that fails, and a later removal begins again. The removing
//! connection [enters](RemovalStep::Enter) the application like any other. So the new id of a later
//! removal ends it, and that one waits for it: no slow removal deletes the next owner's keys.

use eviction::{Settings, Stage};

use crate::error::Error;
use crate::logins::Grant;
use crate::options::check_name;

/// What the host of a removal does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemovalStep {
    /// Wait until every server in the map has confirmed the stored settings that
    /// [`begin`](Removal::begin) has changed.
    AwaitServers,
    /// Open this grant in the server's [`Logins`](crate::Logins), and keep it while deleting.
    Enter(Grant),
    /// Delete all keys of this stored database.
    DeleteKeys(u8),
    /// Delete the application's libraries of functions.
    DeleteLibraries,
    /// Close the grant, and change the stored settings with [`finish`](Removal::finish).
    Finish,
}

/// One attempt to remove an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    name: String,
    id: u64,
    databases: Vec<u8>,
}

impl Removal {
    /// Drops an application's passwords, marks its entry, and gives that a [`new_id`](crate::changes::next_id).
    /// The host stores the settings before it takes any step.
    ///
    /// # Errors
    /// There is no such application.
    pub fn begin(settings: &mut Settings, name: &str, new_id: u64) -> Result<Self, Error> {
        check_name(name)?;
        let entry = settings.applications.get_mut(name);
        let entry = entry.ok_or_else(|| Error::Unknown(name.to_owned()))?;
        entry.id = new_id;
        entry.stage = Stage::Removing;
        entry.passwords.clear();
        let databases = [&entry.databases[..], &entry.reserved].concat();
        Ok(Self { name: name.to_owned(), id: new_id, databases })
    }

    /// Returns the steps, each of which must succeed before the next.
    #[must_use]
    pub fn steps(&self) -> Vec<RemovalStep> {
        let mut steps = Vec::new();
        if !mutant!("a number freed before all servers have confirmed") {
            steps.push(RemovalStep::AwaitServers);
        }
        steps.push(RemovalStep::Enter(Grant {
            name: self.name.clone(),
            id: self.id,
            digest: None,
        }));
        steps.extend(self.databases.iter().copied().map(RemovalStep::DeleteKeys));
        steps.extend([RemovalStep::DeleteLibraries, RemovalStep::Finish]);
        steps
    }

    /// Drops the entry, which frees its name and its databases.
    ///
    /// # Errors
    /// A later removal has taken over, and is still at work.
    pub fn finish(&self, settings: &mut Settings) -> Result<(), Error> {
        match settings.applications.get(&self.name) {
            Some(entry) if entry.id != self.id => Err(Error::BeingRemoved(self.name.clone())),
            _ => {
                settings.applications.remove(&self.name);
                Ok(())
            }
        }
    }
}
