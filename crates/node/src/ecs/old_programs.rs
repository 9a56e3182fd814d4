//! Detects whether older programs run the cluster at a format level that this version cannot serve
//! (R155). A server checks before it opens its store, so the older program can still use the folder
//! unchanged.
//!
//! The check runs once, and never waits for an ECS that is down, because `ecs rebuild` needs
//! running servers. A node that starts later is checked when it connects.
//!
//! An empty server cannot see the format level of a cluster that runs the previous release until it
//! registers. The server stops at that point, and the ECS lists it until `cluster leave`.

use std::path::Path;

use cluster::leader_search::OPENING_MAX;
use cluster::lines::{Announcement, Secret, read_welcome};
use cluster::{Level, Map, ServerId};
use crossbeam_channel::{Sender, bounded};
use net::{Next, Peer, Refusal, Replies};

use crate::ecs::address::EcsAddress;
use crate::ecs::welcome::{dial, is_before_groups, send_opening};
use crate::peer::dialer::refusal_line;
use crate::storage::metadata::{Metadata, MetadataError};

/// Returns the format level that a node must support to lead a server with this map. If the map's
/// level is outdated, the node must be of this version, because only such a node makes the outdated
/// cluster wait.
pub(crate) fn lowest_ecs_level(map: &Map) -> Level {
    if map.is_outdated() { Level::OWN } else { map.level().max(Level::OLDEST) }
}

/// Returns the address of a node that is too old for the server whose folder is `dir`.
///
/// # Errors
/// The folder's map cannot be read.
pub fn find_old_node(
    dir: &Path,
    ecs: &EcsAddress,
    secret: Option<&Secret>,
    tls: Option<&tls::Connector>,
) -> Result<Option<String>, MetadataError> {
    let map = Metadata::read_map(dir)?;
    if map.as_ref().is_some_and(|map| map.level() >= Level::OLDEST) {
        return Ok(None);
    }
    let lowest = map.as_ref().map_or(Level::OLDEST, lowest_ecs_level);
    let (found, old_nodes) = bounded(1);
    for address in ecs.nodes() {
        let question = LevelQuestion {
            address: address.to_owned(),
            secret: secret.cloned(),
            lowest,
            found: found.clone(),
        };
        // Ignore a failure to connect. The server reports unreachable nodes once it has started.
        dial(address, tls.cloned(), question, drop);
    }
    drop(found);
    Ok(old_nodes.recv_timeout(OPENING_MAX).ok())
}

/// A connection that asks a node for its format level, and closes after the node's first
/// announcement.
#[derive(Clone, Debug)]
struct LevelQuestion {
    address: String,
    secret: Option<Secret>,
    lowest: Level,
    /// Receives the node's address if its format level is below `lowest`.
    found: Sender<String>,
}

impl net::Service for LevelQuestion {
    type Session = Self;

    fn open(&self, _: &Peer, replies: &mut Replies) -> Self {
        // The server's id is in its store, which is not open yet. A node needs the id only for a
        // registration.
        send_opening(&replies.sender(), ServerId(0), self.secret.clone());
        self.clone()
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        refusal_line(&refusal.to_string())
    }
}

impl net::Session for LevelQuestion {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let is_old = match (Announcement::read(line), read_welcome(line)) {
                (Some(announcement), _) => announcement.level < self.lowest,
                (None, Ok(_)) => continue,
                (None, Err(error)) => is_before_groups(&error),
            };
            if is_old {
                self.found.try_send(self.address.clone()).unwrap_or_default();
            }
            return Next::Close;
        }
        Next::Continue
    }
}
