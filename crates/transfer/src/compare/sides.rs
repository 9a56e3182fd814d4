//! Reads the same keys from a Redis and from Ringcask.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use client::Client;

use crate::connections::clock::Clock;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::{Scanned, integer, is_moved, unless_refused};
use crate::connections::redis_databases::Survey;
use crate::connections::redis_indexes::IndexName;
use crate::moves::checkpoint;
use crate::sources::redis_keys::RedisKeys;
use crate::sources::source::Source as _;

use super::summary::{difference, summarize};

/// The two stores, with a database of each.
pub struct Sides {
    source: RedisKeys,
    target: RedisKeys,
    survey: Survey,
    source_database: u32,
    target_database: u32,
    /// Whether Ringcask has a checkpoint.
    is_followed: bool,
    /// Whether its move has shifted the deadlines.
    pub has_shifted_deadlines: bool,
}

impl Sides {
    /// Connects to the Redis and to Ringcask, and reads the checkpoint of a move, if there is one.
    pub fn open(client: &mut Client, redis: &Redis) -> io::Result<Self> {
        let mut source = redis.connect()?;
        let mut target = redis.scope().beside(client)?;
        let clock = Clock::of(&mut target)?.unwrap_or(Clock::LOCAL);
        let stored =
            checkpoint::read(&mut target, checkpoint::home(&redis.databases)).ok().flatten();
        Ok(Self {
            survey: Survey::of(&mut source, &redis.databases)?,
            is_followed: stored.is_some(),
            has_shifted_deadlines: stored.is_some_and(|stored| stored.has_shifted_deadlines()),
            source: RedisKeys::of_source(source, clock)?,
            target: RedisKeys::of_target(target),
            source_database: 0,
            target_database: 0,
        })
    }

    /// Chooses the databases for the calls that follow.
    pub fn choose(&mut self, source: u32, target: u8) {
        self.source_database = source;
        self.target_database = target.into();
    }

    /// Returns whether the Redis's database can be selected.
    pub fn has_source_database(&self) -> bool {
        self.survey.key_counts.contains_key(&self.source_database)
    }

    /// Returns the page of the Redis's keys at `cursor`, in the selected database.
    pub fn scan_source(&mut self, cursor: &[u8]) -> io::Result<Scanned> {
        self.source.connection().select(self.source_database)?;
        self.source.connection().scan(cursor, b"*")
    }

    /// Returns those of the Redis's keys that differ, and how.
    pub fn differences(
        &mut self,
        keys: Vec<Vec<u8>>,
        tolerance: Duration,
    ) -> io::Result<BTreeMap<Vec<u8>, String>> {
        self.source.demand(self.source_database, keys.iter().cloned())?;
        let sources = summarize(&mut self.source)?;
        // Ringcask refuses to read a key that it cannot have.
        let are_there =
            self.target.connection().ask_each(self.target_database, b"EXISTS", &keys, |reply| {
                integer(reply).or_else(|| is_invalid_key(reply).then_some(0))
            })?;
        let there = keys.into_iter().zip(are_there).filter(|(_, count)| *count > 0);
        self.target.demand(self.target_database, there.map(|(key, _)| key))?;
        let mut targets = summarize(&mut self.target)?;
        if self.has_shifted_deadlines {
            let skew = self.source.times().server_skew;
            targets.values_mut().for_each(|summary| summary.shift_back(skew));
        }
        let differences = sources.into_iter().filter_map(|(key, source)| {
            difference(&source, targets.get(&key), tolerance).map(|how| (key, how))
        });
        Ok(differences.collect())
    }

    /// Visits the keys that only Ringcask has.
    pub fn visit_extra_keys(
        &mut self,
        mut visit: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let has_source = self.has_source_database();
        let target = self.target.connection();
        target.select(self.target_database)?;
        let mut next = (target.key_count()? > 0).then(|| b"0".to_vec());
        while let Some(cursor) = next {
            let mut keys;
            (next, keys) = target.scan(&cursor, b"*")?;
            if self.is_followed {
                keys.retain(|key| key != checkpoint::KEY);
            }
            if has_source {
                let source = self.source.connection();
                // A key of another node is that node's to have or to lack.
                let is_missing = |reply: &resp::Reply<'_>| {
                    if is_moved(reply) { Some(false) } else { integer(reply).map(|it| it == 0) }
                };
                let mut are_missing = source
                    .ask_each(self.source_database, b"EXISTS", &keys, is_missing)?
                    .into_iter();
                keys.retain(|_| are_missing.next() == Some(true));
            }
            // It may have expired on both sides since the scan.
            let counts = target.ask_each(self.target_database, b"EXISTS", &keys, integer)?;
            keys.iter()
                .zip(counts)
                .filter(|(_, count)| *count > 0)
                .try_for_each(|(key, _)| visit(key))?;
        }
        Ok(())
    }

    /// Returns the Redis's indexes that Ringcask lacks or defines otherwise, one line each.
    pub fn different_indexes(&mut self) -> io::Result<Vec<String>> {
        let mut lines = Vec::new();
        let indexes = &self.survey.indexes;
        let defined = indexes.defined.iter().map(|it| (IndexName::of(it), Some(it)));
        let named = indexes.named.iter().map(|it| (it.clone(), None));
        for (index, definition) in defined.chain(named) {
            let listed = self.target.connection().indexes_of(index.database);
            let Some(present) = unless_refused(listed)? else {
                lines.push(format!("{index}: Ringcask refuses FT._LIST"));
                continue;
            };
            let how = match present.iter().find(|other| other.name == index.name) {
                None => "missing in Ringcask; FT.CREATE builds it from the keys",
                Some(other) if definition.is_some_and(|it| it != other) => "the definition differs",
                Some(_) => continue,
            };
            lines.push(format!("{index}: {how}"));
        }
        Ok(lines)
    }

    /// Returns what was not meant to be compared, one line each.
    pub fn notes(&self) -> Vec<String> {
        let Survey {
            unchosen, libraries, unread_libraries, indexes, is_cluster_node, notes, ..
        } = &self.survey;
        let mut notes = notes.clone();
        let named =
            libraries.iter().map(|it| format!("the function library {}", rdb::library_name(it)));
        let all = unchosen.iter().cloned().chain(named).chain(unread_libraries.clone());
        let all = all.chain(indexes.named.iter().map(|it| format!("the definition of {it}")));
        notes.extend(all.map(|what| format!("not compared: {what}")));
        if *is_cluster_node {
            notes.push(
                "this is one node of a Redis Cluster, and only its slots were compared; compare each of its primaries".to_owned(),
            );
        }
        notes
    }

    /// Returns what could not be read, one line each.
    pub fn unread(&mut self) -> Vec<String> {
        let mut lines =
            [self.survey.left_out.clone(), self.source.left_out(), self.target.left_out()].concat();
        lines.extend(self.survey.doubt.clone());
        lines.extend(self.survey.indexes.unlisted.clone());
        // A replica may have lost its link meanwhile.
        if let Some(missed) = self.source.connection().info().ok().and_then(|it| it.missed_writes())
            && !lines.iter().any(|line| line == missed)
        {
            lines.push(missed.to_owned());
        }
        lines
    }
}

fn is_invalid_key(reply: &resp::Reply<'_>) -> bool {
    let resp::Reply::Error(text) = reply else { return false };
    text.starts_with(b"ERR a key has at") || text.starts_with(b"ERR this key is reserved")
}
