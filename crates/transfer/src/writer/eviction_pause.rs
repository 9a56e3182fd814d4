//! Keeps a cluster from evicting keys in the databases that a command is writing to (R93).
//!
//! A pause expires by itself, and a thread keeps renewing it. So a killed command leaves no pause
//! behind.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use client::Config;
use record_names::DATABASE_COUNT;

use super::link::Link;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::routes::Routes;
use terminal::exit_status::complain;

/// How long a pause lasts. It must outlast a failover, during which it cannot be renewed.
const PAUSE_MS: &[u8] = b"20000";

/// The length of the pause before a migration. It is as long as two leases, and a round of eviction
/// may act for one lease.
const CHECKPOINT_PAUSE_MS: &[u8] = b"2000";

const PROLONG_EVERY: Duration = Duration::from_secs(3);

/// A pause that is renewed until this value is dropped.
#[derive(Debug)]
pub(crate) struct EvictionPause {
    _stop: Sender<()>,
}

/// The databases in which eviction is paused.
#[derive(Clone, Debug)]
struct PausedDatabases {
    /// The databases' stored numbers, as command arguments. An empty list means all shared
    /// databases.
    words: Vec<String>,
    /// Whether all of the databases are shared ones.
    are_plain: bool,
}

impl PausedDatabases {
    fn of(routes: &Routes) -> Self {
        let listed = if routes.cover_exactly_the_shared_databases() {
            Vec::new()
        } else {
            routes.stored_databases()
        };
        Self {
            are_plain: listed.iter().all(|database| *database < DATABASE_COUNT),
            words: listed.iter().map(u8::to_string).collect(),
        }
    }

    fn pause(&self, server: &str, config: &Config, time_ms: &[u8]) -> io::Result<()> {
        let mut connection = RedisConnection::to(server, config)?;
        let command: [&[u8]; 3] = [b"CACHE", b"PAUSE", time_ms];
        let words: Vec<&[u8]> =
            command.into_iter().chain(self.words.iter().map(String::as_bytes)).collect();
        connection.call(&words, |_| Some(()))
    }

    /// Begins a pause, and returns whether the cluster has accepted it.
    fn pause_or_warn(&self, link: &Link, time_ms: &[u8]) -> bool {
        let Err(error) = self.pause(link.server(), &link.config, time_ms) else { return true };
        if !self.are_plain || may_evict(link) {
            complain(&format!("warning: the cluster may evict keys meanwhile: {error}"));
        }
        false
    }
}

/// Pauses eviction briefly in the link's scope. By the end of the pause, the servers have seen the
/// migration's checkpoint, and spare only the migration's databases.
pub(crate) fn pause_until_checkpoint_is_seen(link: &Link) {
    PausedDatabases::of(&Routes::within(link.scope())).pause_or_warn(link, CHECKPOINT_PAUSE_MS);
}

/// Returns whether the server reports an evicting policy for the link's scope.
fn may_evict(link: &Link) -> bool {
    let info = link.connect().and_then(|mut connection| connection.info());
    info.is_ok_and(|info| info.field("maxmemory_policy").is_some_and(|it| it != "noeviction"))
}

impl EvictionPause {
    /// Pauses eviction in the databases that `routes` lead to. If the cluster refuses, this only
    /// warns.
    pub(crate) fn begin(link: &Link, routes: &Routes) -> Self {
        let (stop, stopped) = channel();
        let spared = PausedDatabases::of(routes);
        if routes.scopes().is_empty() || !spared.pause_or_warn(link, PAUSE_MS) {
            return Self { _stop: stop };
        }
        let config = link.config.clone();
        let mut servers: Vec<_> = link.servers().map(str::to_owned).collect();
        thread::spawn(move || {
            while stopped.recv_timeout(PROLONG_EVERY) == Err(RecvTimeoutError::Timeout) {
                let is_taken = |server: &String| spared.pause(server, &config, PAUSE_MS).is_ok();
                let first_good = servers.iter().position(is_taken);
                servers.rotate_left(first_good.unwrap_or(0));
            }
        });
        Self { _stop: stop }
    }
}
