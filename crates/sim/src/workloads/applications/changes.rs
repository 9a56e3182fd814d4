//! Applies an operator's changes to the stored settings, using the production functions.

use applications::changes::{self, Facts};
use applications::{
    ClosingChange, Error, Grant, Options, Removal, Settings, Task, raise_fence, work,
};

use super::FIRST_FREE_DATABASE;
use super::operators::Operation;
use crate::world::World;

/// A change to the stored settings, usually for the application that an operation works on.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Reserve(Options),
    AddPassword,
    BeginRemoval,
    FinishRemoval,
    Begin(Task),
    Closing(ClosingChange),
    /// Ends the work (a task in progress, such as a swap) that has this id.
    End(u64),
    Open,
    /// Raises the fence to the revision of the operation's last change. This shuts out servers that
    /// have confirmed only an older revision (R177).
    RaiseFence,
    /// Changes nothing, and fails if the grant's application has another id.
    Use(Grant),
    /// `CONFIG SET maxmemory-policy allkeys-lru` from a client without an application.
    EvictPlainKeys,
}

impl World {
    /// Makes a change in the settings that an operation has just read.
    pub(super) fn apply_change(
        &self,
        settings: &mut Settings,
        operation: &mut Operation,
        change: &Change,
    ) -> Result<(), Error> {
        let name = &operation.name;
        let new_id = changes::next_id(settings);
        let is_empty = &mut |database| {
            !(record_names::DATABASE_COUNT..FIRST_FREE_DATABASE).contains(&database)
                && self.is_empty(database)
        };
        let pinned = self.ecs.map.placements().pinned;
        let facts = &mut Facts {
            new_id,
            pinned,
            event_letters: "",
            is_empty,
            has_indexes: &|_| false,
            allows_short_siblings: false,
        };
        settings.give_own_rules();
        match change {
            Change::Reserve(options) => changes::reserve(settings, name, options, facts),
            Change::AddPassword => changes::add_password(settings, name, &format!("{new_id:064x}")),
            Change::BeginRemoval => {
                operation.removal = Some(Removal::begin(settings, name, new_id)?);
                Ok(())
            }
            Change::FinishRemoval => operation.removal.as_ref().unwrap().finish(settings),
            Change::Begin(task) => work::begin(settings, name, task, facts),
            Change::Closing(change) => {
                operation.closing.as_mut().unwrap().apply(*change, settings, facts)
            }
            Change::End(work_id) => work::end(settings, name, *work_id, new_id),
            Change::Open => work::open(settings, name, new_id),
            Change::RaiseFence => {
                raise_fence(settings, operation.settings.revision);
                Ok(())
            }
            Change::Use(grant) => {
                work::id_to_enter(settings, &grant.name, Some(grant.id)).map(drop)
            }
            Change::EvictPlainKeys => {
                settings.cluster.policy = eviction::Policy::AllkeysLru;
                Ok(())
            }
        }
    }
}
