//! Decides where each database of a backup goes (R127). This file does no I/O.
//!
//! | in the backup a database is | its keys go |
//! |---|---|
//! | an application's | to the application of that name, which is added if it is missing |
//! | shared | to the shared database of that number |
//! | shared, but an application of the target has adopted that number | nowhere, unless `--as` names that application |
//! | an application's, with `--prefix` and without `--app` | nowhere |
//!
//! `--map-db` renumbers databases, either among the shared ones or within an application. So each
//! database has at most one route, and a database number never decides which application gets a
//! key.

use std::collections::BTreeMap;

use applications::{Description, Stage};
use eviction::Rule;
use record_names::DATABASE_COUNT;
use redis::indexes::SavedIndex;
use terminal::exit_status::complain;

use super::selection::Selection;
use crate::connections::redis_indexes::IndexName;
use crate::connections::routes::{Route, Routes};
use crate::connections::scope::Scope;
use crate::formats::backup_contents::{Contents, SavedApplication};

/// An application of the backup that is restored.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) saved: SavedApplication,
    /// The application's name in the target.
    pub(super) name: String,
    /// The application's entry in the target, if there is one. It may be half added.
    pub(super) present: Option<Description>,
}

impl Wanted {
    /// Returns whether an earlier attempt of the restore has begun to close or to fill the
    /// application.
    pub(super) fn is_begun(&self) -> bool {
        self.present.as_ref().is_some_and(|present| present.work.is_some())
    }

    /// Returns whether the application has the same limit and policy in the target as in the
    /// backup.
    pub(super) fn has_saved_rule(&self) -> bool {
        let saved = Rule { len_max: self.saved.len_max, policy: self.saved.policy };
        self.present.as_ref().is_some_and(|present| present.rule == saved)
    }
}

/// Which applications and databases a restore stores, and where.
#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    /// The applications to restore. Each gets its routes once it exists in the target.
    pub(super) wanted: Vec<Wanted>,
    pub(super) routes: Routes,
    /// The application that receives the backup's shared databases, if `--as` names one.
    pub(super) heir: Option<Scope>,
    /// For each selected database without a route, the reason. A message prints this text after the
    /// number of keys.
    pub(super) refusals: BTreeMap<u8, String>,
    /// Whether a full backup is restored in full.
    pub(super) is_whole: bool,
    pub(super) notes: Vec<String>,
}

impl Plan {
    /// Plans the restore of a backup's `contents` into a target with the applications `present`.
    ///
    /// # Errors
    /// Why nothing can be restored.
    pub(super) fn new(
        contents: Contents,
        application: Option<&str>,
        selection: &Selection,
        present: &[Description],
    ) -> Result<Self, String> {
        let only = contents.applications.first().filter(|_| contents.is_partial);
        let application = application.or(only.map(|only| only.name.as_str()));
        let mut plan = Self::default();
        if let Some(name) = application {
            let saved = find_saved(&contents, name, selection)?;
            plan.want(saved, selection, present)?;
            return Ok(plan);
        }
        let named = selection.named_databases();
        named.iter().try_for_each(|(database, _)| check_is_shared(&contents, *database))?;
        match (&selection.new_name, selection.database) {
            (Some(name), Some(database)) => plan.route_to_adopter(database, name, present)?,
            (Some(_), None) if named.is_empty() => {
                return Err("--as needs --app or --database".to_owned());
            }
            (Some(name), None) => plan.route_into(name, &named, present)?,
            (None, _) => plan.route_shared(&contents, selection, present),
        }
        plan.is_whole = !selection.is_partial();
        if plan.is_whole {
            for saved in &contents.applications {
                plan.want(saved, selection, present)?;
            }
        } else if named.is_empty() {
            contents.applications.iter().for_each(|saved| plan.refuse_for_prefix(saved));
        }
        Ok(plan)
    }

    fn want(
        &mut self,
        saved: &SavedApplication,
        selection: &Selection,
        present: &[Description],
    ) -> Result<(), String> {
        check_is_complete(saved, selection)?;
        let name = selection.new_name.as_ref().unwrap_or(&saved.name);
        let present = present.iter().find(|application| application.name == *name).cloned();
        if present.as_ref().is_some_and(|application| application.stage == Stage::Removing) {
            return Err(format!(
                "the application {name} is half removed; `kvclient app remove {name}` finishes that"
            ));
        }
        let mut targets = selection.named_databases().into_iter().map(|(_, target)| target);
        if present.is_none()
            && let Some(target) = targets.find(|it| usize::from(*it) >= saved.databases.len())
        {
            return Err(format!(
                "{name} would be added without a database {target}; add it first, with --databases {}",
                target + 1
            ));
        }
        self.wanted.push(Wanted { saved: saved.clone(), name: name.clone(), present });
        Ok(())
    }

    /// Refuses an application's keys, because a prefix alone does not say which application is
    /// meant.
    fn refuse_for_prefix(&mut self, SavedApplication { name, databases, .. }: &SavedApplication) {
        for (number, stored) in databases.iter().enumerate() {
            let why = format!(
                "with this prefix in database {number} of the application {name}; add --app {name} for those, or --database NUMBER for the keys of a shared database"
            );
            self.refusals.insert(*stored, why);
        }
    }

    /// Returns whether the keys of one of the backup's databases are restored.
    pub(super) fn selects(&self, stored: u8, selection: &Selection) -> bool {
        self.routes.get(stored).is_some()
            || self.wanted.iter().any(|it| selection.among(&it.saved.databases).has(stored))
    }

    fn route_shared(
        &mut self,
        contents: &Contents,
        selection: &Selection,
        present: &[Description],
    ) {
        for &source in &contents.plain {
            let Some(database) = selection.target_of(source) else { continue };
            match present.iter().find(|application| application.databases.contains(&database)) {
                None => self.routes.add(source, Route { scope: Scope::PLAIN, database }),
                Some(Description { name, .. }) if source == database => {
                    let why = format!(
                        "of database {database}, which now belongs to the application {name}; --database {database} --as {name} restores them there"
                    );
                    self.refusals.insert(source, why);
                }
                Some(Description { name, .. }) => {
                    let why = format!(
                        "of database {source}, because database {database} belongs to the application {name}; choose another with --map-db"
                    );
                    self.refusals.insert(source, why);
                }
            }
        }
    }

    /// Routes shared databases of the backup into an application of the target.
    fn route_into(
        &mut self,
        name: &str,
        pairs: &[(u8, u8)],
        present: &[Description],
    ) -> Result<(), String> {
        let found = present.iter().find(|it| it.name == name && it.stage == Stage::Ready);
        let scope = Scope::from(found.cloned().ok_or(format!("there is no application {name}"))?);
        for &(source, database) in pairs {
            if database >= scope.database_count() {
                return Err(scope.missing_database_message(database.into()));
            }
            self.routes.add(source, Route { scope: scope.clone(), database });
        }
        self.heir = Some(scope);
        Ok(())
    }

    /// Routes a shared database of the backup into the application that has adopted it since.
    fn route_to_adopter(
        &mut self,
        stored: u8,
        name: &str,
        present: &[Description],
    ) -> Result<(), String> {
        let adopter = present.iter().find(|it| it.name == name && it.stage == Stage::Ready);
        let route = adopter.and_then(|adopter| {
            let (database, _) = (0..).zip(&adopter.databases).find(|(_, it)| **it == stored)?;
            Some(Route { scope: adopter.clone().into(), database })
        });
        let refusal =
            || format!("no application {} has adopted database {stored}", name.escape_debug());
        let route = route.ok_or_else(refusal)?;
        self.heir = Some(route.scope.clone());
        self.routes.add(stored, route);
        Ok(())
    }

    /// Returns the scope that receives the libraries and indexes of the backup's shared databases.
    pub(super) fn shared_databases_scope(&self) -> Scope {
        self.heir.clone().unwrap_or(Scope::PLAIN)
    }

    /// Returns those of an application's libraries and indexes that are restored. A restore of some
    /// databases includes their indexes. A restore of a prefix only names them in a note.
    pub(super) fn libraries_of(
        &mut self,
        saved: SavedApplication,
        selection: &Selection,
    ) -> Vec<Vec<u8>> {
        if !selection.is_partial() {
            return saved.libraries;
        }
        let mut sources = Vec::new();
        for index in saved.libraries.iter().filter_map(|source| SavedIndex::in_source(source)) {
            let Some(database) = selection.target_of(index.database) else { continue };
            if selection.prefix.is_some() {
                self.notes.push(format!("note: {}", IndexName::of(&index).left_out()));
            } else {
                sources.push(SavedIndex { database, ..index }.to_source());
            }
        }
        sources
    }

    /// Adds routes for the wanted applications that exist in the target and satisfy `is_chosen`.
    pub(super) fn route_present(
        &mut self,
        selection: &Selection,
        is_chosen: impl Fn(&Wanted) -> bool,
    ) {
        let wanted = std::mem::take(&mut self.wanted);
        for Wanted { saved, present, .. } in wanted.iter().filter(|it| is_chosen(it)) {
            if let Some(present) = present.clone().filter(|it| it.stage == Stage::Ready) {
                self.route(saved, &present.into(), selection);
            }
        }
        self.wanted = wanted;
    }

    /// Routes the selected databases of a saved application into `scope`.
    pub(super) fn route(&mut self, saved: &SavedApplication, scope: &Scope, selection: &Selection) {
        for (database, stored) in (0..).zip(saved.databases.iter().copied()) {
            let Some(database) = selection.target_of(database) else { continue };
            if database < scope.database_count() {
                self.routes.add(stored, Route { scope: scope.clone(), database });
            } else {
                let lack = scope.missing_database_message(database.into());
                self.refusals.insert(stored, format!("of {} in the backup: {lack}", saved.name));
            }
        }
    }
}

/// Returns the shared databases at the start of an application's list. Only those can be adopted
/// again.
pub(super) fn adopted_first(databases: &[u8]) -> Vec<u8> {
    databases.iter().copied().take_while(|database| *database < DATABASE_COUNT).collect()
}

/// Checks that the backup has all keys of an application.
fn check_is_complete(saved: &SavedApplication, selection: &Selection) -> Result<(), String> {
    if !saved.later.is_half_restored {
        return Ok(());
    }
    let why = format!("{} was half restored at the backup, and may lack keys", saved.name);
    if !selection.accept_risks {
        return Err(format!("{why}; --accept-risks restores those that are there"));
    }
    complain(&format!("warning: {why}"));
    Ok(())
}

fn names_in(contents: &Contents) -> String {
    contents.applications.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ")
}

/// Returns the backup's application of this name. Fails if there is none, or if it lacks a selected
/// database.
fn find_saved<'c>(
    contents: &'c Contents,
    name: &str,
    selection: &Selection,
) -> Result<&'c SavedApplication, String> {
    let Some(saved) = contents.applications.iter().find(|it| it.name == name) else {
        let name = name.escape_debug();
        let others = match contents.applications.is_empty() {
            true => String::new(),
            false => format!(", only {}", names_in(contents)),
        };
        return Err(format!(
            "the backup has no application {name}{others}. If {name} has adopted a database since, leave out --app, and add --database NUMBER --as {name}"
        ));
    };
    let mut named = selection.named_databases().into_iter().map(|(database, _)| database);
    match named.find(|it| usize::from(*it) >= saved.databases.len()) {
        Some(database) => Err(format!("in the backup, {name} has no database {database}")),
        None => Ok(saved),
    }
}

/// Checks that a database that the user named by number is shared, and not part of an application
/// in the backup.
fn check_is_shared(contents: &Contents, stored: u8) -> Result<(), String> {
    for SavedApplication { name, databases, .. } in &contents.applications {
        if let Some(database) = databases.iter().position(|it| *it == stored) {
            return Err(format!(
                "in the backup, database {stored} belongs to the application {name}; --app {name} --database {database} restores it"
            ));
        }
    }
    Ok(())
}
