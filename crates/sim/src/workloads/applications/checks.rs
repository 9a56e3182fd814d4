//! What must hold of applications. Each value names its owner.
//!
//! * No client reads another owner's value.
//! * A value is committed only in a database that its owner has in the committed settings.
//! * Only removals delete, so no key of an application that is ready loses its value.

use applications::Stage;
use cluster::{Bytes, Record};
use settings::Settings;

use super::{KEYS, settings_name};
use crate::workloads::client::slot_of;
use crate::world::World;

/// The owner of the databases 0 to 15.
pub(super) const PLAIN_OWNER: &str = "plain";

/// Returns the value that an owner's clients write.
pub(super) fn value_of(owner: &str) -> String {
    format!("<owner {owner}>")
}

/// Returns the owner of the value in these bytes, if they have one.
fn owner_in(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    Some(text.split_once("<owner ")?.1.split_once('>')?.0.to_owned())
}

impl World {
    fn committed_value(&self, name: &Bytes) -> Option<&[u8]> {
        self.truth[usize::from(slot_of(name, self.plan.slots).index())].value(name)
    }

    /// Returns whether a database has no committed value.
    pub(super) fn is_empty(&self, database: u8) -> bool {
        let pinned = self.ecs.map.forms().pinned;
        let mut names = KEYS.iter().map(|key| Bytes::from(&*pinned.name(database, key.as_bytes())));
        names.all(|name| self.committed_value(&name).is_none())
    }

    /// Checks the reply that a client of `owner` gets.
    pub(super) fn check_read(&mut self, owner: &str, reply: &[u8]) {
        let Some(found) = owner_in(reply) else { return };
        self.tally.application_reads += 1;
        if found != owner {
            self.fail(format!("R126: a client of {owner} reads a value of {found}"));
        }
    }

    /// Checks a record that a primary commits.
    pub fn check_owner_of_commit(&mut self, record: &Record) {
        let is_used = |(_, key): &(u8, &[u8])| KEYS.iter().any(|it| it.as_bytes() == *key);
        let Some((database, _)) = names::key_in(&record.key).filter(is_used) else { return };
        let settings = Settings::from_stored(self.committed_value(&settings_name())).unwrap();
        let holder = settings.application_of(database);
        let owner = match holder {
            Some((name, _)) => name,
            None if database < names::DATABASE_COUNT => PLAIN_OWNER,
            None => "nobody",
        };
        match record.value.as_deref().and_then(owner_in) {
            Some(writer) if writer != owner => self.fail(format!(
                "R126: a value of {writer} is committed in database {database}, which is of {owner}"
            )),
            None if holder.is_some_and(|(_, entry)| entry.stage == Stage::Ready)
                && self.committed_value(&record.key).is_some() =>
            {
                self.fail(format!("R126: a removal deletes a key of {owner}, who came later"));
            }
            _ => {}
        }
    }
}
