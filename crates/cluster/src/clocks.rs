//! Derives the time of day by which values expire from the clocks of several servers, so that one
//! wrong clock destroys no data (R29).
//!
//! Each clock is stored as its *offset* from this server's monotonic clock. An offset stays valid
//! when its server falls silent, and it is not affected by a jump of this server's own time of day.
//!
//! | this server knows | reads, conditions and deadlines use | merges use |
//! |---|---|---|
//! | clocks of peers | its own clock if that is near the median of all, otherwise the median | the same |
//! | none, and has no peers | its own clock | its own clock, but a jump forward only after an hour |
//! | none yet | its own clock | no clock for an hour: nothing expires |
//!
//! With an even number of clocks, the lower of the two middle ones is the median, because a late
//! expiry loses nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use smallvec::SmallVec;

use crate::rules::agreed_time;
use crate::types::{ServerId, Time};

/// How far a server's clock may be from the median and still be used, in milliseconds. NTP keeps
/// clocks a hundred times closer.
pub const SKEW_MAX_MS: u64 = 1000;

/// How long merges distrust a clock that no peer confirms, and how long the clock of a silent peer
/// still counts. An hour is long enough for people to notice a wrong clock, and short enough that
/// expired values do not fill the disks.
const HOLD: Duration = Duration::from_secs(3600);

/// How long a peer's clock must appear to have gone back before this server believes it. A delayed
/// heartbeat also shows a time that is too early.
const SETTLE: Duration = Duration::from_secs(2);

/// The clocks that a server uses, as offsets from its monotonic clock in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AgreedTime {
    /// The median of all clocks, if a peer's clock is known.
    pub median_ms: Option<i64>,
    /// The clock that merges must not run ahead of. If it is `None`, merges expire nothing.
    pub trusted_ms: Option<i64>,
}

/// The clocks of this server and its peers.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    peers: BTreeMap<ServerId, PeerClock>,
    own_ms: Option<i64>,
    agreed: AgreedTime,
    /// Since when this server's own clock has been ahead of the trusted clock, with no peer to
    /// check it against.
    ahead_since: Option<Time>,
}

#[derive(Debug)]
struct PeerClock {
    offset_ms: i64,
    heard_at: Time,
    /// Since when all readings have been below `offset_ms`, and the highest of those readings.
    lower: Option<(Time, i64)>,
}

/// Returns the offset of a clock that shows `wall_ms` at the monotonic time `now`.
fn offset_ms(now: Time, wall_ms: u64) -> i64 {
    wall_ms.cast_signed().saturating_sub((now.0 / 1_000_000).cast_signed())
}

/// Returns the time that the clock with this offset shows.
fn shown_ms(now: Time, offset_ms: i64) -> u64 {
    (now.0 / 1_000_000).saturating_add_signed(offset_ms)
}

impl AgreedTime {
    /// Returns the time for reads, conditions and new deadlines. The server's own clock shows
    /// `wall_ms` at the monotonic time `now`.
    #[must_use]
    pub fn now_ms(self, now: Time, wall_ms: u64) -> u64 {
        let median_ms = self.median_ms.map_or(wall_ms, |median| shown_ms(now, median));
        let is_near = wall_ms.abs_diff(median_ms) <= SKEW_MAX_MS;
        if agreed_time::uses_own_clock(is_near) { wall_ms } else { median_ms }
    }

    /// Returns the time for merges, which remove expired values permanently.
    #[must_use]
    pub fn merge_ms(self, now: Time, wall_ms: u64) -> u64 {
        let limit_ms = |trusted| shown_ms(now, trusted).saturating_add(SKEW_MAX_MS);
        self.now_ms(now, wall_ms).min(self.trusted_ms.map_or(0, limit_ms))
    }

    /// Returns how far the server's own clock is ahead of the median, in milliseconds.
    #[must_use]
    pub fn skew_ms(self, now: Time, wall_ms: u64) -> i64 {
        self.median_ms.map_or(0, |median| offset_ms(now, wall_ms).saturating_sub(median))
    }
}

impl Clocks {
    /// Records the time of day in a heartbeat.
    pub(crate) fn note_peer(&mut self, id: ServerId, arrived_at: Time, wall_ms: u64) {
        let seen_ms = offset_ms(arrived_at, wall_ms);
        let first = PeerClock { offset_ms: seen_ms, heard_at: arrived_at, lower: None };
        let clock = self.peers.entry(id).or_insert(first);
        clock.heard_at = arrived_at;
        let (since, highest_ms) = clock.lower.take().unwrap_or((arrived_at, seen_ms));
        let highest_ms = highest_ms.max(seen_ms);
        match agreed_time::is_believed(
            highest_ms >= clock.offset_ms || arrived_at.since(since) >= SETTLE,
        ) {
            true => clock.offset_ms = highest_ms,
            false => clock.lower = Some((since, highest_ms)),
        }
    }

    /// Records this server's own time of day.
    pub(crate) fn note_own(&mut self, now: Time, wall_ms: u64) {
        self.own_ms = Some(offset_ms(now, wall_ms));
    }

    /// Returns whether this server's clock has not been checked against any peer's clock yet.
    pub(crate) fn is_unchecked(&self) -> bool {
        self.own_ms.is_some() && self.peers.is_empty()
    }

    /// Returns the clocks to use, if they have changed. A server `is_alone` if no other server has
    /// copies of its data.
    pub(crate) fn agree(&mut self, now: Time, is_alone: bool) -> Option<AgreedTime> {
        let own_ms = self.own_ms?;
        self.peers.retain(|_, clock| now.since(clock.heard_at) < HOLD);
        let mut all: SmallVec<i64, 8> = self.peers.values().map(|clock| clock.offset_ms).collect();
        all.push(own_ms);
        all.sort_unstable();
        let median_ms = all.get(agreed_time::median_index(all.len())).filter(|_| all.len() > 1);
        let trusted_ms = match median_ms {
            Some(median_ms) => {
                self.ahead_since = None;
                Some(*median_ms)
            }
            None => self.trust_own(now, own_ms, is_alone),
        };
        let agreed = AgreedTime { median_ms: median_ms.copied(), trusted_ms };
        (std::mem::replace(&mut self.agreed, agreed) != agreed).then_some(agreed)
    }

    /// Returns the clock for merges while no peer's clock is known.
    fn trust_own(&mut self, now: Time, own_ms: i64, is_alone: bool) -> Option<i64> {
        let is_plausible = match self.agreed.trusted_ms {
            Some(trusted_ms) => agreed_time::is_followed(
                own_ms <= trusted_ms.saturating_add(SKEW_MAX_MS.cast_signed()),
            ),
            None => agreed_time::is_trusted_at_start(is_alone),
        };
        if is_plausible || now.since(*self.ahead_since.get_or_insert(now)) >= HOLD {
            self.ahead_since = None;
            return Some(own_ms);
        }
        self.agreed.trusted_ms
    }
}
