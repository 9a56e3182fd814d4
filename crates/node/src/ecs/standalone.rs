//! The ECS of a standalone server. Such a server runs the same state machine as any other, which
//! needs an ECS. So the server is a cluster of one, with a coordinator in the same process.
//!
//! ```text
//! server ──registers, requests──▶ Coordinator (in this process) ──map, answers──▶ server, in the same step
//! ```
//!
//! The map has one server, which holds every slot. It is derived from the data folder and not
//! stored. The slots get an epoch above all epochs in the store (R19: each incarnation of a primary
//! has its own epoch, so that no lsn is used twice).

use std::time::Duration;

use bitcask::{Lsn, Store};
use cluster::coordinator::{Action, ConnectionId, Coordinator, Event, Settings};
use cluster::lines::Welcome;
use cluster::{Config, Epoch, FromEcs, Level, Placements, Time, ToEcs};
use record_names::Pinned;

pub use super::layout::Layout;

/// The id of the coordinator's only connection, which leads to this server.
const ME: ConnectionId = ConnectionId(1);

/// How long tombstones are kept. Tombstones exist for servers that return after an absence, and a
/// standalone server has no such peers. So the next merge after this short time removes them.
const TOMBSTONE_AGE: Duration = Duration::from_secs(15);

/// The coordinator of a cluster of one.
#[derive(Debug)]
pub struct StandaloneEcs {
    machine: Coordinator,
    actions: Vec<Action>,
    /// The databases that are pinned in the folder.
    pinned: Pinned,
}

impl StandaloneEcs {
    /// Returns a coordinator to which the server has just connected.
    pub fn new(now: Time, Layout { slot_count, pinned, .. }: Layout) -> Self {
        let settings = Settings { slot_count, replica_count: 1, ..Settings::default() };
        let mut own = Self { machine: Coordinator::new(settings), actions: Vec::new(), pinned };
        own.machine.step(now, Event::Connected(ME), &mut own.actions);
        own.machine.step(now, Event::Level(ME, Level::OWN), &mut own.actions);
        own
    }

    /// Handles a message from the server, and returns the answers.
    pub fn take(&mut self, now: Time, message: ToEcs) -> impl Iterator<Item = FromEcs> {
        self.machine.step(now, Event::Received(ME, message), &mut self.actions);
        let pinned = self.pinned;
        self.actions.drain(..).filter_map(move |action| match action {
            Action::Send(_, message) => Some(with_placements(message, pinned)),
            Action::Log(_) | Action::Close(_) | Action::Answer(..) | Action::Note(_) => None,
        })
    }
}

/// Marks the folder's pinned databases in the server's first map. The coordinator cannot do that,
/// because it pins only empty databases.
fn with_placements(mut message: FromEcs, pinned: Pinned) -> FromEcs {
    if let FromEcs::Registered { delta, .. } = &mut message
        && pinned != Pinned::NONE
    {
        delta.placements = Some((delta.to, Placements { pinned, closed: None, change_count: 1 }));
    }
    message
}

/// Returns the welcome of a standalone server with a new folder.
pub fn welcome() -> Welcome {
    let Settings { slot_count, .. } = Settings::default();
    Welcome { cluster: 0, slot_count, replica_count: 1 }
}

/// Returns the settings of a standalone server.
pub fn config(config: Config) -> Config {
    // The state machine may treat a written record as durable, because `UnsyncedReplies` holds back
    // all replies that depend on the record until it is synced.
    Config {
        tombstone_age: TOMBSTONE_AGE,
        is_durable_when_written: true,
        is_standalone: true,
        ..config
    }
}

/// Returns the highest epoch in the store; 0 if it is new. Tombstone floors are included, because
/// the records with those lsns may have been merged away.
pub fn highest_epoch(store: &Store) -> Epoch {
    let stats = bitcask::SlotId::all().filter_map(|slot| store.slot_stats(slot));
    let floor = stats.map(|stats| stats.tombstone_floor).max().unwrap_or_default();
    let highest = Lsn::epoch(floor.max(store.highest_lsn()));
    if mutant!("an epoch reused after a restart") {
        return Epoch(highest.saturating_sub(1));
    }
    Epoch(highest)
}
