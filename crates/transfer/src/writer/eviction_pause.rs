//! Keeps a cluster from evicting keys while data is stored in it (R93).
//!
//! A pause ends by itself, and a thread prolongs it. So a killed command leaves none behind.

use std::io;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use client::Config;

use super::link::Link;
use crate::connections::redis_connection::RedisConnection;
use terminal::exit_status::complain;

/// How long a pause lasts. It must outlast a failover, in which it cannot be prolonged.
const PAUSE_MS: &[u8] = b"20000";

/// The pause before a move: two of the leases for which a round of eviction may act.
const CHECKPOINT_PAUSE_MS: &[u8] = b"2000";

const PROLONG_EVERY: Duration = Duration::from_secs(3);

/// A pause that is prolonged until this value is dropped.
#[derive(Debug)]
pub(crate) struct EvictionPause {
    _stop: Sender<()>,
}

fn pause(server: &str, config: &Config, time_ms: &[u8]) -> io::Result<()> {
    RedisConnection::to(server, config)?.call(&[b"CACHE", b"PAUSE", time_ms], |_| Some(()))
}

/// Begins a pause, and returns whether the cluster has taken it. An older one refuses.
fn pause_or_warn(server: &str, config: &Config, time_ms: &[u8]) -> bool {
    let Err(error) = pause(server, config, time_ms) else { return true };
    if may_evict(server, config) {
        complain(&format!("warning: the cluster may evict keys meanwhile: {error}"));
    }
    false
}

/// Pauses all eviction for a moment. Then the servers see a move's checkpoint, and spare only its
/// databases.
pub(crate) fn pause_until_checkpoint_is_seen(link: &Link) {
    pause_or_warn(link.server(), &link.config, CHECKPOINT_PAUSE_MS);
}

/// Returns whether a server says that its cluster's policy evicts.
fn may_evict(server: &str, config: &Config) -> bool {
    let info = RedisConnection::to(server, config).and_then(|mut connection| connection.info());
    info.is_ok_and(|info| info.field("maxmemory_policy").is_some_and(|it| it != "noeviction"))
}

impl EvictionPause {
    /// Returns once nothing is evicted. It only warns if the cluster refuses, as an older one does.
    pub(crate) fn begin(link: &Link) -> Self {
        let (stop, stopped) = channel();
        if !pause_or_warn(link.server(), &link.config, PAUSE_MS) {
            return Self { _stop: stop };
        }
        let config = link.config.clone();
        let mut servers: Vec<_> = link.servers().map(str::to_owned).collect();
        thread::spawn(move || {
            while stopped.recv_timeout(PROLONG_EVERY) == Err(RecvTimeoutError::Timeout) {
                let first_good =
                    servers.iter().position(|server| pause(server, &config, PAUSE_MS).is_ok());
                servers.rotate_left(first_good.unwrap_or(0));
            }
        });
        Self { _stop: stop }
    }
}
