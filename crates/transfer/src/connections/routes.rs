//! Maps each database of a source to the target database that receives its keys. A backup uses the
//! numbers under which its servers stored the keys, and in the target those numbers may belong to
//! another application (R127).

use std::collections::BTreeMap;

use record_names::DATABASE_COUNT;

use super::scope::Scope;

/// A database of the target, identified by its scope and its number within that scope.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    /// The owner of the database: an application, or the clients without an application.
    pub scope: Scope,
    /// The number with which a connection within the scope selects the database.
    pub database: u8,
}

/// The routes, keyed by the source's database numbers. The keys of a database without a route are
/// not stored.
#[derive(Clone, Debug, Default)]
pub struct Routes(BTreeMap<u8, Route>);

impl Routes {
    /// Returns routes that send each source database to the database with the same number in
    /// `scope`.
    pub fn within(scope: &Scope) -> Self {
        let route = |database| (database, Route { scope: scope.clone(), database });
        Self((0..scope.database_count()).map(route).collect())
    }

    /// Sets the route of the source's database `source`.
    pub fn add(&mut self, source: u8, route: Route) {
        self.0.insert(source, route);
    }

    /// Returns the route of the source's database `source`.
    pub fn get(&self, source: u8) -> Option<&Route> {
        self.0.get(&source)
    }

    /// Returns the scopes that receive keys, each once.
    pub fn scopes(&self) -> Vec<Scope> {
        let mut scopes: Vec<Scope> = self.0.values().map(|route| route.scope.clone()).collect();
        scopes.sort_by(|one, other| one.name().cmp(&other.name()));
        scopes.dedup();
        scopes
    }

    /// Returns the source databases whose keys go to these `databases` of a scope.
    pub(crate) fn sources_of(&self, scope: &Scope, databases: &[u8]) -> Vec<u8> {
        let leads_there =
            |route: &Route| route.scope == *scope && databases.contains(&route.database);
        self.0.iter().filter(|(_, route)| leads_there(route)).map(|(source, _)| *source).collect()
    }

    /// Returns the numbers under which the servers store the databases that receive keys.
    pub(crate) fn stored_databases(&self) -> Vec<u8> {
        self.0.values().filter_map(|route| route.scope.stored(route.database)).collect()
    }

    /// Returns whether the strings of the source's database 0 may be sent in the line protocol.
    pub(crate) fn allow_lines(&self) -> bool {
        self.get(0) == Some(&Route { scope: Scope::PLAIN, database: 0 })
    }

    /// Returns whether the routes lead to all shared databases, and to no others.
    pub(crate) fn cover_exactly_the_shared_databases(&self) -> bool {
        self.0.len() == usize::from(DATABASE_COUNT) && self.scopes() == [Scope::PLAIN]
    }
}
