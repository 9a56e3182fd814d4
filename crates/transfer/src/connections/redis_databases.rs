//! Selects which databases of a Redis are read, and maps their numbers to databases in Ringcask.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use record_names::DATABASE_COUNT;
use serde::{Deserialize, Serialize};
use terminal::show;

use super::scope::Scope;

/// Maps the chosen source databases to their new numbers. If none are chosen, all databases keep
/// their numbers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DatabaseMap {
    chosen: BTreeMap<u32, u8>,
    /// The scope that the new numbers refer to. A checkpoint does not store the scope, so equality
    /// ignores it.
    #[serde(skip)]
    pub(crate) scope: Scope,
}

impl PartialEq for DatabaseMap {
    fn eq(&self, other: &Self) -> bool {
        self.chosen == other.chosen
    }
}

impl Eq for DatabaseMap {}

impl DatabaseMap {
    /// Returns the map for an address that ends with a database number: that database becomes
    /// database 0.
    pub(crate) fn only(source: u32) -> Self {
        Self { chosen: [(source, 0)].into(), scope: Scope::PLAIN }
    }

    /// Returns this map with `scope` as its target. Fails if `scope` lacks one of the chosen target
    /// databases.
    pub(crate) fn within(self, scope: &Scope) -> Result<Self, String> {
        match self.chosen.values().max().filter(|target| **target >= scope.database_count()) {
            Some(target) => Err(scope.missing_database_message((*target).into())),
            None => Ok(Self { scope: scope.clone(), ..self }),
        }
    }

    /// Returns whether the user has chosen databases, and so wants no others.
    pub(crate) fn is_chosen(&self) -> bool {
        !self.chosen.is_empty()
    }

    /// Returns whether the whole source goes into an application. If so, the source's functions may
    /// replace the application's. Otherwise they may not, because other programs may share the
    /// target's functions.
    pub fn fills_application(&self) -> bool {
        self.scope.application().is_some() && !self.is_chosen()
    }

    /// Returns each database's number in the Redis and in Ringcask.
    pub fn pairs(&self) -> Vec<(u32, u8)> {
        if self.is_chosen() {
            self.chosen.clone().into_iter().collect()
        } else {
            (0..self.scope.database_count()).map(|number| (number.into(), number)).collect()
        }
    }

    /// Returns the databases of the Redis whose changes matter. If none are chosen, this includes
    /// those that the application lacks, so that a write to one of them stops the migration instead
    /// of being lost.
    pub(crate) fn watched(&self) -> Vec<u32> {
        if self.is_chosen() {
            self.chosen.keys().copied().collect()
        } else {
            (0..DATABASE_COUNT.into()).collect()
        }
    }

    /// Returns the numbers of the target databases in Ringcask.
    pub(crate) fn targets(&self) -> Vec<u8> {
        self.pairs().into_iter().map(|(_, target)| target).collect()
    }

    /// Returns the source's number for one of the [`targets`](Self::targets).
    pub(crate) fn source_of(&self, target: u8) -> u32 {
        let chosen = self.chosen.iter().find(|(_, number)| **number == target);
        chosen.map_or(target.into(), |(source, _)| *source)
    }

    /// Returns whether this database of Ringcask receives keys.
    pub(crate) fn has_target(&self, target: u8) -> bool {
        !self.is_chosen() || self.chosen.values().any(|number| *number == target)
    }

    /// Returns the `--map-db` option for this map, with a leading space. Empty if no databases are
    /// chosen.
    pub(crate) fn option(&self) -> String {
        let pairs: Vec<_> = self.chosen.iter().map(|(from, to)| format!("{from}:{to}")).collect();
        if self.is_chosen() { format!(" --map-db {}", pairs.join(",")) } else { String::new() }
    }

    /// Describes each source database that was not chosen, with its number of keys.
    pub(crate) fn unchosen(&self, key_counts: impl Iterator<Item = (u32, u64)>) -> Vec<String> {
        let others = key_counts.filter(|(number, _)| self.target_of(*number) == Ok(None));
        others.map(|(number, count)| keys_in(number, count)).collect()
    }

    /// Returns a source database's new number, or `None` if the database is not wanted. Fails if it
    /// is wanted but the target has no such database.
    pub(crate) fn target_of(&self, source: u32) -> Result<Option<u8>, String> {
        if self.is_chosen() {
            return Ok(self.chosen.get(&source).copied());
        }
        match u8::try_from(source) {
            Ok(number) if number < self.scope.database_count() => Ok(Some(number)),
            _ => Err(self.scope.missing_database_message(source)),
        }
    }
}

impl FromStr for DatabaseMap {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut map = BTreeMap::new();
        let mut targets = BTreeSet::new();
        for pair in text.split(',') {
            let numbers = pair.split_once(':').map(|(from, to)| (from.parse(), to.parse()));
            let Some((Ok(source), Ok(target @ ..DATABASE_COUNT))) = numbers else {
                return Err("expected pairs such as 0:0,20:1, whose second number is at most 15");
            };
            if map.insert(source, target).is_some() || !targets.insert(target) {
                return Err("a database may appear only once on each side");
            }
        }
        Ok(Self { chosen: map, scope: Scope::PLAIN })
    }
}

/// Formats a key count for a message, as in `3 keys in database 0`.
pub(crate) fn keys_in(database: u32, key_count: u64) -> String {
    format!("{} in database {database}", show::count(key_count, "key"))
}

/// Parses the number of a database.
pub fn parse_database(text: &str) -> Result<u8, String> {
    let number = text.parse().ok().filter(|number| *number < DATABASE_COUNT);
    number.ok_or_else(|| format!("the databases are 0 to {}", DATABASE_COUNT - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_refuses_duplicate_databases_and_targets_that_ringcask_lacks() {
        assert_eq!("20:15,0:1".parse::<DatabaseMap>().unwrap().pairs(), [(0, 1), (20, 15)]);
        for text in ["", "1", "1:16", "1:2,1:3", "1:2,3:2", "-1:0"] {
            assert!(text.parse::<DatabaseMap>().is_err(), "{text}");
        }
        assert_eq!(DatabaseMap::default().target_of(15), Ok(Some(15)));
        assert!(DatabaseMap::default().target_of(16).is_err());
        assert_eq!(DatabaseMap::only(3).target_of(16), Ok(None));
    }
}
