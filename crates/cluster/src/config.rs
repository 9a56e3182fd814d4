//! The timing settings and limits of a server, and the relations between them that keep leases
//! safe. In the picture, P is a primary and B is one of its replicas.
//!
//! ```text
//! P sends a renewal  t ─────────────── t+L          P may serve reads until here
//! B receives it        r ─────────────────── r+G    B asks for P's removal only after here; r ≥ t
//! P's last grant of a read lease, at t+L at the latest, answers a message sent before: it ends before t+L+L'
//! ```
//!
//! So if G ≥ L + L' + margin, every lease ends before another server can serve. (The fields of
//! `Config` define G, L and L'.) The margin covers clocks that run up to 1 % fast or slow, and the
//! time between checking a lease and acting on it.
//!
//! B may ask sooner if P refuses connections or is stalled: after r + L + margin, where r is the
//! last lease renewal that B answered with a grant (R27). P's read leases may then still run, but
//! their holders stay members and learn of the new primary before it serves.

use std::time::Duration;

/// Settings of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The time between two lease renewals to a peer.
    pub beacon_every: Duration,
    /// L: how long a primary's lease lasts, counted from the lease renewal that its grant answers.
    pub lease: Duration,
    /// L': how long a read lease lasts, counted from the lease renewal that its grant answers.
    pub read_lease: Duration,
    /// G, the failure timeout: how long a primary may be silent before a replica requests its
    /// replacement.
    pub grace: Duration,
    /// How long a replica may be silent before its primary requests its removal.
    pub silence_max: Duration,
    /// How long a peer that sends heartbeats may make no progress before it is *accused*: this
    /// server asks the ECS to remove it (R16).
    pub stall: Duration,
    /// How long a replica that sends no heartbeats may leave a record unacknowledged before it is
    /// accused.
    pub prepare_max: Duration,
    /// The minimum send window: the bytes that may be in flight to a peer, however slow it is
    /// (R26).
    pub window_len_min: usize,
    /// Whether data counts as durable when it is written, before any sync.
    pub is_durable_when_written: bool,
    /// Whether the server has all slots and never gets a peer, so that an update may use any keys.
    pub is_standalone: bool,
    /// How long to wait before a connection or a request is tried again.
    pub retry_every: Duration,
    /// How often this server reports to the ECS how many writes its clients have sent to pinned
    /// slots (R196).
    pub write_report_every: Duration,
    /// Bytes a second that all transfers of this server send together.
    pub move_rate: u64,
    /// How many slots this server copies to learners at the same time.
    pub transfer_count_max: usize,
    /// Approximate bytes in one chunk of a transfer.
    pub chunk_len: usize,
    /// The transfer of a slot with more bytes than this sends chunks ahead, and reports its
    /// progress (R109).
    pub large_slot_len: u64,
    /// About how many records are in one part of a comparison of two copies (R81).
    pub compared_count_max: usize,
    /// How many writes of one slot may wait for their commit. An atomic batch counts as one write.
    /// Further writes are refused.
    pub pending_count_max: usize,
    /// The maximum bytes of a slot's writes that wait for their commit. The last write may exceed
    /// this limit.
    pub pending_len_max: usize,
    /// How long a client may be silent in a slot before its last request there is forgotten (R24).
    pub request_age: Duration,
    /// How many clients of a slot are remembered for the full `request_age`. Further clients are
    /// forgotten sooner.
    pub lasting_request_count: usize,
    /// The minimum time for which tombstones are kept after their commit. While a copy is missing
    /// they are kept ten times as long.
    pub tombstone_age: Duration,
}

impl Config {
    /// The smallest margin between the end of a lease and the time when another server may act on
    /// it. A hundredth of the longest interval allows for clock drift, and the rest for scheduling.
    pub const MARGIN_MIN: Duration = Duration::from_millis(50);

    /// Returns the margin that L, L' and G leave for clocks and scheduling.
    #[must_use]
    pub fn margin(&self) -> Duration {
        self.grace.saturating_sub(self.lease + self.read_lease)
    }

    /// Returns how long the grantor of a lease waits before it regards the lease as ended (R27).
    pub(crate) fn with_margin(lease: Duration) -> Duration {
        lease.saturating_add(Self::MARGIN_MIN.max(lease / 20))
    }

    /// Checks the relations between the times that keep leases safe.
    ///
    /// # Errors
    /// The relation that does not hold.
    pub fn check(&self) -> Result<(), ConfigError> {
        let margin_min = Self::MARGIN_MIN.max(self.grace / 20);
        if self.beacon_every.is_zero() || self.beacon_every * 2 > self.lease.min(self.read_lease) {
            return Err(ConfigError::Beacon);
        }
        if self.margin() < margin_min {
            return Err(ConfigError::Grace { margin_min });
        }
        if self.silence_max < self.read_lease + margin_min {
            return Err(ConfigError::Silence { margin_min });
        }
        Ok(())
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            beacon_every: Duration::from_millis(100),
            lease: Duration::from_millis(400),
            read_lease: Duration::from_millis(400),
            grace: Duration::from_millis(1000),
            silence_max: Duration::from_millis(600),
            stall: Duration::from_secs(3),
            prepare_max: Duration::from_millis(1000),
            window_len_min: 1 << 20,
            is_durable_when_written: false,
            is_standalone: false,
            retry_every: Duration::from_millis(100),
            write_report_every: Duration::from_millis(500),
            move_rate: 64 << 20,
            compared_count_max: 1024,
            transfer_count_max: 64,
            chunk_len: 64 << 10,
            large_slot_len: 1 << 20,
            pending_count_max: 16_384,
            // Enough for four values of the maximum length. No more, because all pending writes may
            // be read at once for a learner.
            pending_len_max: 64 << 20,
            request_age: Duration::from_secs(3600),
            // The entries of this many clients take 80 KiB.
            lasting_request_count: 1024,
            tombstone_age: Duration::from_secs(60),
        }
    }
}

/// A relation between the times that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigError {
    /// Two lease renewals must fit into each lease.
    Beacon,
    /// The failure timeout (`grace`) must outlast both leases and a margin.
    Grace {
        /// The required margin.
        margin_min: Duration,
    },
    /// The silence before a replica's removal must outlast its read lease and a margin.
    Silence {
        /// The required margin.
        margin_min: Duration,
    },
}

impl std::fmt::Display for ConfigError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Beacon => f.write_str(
                "the time between lease renewals must be at most half of each lease, and not zero",
            ),
            Self::Grace { margin_min } => {
                write!(
                    f,
                    "the failure timeout (--grace-ms) must be at least lease + read lease + {margin_min:?}"
                )
            }
            Self::Silence { margin_min } => {
                write!(f, "the silence allowed must be at least read lease + {margin_min:?}")
            }
        }
    }
}

impl std::error::Error for ConfigError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_times_are_accepted_and_unsafe_times_are_refused() {
        let config = Config::default();
        assert_eq!(config.check(), Ok(()));
        let short = Config { grace: Duration::from_millis(849), ..config.clone() };
        assert!(matches!(short.check(), Err(ConfigError::Grace { .. })));
        let just = Config { grace: Duration::from_millis(850), ..config.clone() };
        assert_eq!(just.check(), Ok(()));
        let short = Config { silence_max: Duration::from_millis(449), ..config.clone() };
        assert!(matches!(short.check(), Err(ConfigError::Silence { .. })));
        let slow = Config { beacon_every: Duration::from_millis(201), ..config };
        assert_eq!(slow.check(), Err(ConfigError::Beacon));
    }
}
