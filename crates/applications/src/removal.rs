//! Removes an application, ensuring that its databases are empty and unused when they reach their
//! next owner (R126).
//!
//! ```text
//! begin: no passwords, a new id ─▶ AwaitServers ─▶ Enter ─▶ DeleteKeys … ─▶ DeleteLibraries ─▶ Finish
//! ```
//!
//! The host stops at the first step that fails, and a later removal starts from the beginning. The
//! removing connection [enters](RemovalStep::Enter) the application like any other connection. So a
//! later removal's new id revokes that connection, and the later removal waits until it has ended.
//! A slow removal therefore never deletes the next owner's keys.

use crate::changes::check_has_no_partner;
use crate::confirmation::Needed;
use crate::error::Error;
use crate::logins::Grant;
use crate::options::check_name;
use crate::settings::{Settings, Stage};

/// The next step for the host of a removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemovalStep {
    /// Wait until these servers have confirmed the stored settings that
    /// [`begin`](Removal::begin) has changed.
    AwaitServers(Needed),
    /// Open this grant in the server's [`Logins`](crate::Logins), and hold it while deleting.
    Enter(Grant),
    /// Delete all keys of this stored database.
    DeleteKeys(u8),
    /// Delete the function libraries that are stored under this name.
    DeleteLibraries(String),
    /// Close the grant, and change the stored settings with [`finish`](Removal::finish).
    Finish,
}

/// One attempt to remove an application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    name: String,
    id: u64,
    databases: Vec<u8>,
    libraries: String,
    /// Whether the application is a sibling. A sibling's databases have had no client since a
    /// confirmed closing.
    has_no_clients: bool,
}

impl Removal {
    /// Drops an application's passwords, marks its entry as being removed, and gives the entry a
    /// [`new_id`](crate::changes::next_id). The host must store the settings before it takes any
    /// step.
    ///
    /// # Errors
    /// There is no such application, or its data is being exchanged.
    pub fn begin(settings: &mut Settings, name: &str, new_id: u64) -> Result<Self, Error> {
        check_name(name)?;
        check_has_no_partner(settings, name)?;
        let entry = settings.applications.get_mut(name);
        let entry = entry.ok_or_else(|| Error::Unknown(name.to_owned()))?;
        entry.id = new_id;
        entry.first_id = None;
        entry.stage = Stage::Removing;
        entry.passwords.clear();
        entry.read_only_password = None;
        entry.work = None;
        Ok(Self {
            name: name.to_owned(),
            id: new_id,
            databases: [&entry.databases[..], &entry.reserved].concat(),
            libraries: entry.libraries_name(name).to_owned(),
            has_no_clients: entry.sibling_of.is_some(),
        })
    }

    /// Returns the steps, each of which must succeed before the next.
    #[must_use]
    pub fn steps(&self) -> Vec<RemovalStep> {
        let mut steps = Vec::new();
        if !mutant!("a number freed before all servers have confirmed") {
            let needed = if self.has_no_clients { Needed::Holders } else { Needed::Running };
            steps.push(RemovalStep::AwaitServers(needed));
        }
        steps.push(RemovalStep::Enter(Grant {
            name: self.name.clone(),
            id: self.id,
            digest: None,
        }));
        steps.extend(self.databases.iter().copied().map(RemovalStep::DeleteKeys));
        steps.extend([RemovalStep::DeleteLibraries(self.libraries.clone()), RemovalStep::Finish]);
        steps
    }

    /// Drops the entry, which frees its name and its databases.
    ///
    /// # Errors
    /// A later removal has taken over, and is still in progress.
    pub fn finish(&self, settings: &mut Settings) -> Result<(), Error> {
        match settings.applications.get(&self.name) {
            Some(entry) if entry.id != self.id => Err(Error::BeingRemoved(self.name.clone())),
            _ => {
                settings.applications.remove(&self.name);
                settings.forget_rules_of(&self.databases);
                self.disown_siblings(settings);
                Ok(())
            }
        }
    }

    /// Turns the application's remaining siblings into ordinary closed applications. Otherwise a
    /// new application with the same name would be offered unrelated data as its own past.
    fn disown_siblings(&self, settings: &mut Settings) {
        for entry in settings.applications.values_mut() {
            if entry.stage == Stage::Ready {
                entry.sibling_of.take_if(|original| *original == self.name);
            }
        }
    }
}
