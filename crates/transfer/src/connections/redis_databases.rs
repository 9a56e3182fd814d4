//! Which databases of a Redis are read, and which numbers they get in Ringcask.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::str::FromStr;

use names::DATABASE_COUNT;
use serde::{Deserialize, Serialize};

use terminal::show;

use super::redis_connection::{RedisConnection, unless_refused};
use super::redis_indexes::SourceIndexes;
use super::scope::{self, Scope};

/// The error of a survey at such a node.
pub(crate) const CLUSTER_REPLICA: &str = "this is a replica in a Redis Cluster; name its primary";

/// The chosen databases with their new numbers. Without a choice, all keep their numbers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DatabaseMap {
    chosen: BTreeMap<u32, u8>,
    /// Whose databases the new numbers name. A checkpoint does not store it, so it is not compared.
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
    /// Returns the map for an address that ends with a database: that one becomes database 0.
    pub(crate) fn only(source: u32) -> Self {
        Self { chosen: [(source, 0)].into(), scope: Scope::PLAIN }
    }

    /// Returns the map that leads into the databases of `scope`, or names a chosen one that it lacks.
    pub(crate) fn within(self, scope: &Scope) -> Result<Self, String> {
        match self.chosen.values().max().filter(|target| **target >= scope.database_count()) {
            Some(target) => Err(scope.lack_of((*target).into())),
            None => Ok(Self { scope: scope.clone(), ..self }),
        }
    }

    /// Returns whether the user has chosen databases, and so wants no others.
    pub(crate) fn is_chosen(&self) -> bool {
        !self.chosen.is_empty()
    }

    /// Returns each database's number in the Redis and in Ringcask.
    pub fn pairs(&self) -> Vec<(u32, u8)> {
        if self.is_chosen() {
            self.chosen.clone().into_iter().collect()
        } else {
            (0..self.scope.database_count()).map(|number| (number.into(), number)).collect()
        }
    }

    /// Returns the databases of the Redis whose changes matter. Without a choice they include those
    /// that an application lacks, so that a write there stops the move and is not lost.
    pub(crate) fn watched(&self) -> Vec<u32> {
        if self.is_chosen() {
            self.chosen.keys().copied().collect()
        } else {
            (0..DATABASE_COUNT.into()).collect()
        }
    }

    /// Returns the numbers in Ringcask.
    pub(crate) fn targets(&self) -> Vec<u8> {
        self.pairs().into_iter().map(|(_, target)| target).collect()
    }

    /// Returns the source's number for one of the [`targets`](Self::targets).
    pub(crate) fn source_of(&self, target: u8) -> u32 {
        let chosen = self.chosen.iter().find(|(_, number)| **number == target);
        chosen.map_or(target.into(), |(source, _)| *source)
    }

    /// Returns whether this database of Ringcask gets keys.
    pub(crate) fn has_target(&self, target: u8) -> bool {
        !self.is_chosen() || self.chosen.values().any(|number| *number == target)
    }

    /// Returns the option that makes this choice, after a space, or nothing.
    pub(crate) fn option(&self) -> String {
        let pairs: Vec<_> = self.chosen.iter().map(|(from, to)| format!("{from}:{to}")).collect();
        if self.is_chosen() { format!(" --map-db {}", pairs.join(",")) } else { String::new() }
    }

    /// Names those of a source's databases, with their numbers of keys, that are not wanted.
    pub(crate) fn unchosen(&self, key_counts: impl Iterator<Item = (u32, u64)>) -> Vec<String> {
        let others = key_counts.filter(|(number, _)| self.target_of(*number) == Ok(None));
        others.map(|(number, count)| keys_in(number, count)).collect()
    }

    /// Returns a database's new number, or `None` if it is not wanted. It is an error if it is
    /// wanted and has none.
    pub(crate) fn target_of(&self, source: u32) -> Result<Option<u8>, String> {
        if self.is_chosen() {
            return Ok(self.chosen.get(&source).copied());
        }
        match u8::try_from(source) {
            Ok(number) if number < self.scope.database_count() => Ok(Some(number)),
            _ => Err(self.scope.lack_of(source)),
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

/// What a Redis has in the databases of a map, and besides them.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The keys in each database that is wanted and can be selected.
    pub(crate) key_counts: BTreeMap<u32, u64>,
    /// The databases up to 15 that have keys, and that the application lacks.
    pub(crate) lacking: BTreeSet<u32>,
    /// What is wanted and cannot be read, one line each.
    pub(crate) left_out: Vec<String>,
    /// The keys in databases that are not wanted, and the applications of a Ringcask, one line each.
    pub(crate) unchosen: Vec<String>,
    /// The sources of its libraries of functions, or why they cannot be read.
    pub(crate) libraries: Vec<Vec<u8>>,
    pub(crate) unread_libraries: Option<String>,
    pub(crate) indexes: SourceIndexes,
    /// Whether the Redis is a primary of a Redis Cluster.
    pub(crate) is_cluster_node: bool,
    pub(crate) notes: Vec<String>,
    /// Why some of the wanted databases may have keys that nobody has counted.
    pub(crate) doubt: Option<String>,
}

impl Survey {
    pub(crate) fn of(connection: &mut RedisConnection, map: &DatabaseMap) -> io::Result<Self> {
        let mut survey = Self::default();
        if !map.is_chosen() {
            for (number, key_count) in connection.key_counts()? {
                if map.target_of(number).is_ok() {
                    survey.key_counts.insert(number, key_count);
                } else if key_count > 0 {
                    survey.lacking.insert(number);
                    survey.note_unreadable(number, key_count, map);
                }
            }
        }
        for &number in map.chosen.keys() {
            connection.select(number)?;
            survey.key_counts.insert(number, connection.key_count()?);
        }
        let info = match connection.info() {
            Ok(info) => info,
            Err(error) if map.is_chosen() => {
                survey.notes.push(format!(
                    "the Redis does not tell whether it has other databases or functions, or is a replica: {error}"
                ));
                return Ok(survey);
            }
            Err(error) => {
                let count = show::count(survey.key_counts.len(), "database");
                survey.doubt = Some(format!(
                    "of the Redis {count} could be read, and it does not tell whether it has others; --map-db names those to read: {error}"
                ));
                return Ok(survey);
            }
        };
        survey.unchosen = map.unchosen(info.key_counts());
        for (number, key_count) in info.key_counts() {
            if !survey.key_counts.contains_key(&number) && !survey.lacking.contains(&number) {
                survey.note_unreadable(number, key_count, map);
            }
        }
        if info.is_ringcask() && !connection.has_application_password {
            survey.unchosen.extend(other_applications(connection)?);
        }
        survey.is_cluster_node = info.is_redis_cluster();
        if survey.is_cluster_node && info.is_replica() {
            return Err(io::Error::other(CLUSTER_REPLICA));
        }
        if let Some(missed) = info.missed_writes() {
            survey.left_out.push(missed.to_owned());
        } else if info.is_replica() {
            survey.notes.push("this Redis is a replica, which may lag behind its primary".into());
        }
        // A Ringcask server counts only the libraries that it has needed.
        if info.is_ringcask() || info.number("number_of_libraries").is_some_and(|count| count > 0) {
            match connection.libraries() {
                Ok(libraries) => survey.libraries = libraries,
                Err(error) => {
                    survey.unread_libraries = Some(format!("libraries of functions: {error}"))
                }
            }
        }
        if info.has_search() && info.is_ringcask() {
            match survey.indexes.read_definitions(connection, map) {
                Ok(left_out) => survey.left_out.extend(left_out),
                Err(error) => survey.left_out.push(format!("indexes, if there are any: {error}")),
            }
        } else if info.has_search() {
            survey.indexes.read_names(connection, survey.key_counts.keys().copied(), map)?;
        }
        Ok(survey)
    }

    fn note_unreadable(&mut self, number: u32, key_count: u64, map: &DatabaseMap) {
        let keys = keys_in(number, key_count);
        match map.target_of(number) {
            Ok(None) => {}
            Ok(Some(_)) => self.left_out.push(format!("{keys}, which this user cannot select")),
            Err(why) if map.scope.name().is_some() => self.left_out.push(format!("{keys}: {why}")),
            Err(_) => self.left_out.push(format!(
                "{keys}, and Ringcask has databases 0 to 15; --map-db {number}:1 reads that one into database 1"
            )),
        }
    }
}

/// Names the applications of a Ringcask that have databases of their own, if the login may list
/// them. That is a plain one, so it reads none of their keys.
fn other_applications(connection: &mut RedisConnection) -> io::Result<Vec<String>> {
    let mut all = unless_refused(scope::applications(connection))?.unwrap_or_default();
    all.retain(|it| it.adopted().len() < it.databases.len());
    Ok(all
        .iter()
        .map(|it| format!("the application {}, which has an address of its own", it.name))
        .collect())
}

fn keys_in(database: u32, key_count: u64) -> String {
    format!("{} in database {database}", show::count(key_count, "key"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_joins_no_databases_and_stays_within_those_of_ringcask() {
        assert_eq!("20:15,0:1".parse::<DatabaseMap>().unwrap().pairs(), [(0, 1), (20, 15)]);
        for text in ["", "1", "1:16", "1:2,1:3", "1:2,3:2", "-1:0"] {
            assert!(text.parse::<DatabaseMap>().is_err(), "{text}");
        }
        assert_eq!(DatabaseMap::default().target_of(15), Ok(Some(15)));
        assert!(DatabaseMap::default().target_of(16).is_err());
        assert_eq!(DatabaseMap::only(3).target_of(16), Ok(None));
    }
}
