//! `restore BACKUP`: stores the keys of a backup through running servers.
//!
//! ```text
//! checks ─▶ close the empty applications ─▶ plain settings ─▶ add the missing applications, closed
//!        ─▶ keys and libraries ─▶ plain limits ─▶ open
//! ```

use std::io::{self, Write};

use applications::{Description, RestorePoint, Stage};
use client::Client;
use eviction::Databases;
use terminal::answer;
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;

use super::closing::{self, Closed};
use super::plan::Plan;
use super::request::{Backup, Pass, Request};
use super::selection::Selected;
use super::shared_settings::SharedSettingsRestore;
use super::{completeness, missing_applications};
use crate::connections::clock::Clock;
use crate::connections::redis_connection::{RedisConnection, unless_refused};
use crate::connections::scope::{self, Scope};
use crate::keys::entry::{End, Found};
use crate::migrations::unfinished::Unfinished;
use crate::preflight::admission::{Admission, Intake};
use crate::sources::source::{Amount, Source};
use crate::writer::libraries::{Libraries, LibraryRule};
use crate::writer::pieces::Existing;
use crate::writer::store::{Rules, store_all};

pub(super) const WITH_DATA: &str = "--keep-existing restores the keys that it lacks, and --replace also overwrites those that it has";

/// Checks a backup, and stores its selected keys. Writes the addresses of added applications and
/// the summary to `out`.
pub fn run(
    client: &mut Client,
    request: &Request<'_>,
    signals: &Signals,
    out: &mut dyn Write,
) -> io::Result<Status> {
    let mut restore = Restore { request, signals, out, closed: Closed::default() };
    let Prepared { source, amount, rules, admission, mut plain } = match restore.prepare(client) {
        Ok(prepared) => prepared,
        Err(why) => {
            complain(&why);
            restore.closed.give_up(client);
            return Ok(Status::Refused);
        }
    };
    // Only print a note for an unfinished migration, and do not refuse: an earlier part of this
    // restore may have stored its checkpoint.
    for scope in &rules.routes.scopes() {
        let moves = Unfinished::find(client, scope);
        for note in moves.notes("Only its follower should write to its databases") {
            complain(&note);
        }
    }
    signals.finish(|| {
        let stored = store_all(client, source, amount, request.path, rules);
        let (mut status, has_all_keys) = match &stored {
            Ok(_) => (Status::Done, true),
            Err(incomplete) => (incomplete.status, incomplete.is_all_stored),
        };
        let shown = stored.map_or(Ok(()), |summary| writeln!(restore.out, "{summary}"));
        status = status.max(plain.finish(client, has_all_keys));
        status = status.max(restore.closed.finish(client, has_all_keys));
        shown?;
        Ok(status.max(admission.confirm(client)))
    })
}

/// A requested restore.
struct Restore<'a> {
    request: &'a Request<'a>,
    signals: &'a Signals,
    out: &'a mut dyn Write,
    closed: Closed,
}

/// A restore that has passed its checks, and whose applications exist.
struct Prepared {
    source: Box<dyn Source>,
    amount: Amount,
    rules: Rules,
    admission: Admission,
    plain: SharedSettingsRestore,
}

impl Restore<'_> {
    /// Runs all checks first. Only then closes applications, and adds the missing ones.
    fn prepare(&mut self, client: &mut Client) -> Result<Prepared, String> {
        let request = self.request;
        let Request { from_part, application, ref selection, .. } = *request;
        let nothing = |why| format!("nothing was restored: {why}");
        let present = applications_of(client).map_err(nothing)?;
        let mut backup = request.open(client, &present)?;
        let contents = backup.contents.clone();
        let mut plan = Plan::new(contents, application, selection, &present).map_err(nothing)?;
        let restore_point = request.restore_point_of(&backup);
        closing::check_not_busy(&plan, &restore_point, selection).map_err(nothing)?;

        let must_be_empty = selection.needs_empty_cluster() && from_part <= 1;
        let is_continued = selection.needs_empty_cluster()
            && (from_part > 1 || closing::is_repetition(&plan, &restore_point));
        let is_into_empty_store =
            plan.is_whole && (is_continued || !has_shared_database_keys(client, must_be_empty)?);
        let empty = closing::find_empty(client, &plan, must_be_empty)?;
        completeness::check(client, request, &mut backup, &plan, self.signals)?;
        let to_close = self.with_saved_keys(client, &mut backup, &plan, empty)?;

        // Leave an empty application out of the size check if its limit equals the saved limit, so
        // that data that had overshot this limit can be restored. An added application gets the
        // saved limit, and is not checked either.
        plan.route_present(selection, |it| !(to_close.contains(&it.name) && it.has_saved_rule()));
        let mut admission = self.examine(client, &mut backup, &plan)?;
        let forecast = admission.decide(selection.accept_risks)?;
        let source = (backup.read)(Pass::Storing).map_err(|error| request.unreadable(&error))?;

        self.closed.close(client, &mut plan, &to_close, &restore_point, must_be_empty)?;

        let saved = backup.contents.shared_settings.clone();
        let mut plain = SharedSettingsRestore::default();
        if plan.is_whole {
            plain = SharedSettingsRestore::new(saved, &present, is_into_empty_store);
        }
        plain.begin(client, selection.accept_risks).map_err(nothing)?;
        let libraries = self.provide_applications(client, &mut plan, &present, &restore_point)?;
        plan.notes.iter().for_each(|note| complain(note));

        let rules = Rules {
            scope: plan.shared_databases_scope(),
            routes: plan.routes.clone(),
            libraries,
            library_rule: LibraryRule {
                protects_present: !selection.replace,
                ..LibraryRule::default()
            },
            moves: Unfinished::default(),
            from: from_part,
            is_resumable: true,
            keep_going: false,
            existing: selection.existing(),
            clock: Clock::beside(client),
            forecast,
        };
        let source =
            Box::new(Selected::new(source, selection, &plan).finished(client, &backup.contents));
        Ok(Prepared { source, amount: backup.amount, rules, admission, plain })
    }

    /// Returns those of the `empty` applications that will receive keys. An application that only
    /// carries messages is always empty, and must not be closed while others are restored (R162).
    fn with_saved_keys(
        &self,
        client: &mut Client,
        backup: &mut Backup,
        plan: &Plan,
        mut empty: Vec<String>,
    ) -> Result<Vec<String>, String> {
        let candidates = plan.wanted.iter().filter(|it| empty.contains(&it.name) && !it.is_begun());
        let mut unseen: Vec<(&String, Databases)> = candidates
            .map(|it| (&it.name, self.request.selection.among(&it.saved.databases)))
            .collect();
        if unseen.is_empty() {
            return Ok(empty);
        }
        let find_keys = || {
            let mut source = (backup.read)(Pass::Measuring)?;
            source.set_target_time(End::now_on(Clock::beside(client)));
            while !unseen.is_empty() {
                let found = source.next()?;
                match found.key() {
                    Some((database, key)) if self.request.selection.has(key) => {
                        unseen.retain(|(_, databases)| !databases.has(database));
                    }
                    _ if matches!(found, Found::End | Found::Hopeless(_)) => break,
                    _ => {}
                }
            }
            Ok(())
        };
        // Handle signals here: a history's restore point is built in temporary stores, which must
        // be removed after an interruption.
        self.signals.finish(find_keys).map_err(|error| self.request.unreadable(&error))?;
        empty.retain(|name| unseen.iter().all(|(unseen, _)| *unseen != name));
        Ok(empty)
    }

    /// Compares the backup with the policies and limits of the target databases in `plan`.
    fn examine(
        &self,
        client: &mut Client,
        backup: &mut Backup,
        plan: &Plan,
    ) -> Result<Admission, String> {
        let Request { from_part, selection, .. } = self.request;
        let unreadable = |error| self.request.unreadable(&error);
        let mut admission = Admission::begin(client, &plan.routes);
        admission.compare_with_backup(&backup.contents);
        if admission.needs_sizes() && !selection.accept_risks {
            let keeps_existing = selection.existing() == Existing::Keep;
            let intake = Intake { from: *from_part, keeps_existing };
            let source = (backup.read)(Pass::Measuring).map_err(unreadable)?;
            let keys = Selected::new(source, selection, plan).finished(client, &backup.contents);
            let measure = || admission.measure(client, &mut { keys }, intake);
            self.signals.finish(measure).map_err(unreadable)?;
        }
        Ok(admission)
    }

    /// Adds the wanted applications that are missing, closed for `restore_point`, and gives each
    /// its routes. Returns their libraries.
    fn provide_applications(
        &mut self,
        client: &mut Client,
        plan: &mut Plan,
        present: &[Description],
        restore_point: &RestorePoint,
    ) -> Result<Vec<Libraries>, String> {
        let selection = &self.request.selection;
        let no_key = |why| format!("no key was restored: {why}");
        // Only a full restore lets applications adopt shared databases. In a partial restore, an
        // empty shared database may still be in use, such as by a drained queue.
        let mut free = Vec::new();
        if plan.is_whole && !plan.wanted.is_empty() {
            free = missing_applications::free_databases(client, present)
                .map_err(|error| no_key(error.to_string()))?;
        }
        let mut libraries = Vec::new();
        for wanted in std::mem::take(&mut plan.wanted) {
            let mut application =
                missing_applications::provide(client, &wanted, &free, restore_point, self.out)
                    .map_err(no_key)?;
            let is_new = wanted.present.as_ref().is_none_or(|it| it.stage != Stage::Ready);
            if is_new {
                application =
                    self.closed.take(client, &wanted.name, restore_point).map_err(no_key)?;
            }
            let scope = Scope::from(application);
            plan.route(&wanted.saved, &scope, selection);
            libraries
                .push(Libraries { scope, sources: plan.libraries_of(wanted.saved, selection) });
        }
        Ok(libraries)
    }
}

/// Returns the target's applications. A user without `admin` sees none.
pub(super) fn applications_of(client: &mut Client) -> Result<Vec<Description>, String> {
    let listed = RedisConnection::beside(client).and_then(|mut own| scope::applications(&mut own));
    let listed = unless_refused(listed).map(Option::unwrap_or_default);
    listed.map_err(|error| format!("cannot read the list of applications: {error}"))
}

/// Returns whether databases 0 to 15 may have a key.
///
/// # Errors
/// These databases may hold keys, and `must_be_empty` is set.
fn has_shared_database_keys(client: &mut Client, must_be_empty: bool) -> Result<bool, String> {
    match check_empty(client) {
        Err(why) if must_be_empty => Err(why),
        checked => Ok(checked.is_err()),
    }
}

/// Checks that databases 0 to 15 have no key.
fn check_empty(client: &mut Client) -> Result<(), String> {
    let first = client.entries().next().transpose().map_err(|error| answer::explain(&error))?;
    let mut has_data = first.is_some();
    if !has_data {
        let counts = RedisConnection::beside(client).and_then(|mut own| own.key_counts());
        has_data = counts.map_err(|error| error.to_string())?.iter().any(|(_, count)| *count > 0);
    }
    if has_data { Err(format!("the cluster has data; {WITH_DATA}")) } else { Ok(()) }
}
