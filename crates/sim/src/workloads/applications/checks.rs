//! Checks the guarantees that applications give to users.
//!
//! | rule | what must hold |
//! |---|---|
//! | R126, R158 | a client reads only values that its application owns during the request |
//! | R126, R158 | a value is committed only in a database that its writer's application owns |
//! | R126 | no key of an application that is ready loses its value, except in an unfinished sibling |
//! | R156 | no policy of the shared databases evicts from an application |
//! | R157 | no client writes from the success of `app close` until an `app open` |
//! | R159 | a change of placement keeps every value; a rewind gives the restore point's values, and keeps the previous ones |
//! | R160 | a command swaps once, however often it is repeated |
//! | R162 | a restore ends only with all keys, and overwrites no acknowledged write |
//!
//! A write that its primary accepted before a swap may be committed after the swap. It then counts
//! as earlier than the swap, so it must not replace a value that was written since.

use applications::{Application, Milestone, Settings, Stage, Task, Work};
use cluster::{Bytes, Record};

use super::ledger::{Content, Write, attempt_in};
use super::{KEYS, settings_name};
use crate::queue::Nanos;
use crate::workloads::client::slot_of;
use crate::world::World;

impl World {
    fn committed_value(&self, name: &Bytes) -> Option<&[u8]> {
        self.truth[usize::from(slot_of(name, self.plan.slots).index())].value(name)
    }

    fn committed_settings(&self) -> Settings {
        Settings::from_stored(self.committed_value(&settings_name())).unwrap()
    }

    /// Returns what is committed for each key of these databases.
    fn contents_of(&self, databases: &[u8]) -> Vec<Option<Content>> {
        let pinned = self.ecs.map.placements().pinned;
        let content_of = |database: u8, key: &str| {
            let name = Bytes::from(&*pinned.name(database, key.as_bytes()));
            Some(self.applications.ledger.write_in(self.committed_value(&name)?)?.content)
        };
        databases.iter().flat_map(|database| KEYS.map(|key| content_of(*database, key))).collect()
    }

    /// Returns whether a database has no committed value.
    pub(super) fn is_empty(&self, database: u8) -> bool {
        self.contents_of(&[database]).iter().all(Option::is_none)
    }

    fn has_all_keys_of(&self, time_ms: u64, entry: &Application) -> bool {
        self.contents_of(&entry.databases).iter().all(|it| *it == Some(Content::Saved(time_ms)))
    }

    /// Checks the reply to a request that a client of `owner` has sent at `sent_at`.
    pub(super) fn check_read(&mut self, owner: &str, sent_at: Nanos, reply: &[u8]) {
        let ledger = &self.applications.ledger;
        let Some(write) = ledger.write_in(reply) else { return };
        self.tally.application_reads += 1;
        let is_own = ledger
            .tenures_since(write.database, sent_at)
            .any(|tenure| tenure.owner == owner && tenure.data_since <= write.taken_at);
        if !is_own {
            self.fail(format!(
                "R126: a client of {owner} reads a value that is not its: {write:?}"
            ));
        }
    }

    /// Checks a record that a primary commits.
    pub fn check_owner_of_commit(&mut self, record: &Record) {
        if !self.plan.has_applications {
            return;
        }
        let is_used = |(_, key): &(u8, &[u8])| KEYS.iter().any(|it| it.as_bytes() == *key);
        let outcome =
            match (record_names::key_in(&record.key).filter(is_used), record.value.as_deref()) {
                (Some((database, _)), Some(value)) => {
                    self.check_write(database, &record.key, value)
                }
                (Some((database, _)), None) => self.check_delete(database, &record.key),
                (None, Some(value)) if record.key == settings_name() => self.check_settings(value),
                (None, _) => Ok(()),
            };
        if let Err(what) = outcome {
            self.fail(what);
        }
    }

    fn check_write(&self, database: u8, name: &Bytes, value: &[u8]) -> Result<(), String> {
        let ledger = &self.applications.ledger;
        let attempt = attempt_in(value).unwrap();
        let write = &ledger.writes[&attempt];
        let Write { owner, taken_at, .. } = write;
        let replaced = self.committed_value(name).and_then(|value| ledger.write_in(value));

        let tenures: Vec<_> = ledger.tenures_since(database, *taken_at).collect();
        let present = tenures[0];
        let is_before_swap = tenures.iter().any(|it| it.owner == *owner)
            && present.data_since <= *taken_at
            && replaced.is_none_or(|it| it.taken_at <= present.since);
        if present.owner != *owner && !is_before_swap {
            let rule = if present.data_since < present.since { "R158" } else { "R126" };
            return Err(format!(
                "{rule}: op {attempt} of {owner} is committed in database {database}, which is of {}",
                present.owner
            ));
        }
        if write.was_closed && write.content == Content::Written(attempt) {
            return Err(format!("R157: op {attempt} of a client writes while {owner} is closed"));
        }
        // Allow the overwrite if the application was opened meanwhile, because an operator who
        // opens a half-restored application has been warned.
        if matches!(write.content, Content::Saved(_))
            && replaced.is_some_and(|it| it.is_acknowledged)
            && !ledger.is_opened_after(owner, write.revision)
        {
            return Err(format!("R162: a restore of {owner} overwrites {replaced:?}"));
        }
        Ok(())
    }

    fn check_delete(&self, database: u8, name: &Bytes) -> Result<(), String> {
        let settings = self.committed_settings();
        let Some((owner, entry)) = settings.application_of(database) else { return Ok(()) };
        let must_stay = entry.stage == Stage::Ready && !settings.is_temporary(owner);
        if must_stay && self.committed_value(name).is_some() {
            return Err(format!("R126: a key of {owner} is deleted for an earlier owner"));
        }
        Ok(())
    }

    fn check_settings(&mut self, stored: &[u8]) -> Result<(), String> {
        let old = self.committed_settings();
        let new = Settings::from_stored(Some(stored)).unwrap();
        self.applications.ledger.note_owners(&old, &new, self.now);

        // Any eviction from an application is wrong, because no application of this workload has a
        // policy that evicts.
        let pools = new.rules(0).pools;
        let evicted = pools.iter().filter(|it| it.rule.policy.evicts());
        let mut evicted = evicted.flat_map(|pool| pool.databases.iter());
        if let Some((name, _)) = evicted.find_map(|database| new.application_of(database)) {
            return Err(format!("R156: the shared databases' policy evicts from {name}"));
        }
        for (name, before) in &old.applications {
            if let Some(work) = &before.work {
                self.check_work(name, before, work, &new)?;
            }
        }
        Ok(())
    }

    /// Checks how the `new` settings change an application that had work in progress.
    fn check_work(
        &mut self,
        name: &str,
        before: &Application,
        work: &Work,
        new: &Settings,
    ) -> Result<(), String> {
        let after = &new.applications[name];
        if after.databases != before.databases {
            self.check_swap(name, &work.task, before, after)?;
        }
        let ledger = &mut self.applications.ledger;
        let has_swapped = after.work.is_none() && ledger.swapped.remove(name);
        let is_given_up =
            after.stage == Stage::Removing || ledger.is_opened_after(name, new.revision - 1);
        let is_restore_over = work.milestone == Milestone::FoundEmpty
            && (after.work.is_none() || !after.is_closed)
            && !is_given_up;
        match &work.task {
            Task::Restore(restore_point) if is_restore_over => {
                if !self.has_all_keys_of(restore_point.time_ms, after) {
                    return Err(format!("R162: the restore of {name} ends before its last key"));
                }
                self.tally.application_restores += 1;
            }
            Task::Rewind { .. } if has_swapped => {
                let holder = new.applications.get(work.partner.as_ref().unwrap());
                if holder.is_none_or(|it| it.stage != Stage::Ready) {
                    return Err(format!("R159: the rewind of {name} discards what was there"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks the data that an application gets when a task swaps its databases.
    fn check_swap(
        &mut self,
        name: &str,
        task: &Task,
        before: &Application,
        after: &Application,
    ) -> Result<(), String> {
        if !self.applications.ledger.swapped.insert(name.to_owned()) {
            return Err(format!("R160: one {} of {name} swaps twice", task.name()));
        }
        let had = self.contents_of(&before.databases);
        let has = self.contents_of(&after.databases);
        let (is_right, count) = match task {
            Task::Swap(_) => (true, &mut self.tally.swaps),
            Task::Rewind { restore_point, .. } => {
                (self.has_all_keys_of(restore_point.time_ms, after), &mut self.tally.rewinds)
            }
            Task::Reshape { .. } => (has == had, &mut self.tally.reshapes),
            Task::Restore(_) => (false, &mut self.tally.application_restores),
        };
        *count += 1;
        if !is_right {
            return Err(format!("R159: a {} gives {name} {has:?} for {had:?}", task.name()));
        }
        Ok(())
    }
}
