//! Takes the inventory of one server: a Redis, a primary of a Redis Cluster, Kvrocks or Ringcask.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use applications::Stage;
use terminal::show;

use super::events;
use super::gaps::{Gap, Kind, Without};
use super::indexes::SourceIndexes;
use crate::connections::readable::may_read;
use crate::connections::redis_address::Redis;
use crate::connections::redis_cluster::{CLUSTER_REPLICA, Shard};
use crate::connections::redis_connection::{
    DENIED_DATABASE, RedisConnection, is_transient, is_unknown_command, unless_refused,
};
use crate::connections::redis_databases::keys_in;
use crate::connections::redis_info::Info;
use crate::connections::scope;
use crate::migrations::unfinished::Unfinished;

/// The contents of one server.
#[derive(Clone, Debug)]
pub(crate) struct ServerInventory {
    pub(crate) redis: Redis,
    pub(crate) hash_slots: Vec<RangeInclusive<u16>>,
    /// Empty if the server refuses `INFO`.
    pub(crate) info: Info,
    /// The number of keys in each database that is wanted and can be selected.
    pub(crate) key_counts: BTreeMap<u32, u64>,
    /// The source code of the server's function libraries.
    pub(crate) libraries: Vec<Vec<u8>>,
    pub(crate) indexes: SourceIndexes,
    /// The server's `notify-keyspace-events`. Empty if the server sends no events or hides the
    /// setting.
    pub(super) event_letters: String,
    /// The *gaps* that exist whatever the target holds: things that cannot be read, or that
    /// Ringcask cannot store.
    pub(crate) gaps: Vec<Gap>,
    /// One line for each database that is not wanted, with its number of keys.
    pub(crate) unchosen: Vec<String>,
    pub(super) notes: Vec<String>,
    /// Whether the user accepts that the server may hide keys (`--without hidden`).
    pub(crate) may_hide_keys: bool,
}

impl ServerInventory {
    /// Takes the inventory of a shard's primary over `connection`.
    pub(crate) fn take(
        shard: Shard,
        connection: &mut RedisConnection,
        without: &Without,
    ) -> io::Result<Self> {
        let mut server = Self {
            redis: shard.primary,
            hash_slots: shard.hash_slots,
            info: Info(String::new()),
            key_counts: BTreeMap::new(),
            libraries: Vec::new(),
            indexes: SourceIndexes::default(),
            event_letters: String::new(),
            gaps: Vec::new(),
            unchosen: Vec::new(),
            notes: Vec::new(),
            may_hide_keys: !without.wants(Kind::Hidden),
        };
        server.read_info(connection)?;
        server.list_databases(connection)?;
        if server.info.is_ringcask() {
            server.list_moves()?;
        }
        // A user who has chosen specific databases does not want the applications.
        let is_ringcask_without_application =
            server.info.is_ringcask() && !connection.has_application_password;
        if is_ringcask_without_application && !server.redis.databases.is_chosen() {
            server.list_applications(connection)?;
        }
        if without.wants(Kind::Functions) {
            server.list_libraries(connection)?;
        }
        if without.wants(Kind::Indexes) {
            server.indexes = SourceIndexes::list(connection, &server)?;
            server.gaps.extend(server.indexes.gaps.clone());
        }
        if without.wants(Kind::Events) {
            match connection.setting(events::SETTING)? {
                Some(letters) => server.event_letters = events::effective(letters),
                None if server.info.is_kvrocks() => {}
                None => server.notes.push(events::UNREAD.to_owned()),
            }
        }
        server.gaps.retain(|gap| without.wants(gap.kind));
        Ok(server)
    }

    fn add_gap(&mut self, kind: Kind, what: String) {
        self.gaps.push(Gap { kind, what });
    }

    fn read_info(&mut self, connection: &mut RedisConnection) -> io::Result<()> {
        match connection.info() {
            Ok(info) => self.info = info,
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => self.add_gap(
                Kind::Hidden,
                format!("the keys of other databases or nodes, if the source has any; it refuses INFO: {error}"),
            ),
        }
        if self.info.is_redis_cluster() && self.info.is_replica() {
            return Err(io::Error::other(CLUSTER_REPLICA));
        }
        if self.info.is_replica() && self.info.missed_writes().is_none() {
            self.notes.push("this Redis is a replica, which may lag behind its primary".into());
        }
        Ok(())
    }

    fn list_databases(&mut self, connection: &mut RedisConnection) -> io::Result<()> {
        let map = self.redis.databases.clone();
        let mut counts = self.count_keys(connection)?;
        let selectable = counts.keys().next().copied().unwrap_or(0);
        if self.info.is_ringcask() && !may_read(connection, selectable, b"")? {
            let what =
                "the keys that the source's user may not read; it needs `read` without a prefix";
            self.add_gap(Kind::Hidden, what.to_owned());
        }
        self.unchosen = map.unchosen(self.info.key_counts());

        // `INFO` also lists the databases above 15, and those that the user cannot select.
        let mut all: BTreeMap<u32, u64> = self.info.key_counts().collect();
        all.extend(&counts);
        counts.retain(|number, _| map.target_of(*number).is_ok());
        all.retain(|number, count| *count > 0 && !counts.contains_key(number));
        self.key_counts = counts;
        for (number, count) in all {
            let keys = keys_in(number, count);
            let what = match map.target_of(number) {
                Ok(None) => continue,
                Ok(Some(_)) => format!("{keys}, which the source's user cannot select"),
                Err(why) if map.scope.name().is_some() => format!("{keys}: {why}"),
                Err(_) => format!(
                    "{keys}, and Ringcask has databases 0 to 15; --map-db {number}:1 reads that one into database 1"
                ),
            };
            self.add_gap(Kind::Databases, what);
        }
        Ok(())
    }

    /// Returns the key count of each chosen database. If none are chosen, counts those of 0 to 15
    /// that can be selected.
    fn count_keys(&mut self, connection: &mut RedisConnection) -> io::Result<BTreeMap<u32, u64>> {
        let is_chosen = self.redis.databases.is_chosen();
        // Kvrocks accepts every `SELECT`, but stays in its only database unless it is configured
        // for more.
        let has_one_database = self.info.is_kvrocks()
            && connection.setting("redis-databases")?.is_none_or(|count| count == "0");
        let numbers = match (is_chosen, has_one_database) {
            (true, _) => self.redis.databases.watched(),
            (false, true) => vec![0],
            (false, false) => (0..connection.database_count()?.into()).collect(),
        };
        let mut counts = BTreeMap::new();
        let mut denied = Vec::new();
        for number in numbers {
            if has_one_database && number > 0 {
                return Err(io::Error::other(format!("this Kvrocks has no database {number}")));
            }
            match connection.select(number).and_then(|()| connection.key_count()) {
                Ok(count) => drop(counts.insert(number, count)),
                Err(error) if is_chosen || is_transient(&error) => return Err(error),
                Err(error) if error.to_string().contains(DENIED_DATABASE) => {
                    denied.push(number.to_string());
                }
                Err(error) if error.kind() == io::ErrorKind::Other => break,
                Err(error) => return Err(error),
            }
        }
        if !denied.is_empty() {
            let what = format!(
                "the keys and indexes that the source's user may not see, in the databases {}; --map-db names those to read",
                denied.join(", ")
            );
            self.add_gap(Kind::Hidden, what);
        }
        Ok(counts)
    }

    /// Adds a gap if an unfinished migration is still filling a database of the source. Such a
    /// database has shifted expiry times, and may lack keys.
    fn list_moves(&mut self) -> io::Result<()> {
        let moves = Unfinished::at_source(self.redis.connect()?)?;
        let is_filled = |number: &u32| u8::try_from(*number).is_ok_and(|it| moves.fills(it));
        let mut filled = self.key_counts.iter().filter(|(it, count)| **count > 0 && is_filled(it));
        if let Some((number, _)) = filled.next() {
            let what = format!(
                "the keys and expiry times of database {number}, which belongs to a migration from a Redis into the source; --finish it first"
            );
            self.add_gap(Kind::Databases, what);
        }
        Ok(())
    }

    fn list_applications(&mut self, connection: &mut RedisConnection) -> io::Result<()> {
        let Some(applications) = unless_refused(scope::applications(connection))? else {
            let what =
                "applications, if the source has any; only an `admin` without `db=` may list them";
            self.add_gap(Kind::Applications, what.to_owned());
            return Ok(());
        };
        for application in applications.iter().filter(|it| it.stage == Stage::Ready) {
            let name = &application.name;
            let what = format!("the application {name}, which has an address of its own");
            self.add_gap(Kind::Applications, what);
        }
        Ok(())
    }

    fn list_libraries(&mut self, connection: &mut RedisConnection) -> io::Result<()> {
        // Skip the request if the server counts no libraries. That shortcut is wrong for Ringcask,
        // which counts only the libraries that it has needed so far.
        let count = self.info.number("number_of_libraries");
        if count == Some(0) && !self.info.is_ringcask() {
            return Ok(());
        }
        match connection.libraries() {
            Ok(libraries) => self.libraries = libraries,
            Err(error) if is_transient(&error) => return Err(error),
            // Redis 6 has no functions. Kvrocks has some, but cannot dump them.
            Err(_) if count.is_none() && lists_no_library(connection)? => {}
            Err(error) => self.add_gap(
                Kind::Functions,
                format!("libraries of functions, because FUNCTION DUMP fails: {error}"),
            ),
        }
        Ok(())
    }

    /// Returns whether the key `name` is in one of this server's hash slots.
    pub(crate) fn has_slot_of(&self, name: &[u8]) -> bool {
        let hash_slot = redis::hash_slot(name);
        self.hash_slots.iter().any(|range| range.contains(&hash_slot))
    }

    /// Returns whether a database is worth scanning. Kvrocks updates its key count only on request,
    /// so its count proves nothing.
    pub(crate) fn may_have_keys(&self, database: u32) -> bool {
        let count = self.key_counts.get(&database);
        count.is_some_and(|count| *count > 0 || database == 0 || self.info.is_kvrocks())
    }

    /// Checks a complete scan of the selected `database` against the server's key count. Returns a
    /// message if the scan found fewer keys than the server counted both before and after the scan.
    /// Keys with an expiry time are left out of the first count, because the server may count them
    /// for too long.
    pub(crate) fn check_scan(
        &self,
        connection: &mut RedisConnection,
        database: u32,
        scanned_count: u64,
    ) -> io::Result<Option<String>> {
        let count_before = self.key_counts.get(&database).copied().unwrap_or(0);
        let count_before = count_before.min(self.info.persistent_key_count(database));
        if scanned_count >= count_before || self.may_hide_keys || self.info.is_kvrocks() {
            return Ok(None);
        }
        let count = count_before.min(connection.key_count()?);
        Ok((scanned_count < count).then(|| {
            format!(
                "some of at least {}, because SCAN has found only {}. The source has changed meanwhile, or hides keys from its user, which --without hidden accepts",
                keys_in(database, count),
                show::number(scanned_count)
            )
        }))
    }
}

fn lists_no_library(connection: &mut RedisConnection) -> io::Result<bool> {
    let is_empty =
        |reply: &resp::Reply<'_>| Some(matches!(reply, resp::Reply::Array(all) if all.is_empty()));
    match connection.call(&[b"FUNCTION", b"LIST"], is_empty) {
        Err(error) if is_unknown_command(&error) => Ok(true),
        listed => Ok(unless_refused(listed)? == Some(true)),
    }
}
