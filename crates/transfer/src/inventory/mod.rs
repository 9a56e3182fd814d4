//! Takes an inventory of a source, and finds the *gaps*: the things that would not arrive at the
//! target (R113).
//!
//! ```text
//!   each primary ──▶ server ──▶ Inventory ──┬──▶ rule ──▶ gaps ──▶ a refusal, unless --without
//!   the target ─────▶ present ──────────────┘
//! ```
//!
//! `import`, `--follow`, `--finish` and `compare` all begin here, and read only the servers and
//! databases that the inventory lists. `events` handles `notify-keyspace-events`, the one setting
//! that programs depend on. `dump` finds the gaps of a Redis dump, and `own` those of an export.
//!
//! **Owns** the inventories of source and target. Only `events` changes anything, and only at the
//! target.
//!
//! **May call** `connections/`, and `migrations/` to find unfinished migrations.

pub mod dump;
pub mod events;
pub mod gaps;
mod indexes;
pub mod own;
pub mod present;
mod rule;
pub(crate) mod server;

use std::collections::BTreeSet;
use std::io;

use terminal::exit_status::complain;

use crate::connections::redis_address::Redis;
use crate::connections::redis_cluster::shards_of;
use crate::connections::redis_info::Info;
use gaps::Without;
use server::ServerInventory;

/// The contents of a source, over all its primaries.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// The source as the user has named it.
    pub redis: Redis,
    /// The kinds of things that the user does not want. The servers' inventories omit them.
    pub(crate) without: Without,
    /// One server, or the primaries of a Redis Cluster.
    pub(crate) servers: Vec<ServerInventory>,
}

impl Inventory {
    /// Takes the inventory of `redis`, or of the whole Redis Cluster if `redis` is one of its
    /// nodes.
    pub fn take(redis: &Redis, without: &Without) -> io::Result<Self> {
        let mut servers = Vec::new();
        for shard in shards_of(redis)? {
            let mut connection = shard.primary.connect()?;
            servers.push(ServerInventory::take(shard, &mut connection, without)?);
        }
        Ok(Self { redis: redis.clone(), without: without.clone(), servers })
    }

    /// Returns each server's address and its reply to `INFO`. The reply is empty if the server
    /// refused `INFO`.
    pub fn infos(&self) -> impl Iterator<Item = (&Redis, &Info)> {
        self.servers.iter().map(|server| (&server.redis, &server.info))
    }

    /// Returns how many keys the wanted databases have.
    pub(crate) fn key_count(&self) -> u64 {
        self.servers.iter().flat_map(|server| server.key_counts.values()).sum()
    }

    /// Returns the source code of the function libraries.
    pub(crate) fn libraries(&self) -> BTreeSet<&[u8]> {
        self.servers.iter().flat_map(|server| &server.libraries).map(Vec::as_slice).collect()
    }

    /// Prints notes about the source for the user. `verb` says what the command does with keys,
    /// such as `imported`.
    pub fn print_notes(&self, verb: &str) {
        let mut notes = BTreeSet::new();
        for server in &self.servers {
            notes.extend(server.unchosen.iter().map(|keys| format!("not {verb}: {keys}")));
            notes.extend(server.notes.iter().cloned());
        }
        notes.iter().for_each(|note| complain(&format!("note: {note}")));
    }
}
