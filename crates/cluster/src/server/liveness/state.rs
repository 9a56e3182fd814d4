//! What a server knows about its own health and its clock. The timeouts for peers depend on both,
//! because a server must not blame its peers for its own pause or its own slow disk.

use super::clock_pauses::ClockPauses;
use crate::clocks::Clocks;
use crate::config::Config;
use crate::message::SyncTimes;
use crate::pauses::Pauses;
use crate::types::Time;

/// The state of liveness that belongs to no single peer.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// When peers were last checked for silence and missing acknowledgements.
    pub(super) checked_at: Time,
    /// When this server last asked the ECS to remove another. A new map clears this.
    pub(super) accused_at: Option<Time>,
    pub(super) pauses: Pauses,
    pub(super) clock_pauses: ClockPauses,
    pub(super) clocks: Clocks,
    /// How long this server's syncs take.
    pub(super) syncs: SyncTimes,
    /// Whether the host was told to send no heartbeats.
    pub(super) is_muted: bool,
    /// Whether the host accepts no connections. This server then sends no heartbeats or lease
    /// renewals (R16).
    pub(super) is_refusing_connections: bool,
}

impl Liveness {
    /// Records that this server is running. A long gap between two ticks is a pause.
    pub(crate) fn note_tick(&mut self, now: Time, config: &Config) {
        self.pauses.tick(now, config);
    }

    /// Records whether the host accepts connections.
    pub(crate) fn note_accepting(&mut self, is_accepting: bool) {
        self.is_refusing_connections = !is_accepting;
    }

    /// Lets this server accuse again at once. A server that seems to be cut off otherwise waits
    /// after each accusation.
    pub(crate) fn allow_next_accusation(&mut self) {
        self.accused_at = None;
    }

    /// Returns how long this server's syncs take. Time limits grow with them (R28).
    pub(crate) fn own_syncs(&self) -> SyncTimes {
        self.syncs
    }
}
