//! The restore point of a rewind: one application in an open backup.

use applications::Description;
use client::Client;
use redis::indexes::SavedIndex;
use terminal::answer::{Answer, refused};
use terminal::exit_status::complain;

use super::plan::{Plan, Wanted};
use super::request::{Backup, Pass, Request};
use super::selection::Selected;
use crate::connections::clock::Clock;
use crate::connections::scope::Scope;
use crate::formats::backup_contents::SavedApplication;
use crate::histories::times::Now;
use crate::keys::entry::{End, Found};
use crate::writer::store::{Rules, store_all};

/// An application's state at the time of a backup.
pub(super) struct RewindPoint<'r> {
    pub(super) request: &'r Request<'r>,
    pub(super) backup: Backup,
    pub(super) saved: SavedApplication,
    plan: Plan,
}

impl<'r> RewindPoint<'r> {
    /// Opens the backup that `request` names, and finds the `present` application in it.
    pub(super) fn open(
        client: &mut Client,
        request: &'r Request<'r>,
        present: &Description,
    ) -> Result<Self, Answer> {
        let name = &present.name;
        let present = std::slice::from_ref(present);
        let backup = request.open(client, present).map_err(refused)?;
        let plan = Plan::new(backup.contents.clone(), Some(name), &request.selection, present);
        let mut plan = plan.map_err(|why| refused(format!("nothing was restored: {why}")))?;
        let Some(Wanted { saved, .. }) = plan.wanted.pop() else {
            unreachable!("{name} is wanted")
        };
        if saved.databases.iter().any(|database| backup.left_out.has(*database)) {
            return Err(refused(format!(
                "nothing was restored: this restore point lacks the keys of {name}, so a rewind would empty it"
            )));
        }
        Ok(Self { request, backup, saved, plan })
    }

    /// Formats the restore point's time for the operator.
    pub(super) fn time(&self) -> String {
        Now::local().show(self.backup.time_ms)
    }

    /// Checks that the current eviction policy protects all keys that the saved policy protected.
    pub(super) fn check_policy(&self, present: &Description) -> Result<(), Answer> {
        let Description { name, rule, .. } = present;
        if !self.saved.policy.protects_more_than(rule.policy) || self.request.selection.accept_risks
        {
            return Ok(());
        }
        Err(refused(format!(
            "nothing was restored: {name} had the policy {}, and {} may evict keys that it kept; change that with `kvclient app set {name} --policy`, or add --accept-risks",
            self.saved.policy.name(),
            rule.policy.name()
        )))
    }

    /// Returns whether the keys must fit under the current limit. They need not fit if the limit is
    /// unchanged, because the saved data may have overshot that limit. Nor need they fit in a
    /// cache, which may lose keys.
    pub(super) fn must_fit(&self, present: &Description) -> bool {
        self.saved.len_max != present.rule.len_max
            && !present.is_disposable()
            && !self.request.selection.accept_risks
    }

    /// Reads the whole backup, and counts the application's databases up to the last one that holds
    /// keys or indexes. Returns at least 1.
    pub(super) fn used_database_count(&mut self, client: &mut Client) -> Result<usize, Answer> {
        let unreadable = |error| refused(self.request.unreadable(&error));
        let indexes = self.saved.libraries.iter().filter_map(|it| SavedIndex::in_source(it));
        let mut last_number = indexes.map(|index| index.database.into()).max().unwrap_or(0);
        let mut source = (self.backup.read)(Pass::Measuring).map_err(unreadable)?;
        source.set_target_time(End::now_on(Clock::beside(client)));
        let interrupt = client.config().interrupt.clone().unwrap_or_default();
        while !interrupt.is_raised() {
            let found = source.next().map_err(unreadable)?;
            match &found {
                Found::End => return Ok(last_number + 1),
                Found::Hopeless(why) => {
                    return Err(refused(format!("nothing was restored: {why}")));
                }
                _ => {}
            }
            let Some((stored, _)) = found.key() else { continue };
            let number = self.saved.databases.iter().position(|it| *it == stored);
            last_number = last_number.max(number.unwrap_or(0));
        }
        Err(refused("nothing was restored: interrupted"))
    }

    /// Stores the keys, indexes and libraries in a closed, empty application. An index that does
    /// not fit into memory must not block the keys, so that failure is returned as `Ok(Some(_))`,
    /// to be reported at the end.
    pub(super) fn store(
        mut self,
        client: &mut Client,
        target: &Scope,
    ) -> Result<Option<Answer>, Answer> {
        let Request { path, selection, .. } = self.request;
        let source = (self.backup.read)(Pass::Storing);
        let source = source.map_err(|error| refused(self.request.unreadable(&error)))?;
        self.plan.route(&self.saved, target, selection);
        let routes = self.plan.routes.clone();
        let rules = Rules::for_sibling(client, target, routes, self.saved.libraries);
        let source =
            Selected::new(source, selection, &self.plan).finished(client, &self.backup.contents);
        match store_all(client, Box::new(source), self.backup.amount, path, rules) {
            Ok(summary) => {
                complain(&format!("note: {summary}"));
                Ok(None)
            }
            Err(it) if it.is_all_stored => Ok(Some(refused("not all indexes fit into memory"))),
            Err(it) => Err(Answer::failed(it.status, "not all keys and indexes could be restored")),
        }
    }
}
