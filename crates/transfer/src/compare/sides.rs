//! Reads the same keys from a Redis and from Ringcask, and finds those that differ.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use client::Client;
use indicatif::ProgressBar;

use crate::connections::clock::Clock;
use crate::connections::redis_connection::integer;
use crate::inventory::Inventory;
use crate::inventory::server::ServerInventory;
use crate::migrations::checkpoint;
use crate::sources::redis_keys::RedisKeys;
use crate::sources::source::Source as _;

use super::summary::{difference, summarize};

/// A server of the source, with a reader of its keys.
struct Server<'a> {
    inventory: &'a ServerInventory,
    keys: RedisKeys,
}

/// The two stores being compared, each with one database selected.
pub struct Sides<'a> {
    /// One server, or the primaries of a Redis Cluster.
    servers: Vec<Server<'a>>,
    target: Target,
    source_database: u32,
    /// Whether Ringcask holds the checkpoint of a migration.
    is_followed: bool,
    /// Messages about keys that a server counts but that its scan did not find.
    unscanned: Vec<String>,
}

/// Ringcask's side of the comparison.
struct Target {
    keys: RedisKeys,
    database: u32,
    /// Whether an unfinished migration has postponed the keys' expiry times, so that the keys do
    /// not expire in Ringcask yet.
    has_shifted_deadlines: bool,
}

impl<'a> Sides<'a> {
    /// Connects to the Redis and to Ringcask, and reads the checkpoint of a migration, if there is
    /// one.
    pub fn open(client: &mut Client, inventory: &'a Inventory) -> io::Result<Self> {
        let redis = &inventory.redis;
        let mut target = redis.scope().beside(client)?;
        let clock = Clock::of(&mut target)?.unwrap_or(Clock::LOCAL);
        let stored =
            checkpoint::read(&mut target, checkpoint::home(&redis.databases)).ok().flatten();
        let connect = |inventory: &'a ServerInventory| {
            Ok(Server { inventory, keys: RedisKeys::of_source(inventory.redis.connect()?, clock)? })
        };
        Ok(Self {
            servers: inventory.servers.iter().map(connect).collect::<io::Result<_>>()?,
            is_followed: stored.is_some(),
            target: Target {
                keys: RedisKeys::of_target(target),
                database: 0,
                has_shifted_deadlines: stored.is_some_and(|it| it.has_shifted_deadlines()),
            },
            source_database: 0,
            unscanned: Vec::new(),
        })
    }

    /// Returns whether Ringcask's keys belong to an unfinished migration, and therefore do not
    /// expire yet.
    pub fn has_shifted_deadlines(&self) -> bool {
        self.target.has_shifted_deadlines
    }

    /// Chooses the databases for the calls that follow.
    pub fn choose(&mut self, source: u32, target: u8) {
        self.source_database = source;
        self.target.database = target.into();
    }

    /// Returns whether the chosen source database can be selected in the Redis.
    pub fn has_source_database(&self) -> bool {
        self.servers.iter().any(|server| server.has_database(self.source_database))
    }

    /// Scans the Redis, and calls `visit` with each key that differs and a description of the
    /// difference. `bar` counts all keys.
    pub fn visit_different_keys(
        &mut self,
        tolerance: Duration,
        bar: &ProgressBar,
        mut visit: impl FnMut(&[u8], &str) -> io::Result<()>,
    ) -> io::Result<()> {
        let database = self.source_database;
        for server in self.servers.iter_mut().filter(|server| server.has_database(database)) {
            let count_before = bar.position();
            let mut next = Some(b"0".to_vec());
            while let Some(cursor) = next {
                let keys;
                server.keys.connection().select(database)?;
                (next, keys) = server.keys.connection().scan(&cursor, b"*")?;
                bar.inc(keys.len() as u64);
                // A key may have changed or expired between the reads of the two sides, so each key
                // that differs is compared a second time.
                let target = &mut self.target;
                let suspects = server.differences(database, target, keys, tolerance)?.into_keys();
                for (key, how) in
                    server.differences(database, target, suspects.collect(), tolerance)?
                {
                    visit(&key, &how)?;
                }
            }
            let count = bar.position() - count_before;
            let connection = server.keys.connection();
            self.unscanned.extend(server.inventory.check_scan(connection, database, count)?);
        }
        Ok(())
    }

    /// Visits the keys that only Ringcask has.
    pub fn visit_extra_keys(
        &mut self,
        mut visit: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let database = self.source_database;
        let target = self.target.keys.connection();
        target.select(self.target.database)?;
        let mut next = (target.key_count()? > 0).then(|| b"0".to_vec());
        while let Some(cursor) = next {
            let mut keys;
            (next, keys) = target.scan(&cursor, b"*")?;
            if self.is_followed {
                keys.retain(|key| key != checkpoint::KEY);
            }
            for server in self.servers.iter_mut().filter(|server| server.has_database(database)) {
                keys = server.remove_own(database, keys)?;
            }
            // Check again: a key may have expired on both sides since the scan.
            let counts = target.ask_each(self.target.database, b"EXISTS", &keys, integer)?;
            keys.iter()
                .zip(counts)
                .filter(|(_, count)| *count > 0)
                .try_for_each(|(key, _)| visit(key))?;
        }
        Ok(())
    }

    /// Returns the keys that could not be read, one line each.
    pub fn unread(&mut self) -> Vec<String> {
        let mut lines = [self.unscanned.clone(), self.target.keys.left_out()].concat();
        for server in &mut self.servers {
            lines.extend(server.keys.left_out());
            // If the source is a replica, it may have lost the link to its primary during the
            // comparison, so read its `INFO` again.
            let info = server.keys.connection().info().ok();
            let infos = [Some(&server.inventory.info), info.as_ref()];
            let missed = infos.into_iter().flatten().find_map(|info| info.missed_writes());
            lines.extend(missed.map(str::to_owned));
        }
        lines
    }
}

impl Server<'_> {
    fn has_database(&self, database: u32) -> bool {
        self.inventory.key_counts.contains_key(&database)
    }

    /// Returns those of `keys` that differ between this server and `target`, each with a
    /// description of the difference.
    fn differences(
        &mut self,
        database: u32,
        target: &mut Target,
        keys: Vec<Vec<u8>>,
        tolerance: Duration,
    ) -> io::Result<BTreeMap<Vec<u8>, String>> {
        self.keys.demand(database, keys.iter().cloned())?;
        let sources = summarize(&mut self.keys)?;
        // Ringcask refuses to read a key that it cannot store, so filter those out first.
        let are_there =
            target.keys.connection().ask_each(target.database, b"EXISTS", &keys, |reply| {
                integer(reply).or_else(|| is_invalid_key(reply).then_some(0))
            })?;
        let there = keys.into_iter().zip(are_there).filter(|(_, count)| *count > 0);
        target.keys.demand(target.database, there.map(|(key, _)| key))?;
        let mut targets = summarize(&mut target.keys)?;
        if target.has_shifted_deadlines {
            let skew = self.keys.times().server_skew;
            targets.values_mut().for_each(|summary| summary.shift_back(skew));
        }
        let differences = sources.into_iter().filter_map(|(key, source)| {
            difference(&source, targets.get(&key), tolerance).map(|how| (key, how))
        });
        Ok(differences.collect())
    }

    /// Returns `keys` without those that this server holds, or that it hides from the connected
    /// user.
    fn remove_own(&mut self, database: u32, keys: Vec<Vec<u8>>) -> io::Result<Vec<Vec<u8>>> {
        let (own, mut others): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|key| self.inventory.has_slot_of(key));
        let may_have = |reply: &resp::Reply<'_>| match reply {
            resp::Reply::Error(why) if why.starts_with(b"NOPERM") => {
                self.inventory.may_hide_keys.then_some(true)
            }
            _ => integer(reply).map(|count| count > 0),
        };
        let are_there = self.keys.connection().ask_each(database, b"EXISTS", &own, may_have)?;
        let missing = own.into_iter().zip(are_there).filter(|(_, is_there)| !is_there);
        others.extend(missing.map(|(key, _)| key));
        Ok(others)
    }
}

fn is_invalid_key(reply: &resp::Reply<'_>) -> bool {
    let resp::Reply::Error(text) = reply else { return false };
    text.starts_with(b"ERR a key has at") || text.starts_with(b"ERR this key is reserved")
}
