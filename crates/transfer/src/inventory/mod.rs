//! What a source has, and which of that would not arrive at the target (R113).
//!
//! ```text
//!   each primary ──▶ server ──▶ Inventory ──┬──▶ rule ──▶ gaps ──▶ a refusal, unless --without
//!   the target ─────▶ present ──────────────┘
//! ```
//!
//! `import`, `--follow`, `--finish` and `compare` all begin here, and read only the servers and
//! databases that the inventory lists. `events` has the one setting that programs depend on.
//! `dump` finds the gaps of a Redis dump, and `own` those of an export.
//!
//! **Owns** the lists of both sides. Only `events` changes anything, at the target.
//!
//! **May call** `connections/`, and `moves/` to find the unfinished ones.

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

/// What a source has, at all its primaries.
#[derive(Clone, Debug)]
pub struct Inventory {
    /// The source as the user has named it.
    pub redis: Redis,
    /// What the user does not want. The lists of the servers lack that.
    pub(crate) without: Without,
    /// One server, or the primaries of a Redis Cluster.
    pub(crate) servers: Vec<ServerInventory>,
}

impl Inventory {
    /// Asks the source that `redis` is, or is a node of.
    pub fn take(redis: &Redis, without: &Without) -> io::Result<Self> {
        let mut servers = Vec::new();
        for shard in shards_of(redis)? {
            let mut connection = shard.primary.connect()?;
            servers.push(ServerInventory::take(shard, &mut connection, without)?);
        }
        Ok(Self { redis: redis.clone(), without: without.clone(), servers })
    }

    /// Returns the address of each server, with the `INFO` that it gave. A refused one is empty.
    pub fn infos(&self) -> impl Iterator<Item = (&Redis, &Info)> {
        self.servers.iter().map(|server| (&server.redis, &server.info))
    }

    /// Returns how many keys the wanted databases have.
    pub(crate) fn key_count(&self) -> u64 {
        self.servers.iter().flat_map(|server| server.key_counts.values()).sum()
    }

    /// Returns the source code of the libraries of functions.
    pub(crate) fn libraries(&self) -> BTreeSet<&[u8]> {
        self.servers.iter().flat_map(|server| &server.libraries).map(Vec::as_slice).collect()
    }

    /// Prints what the user should know of the source. `verb` is what the command does with keys,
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
