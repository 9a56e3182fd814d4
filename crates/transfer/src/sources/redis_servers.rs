//! Reads everything that an inventory lists: the keys of each server in turn, and then the
//! libraries and indexes.

use std::io;

use redis::indexes::SavedIndex;

use super::redis_keys::RedisKeys;
use super::source::Source;
use crate::connections::clock::Clock;
use crate::inventory::Inventory;
use crate::keys::entry::{Found, Place};

/// The keys of a server, or of all primaries of a Redis Cluster.
#[derive(Debug)]
pub(super) struct RedisServers {
    inventory: Inventory,
    value_len_max: usize,
    target_clock: Clock,
    /// The readers of the servers started so far. The last one is active.
    readers: Vec<RedisKeys>,
}

impl RedisServers {
    /// Returns a source whose expiry times are converted to `target_clock`.
    pub(super) fn open(
        inventory: &Inventory,
        value_len_max: usize,
        target_clock: Clock,
    ) -> io::Result<Self> {
        let inventory = inventory.clone();
        let mut servers = Self { inventory, value_len_max, target_clock, readers: Vec::new() };
        servers.connect_to_next()?;
        Ok(servers)
    }

    /// Connects to the next server, or returns `false` if there is none. Each server is connected
    /// only when its turn comes, because it may close an idle connection.
    fn connect_to_next(&mut self) -> io::Result<bool> {
        let Some(server) = self.inventory.servers.get(self.readers.len()) else { return Ok(false) };
        self.readers.push(RedisKeys::open(server, self.value_len_max, self.target_clock)?);
        Ok(true)
    }
}

impl Source for RedisServers {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            let found = self.readers.last_mut().map_or(Ok(Found::End), Source::next)?;
            if !matches!(found, Found::End) || !self.connect_to_next()? {
                return Ok(found);
            }
        }
    }

    fn place(&self) -> Place {
        self.readers.last().map_or(Place::Key(0, Vec::new()), Source::place)
    }

    fn position(&self) -> u64 {
        self.readers.iter().map(Source::position).sum()
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        let indexes = self.inventory.indexes().into_values().flatten().map(SavedIndex::to_source);
        self.inventory.libraries().into_iter().map(<[u8]>::to_vec).chain(indexes).collect()
    }

    fn left_out(&self) -> Vec<String> {
        let missed = self.inventory.infos().filter_map(|(_, info)| info.missed_writes());
        self.readers.iter().flat_map(Source::left_out).chain(missed.map(str::to_owned)).collect()
    }
}
