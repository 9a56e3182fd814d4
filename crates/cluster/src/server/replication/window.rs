//! Limits the bytes in flight to a peer, so that a slow peer builds up no backlog and a fast one is
//! kept busy (R26).
//!
//! ```text
//! window = the peer's throughput × (its round trip without a queue + QUEUE_FOR)
//! ```
//!
//! So the queue at the peer holds about [`QUEUE_FOR`] of work, whether the network, the disk or the
//! processor is the limit. A round trip ends with an acknowledgement, so it includes a sync.
//!
//! Throughput is measured as in BBR. Each sample ends with a message's acknowledgement, and begins
//! with the last acknowledgement before that message was sent. Only a message that was sent with
//! nothing in flight can raise the estimate of the round trip. Otherwise a queue would lengthen the
//! round trip, which would widen the window, which would lengthen the queue.
//!
//! Transfers to learners and retransmitted records count against the window too. No write waits for
//! a learner that is silent or stalled, or has owed an answer for a third of the stall limit (R16).

use std::collections::VecDeque;
use std::time::Duration;

use crate::rules::flow_control;
use crate::types::Time;

/// How long a message may wait behind others at a busy peer.
const QUEUE_FOR: Duration = Duration::from_millis(100);

/// The largest window, as a multiple of the smallest.
const GROWTH_MAX: usize = 64;

/// A message is small if its length is at most the smallest window divided by this.
const SMALL_PART: usize = 16;

/// One measurement shrinks the window by at most `1 / SHRINK_PART` of its size.
const SHRINK_PART: usize = 8;

/// The capacity that the list of flights keeps when it is empty.
const KEPT_FLIGHT_COUNT_MAX: usize = 1024;

/// Which writes may be sent to a peer. A peer has *credit* while its window has free space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Credit {
    None,
    /// Large messages have filled the window, so only small writes have credit. Small messages have
    /// a window of their own.
    Small,
    Any,
}

/// The unacknowledged messages of one session.
#[derive(Debug, Default)]
pub(super) struct Window {
    flights: VecDeque<Flight>,
    /// The bytes of all flights.
    len: usize,
    small_len: usize,
    /// The total bytes that have been acknowledged.
    delivered_len: usize,
    /// The time of the last acknowledgement, or of the first message after an idle time.
    delivered_at: Time,
    /// The measured window, before it is clamped to its minimum and maximum.
    measured_len: usize,
    round_trip: Option<Duration>,
    /// The last round trip of a message that was sent with nothing in flight.
    unqueued_trip: Option<Duration>,
}

/// Messages that were sent in one step, or one message that was sent with nothing in flight.
#[derive(Debug)]
struct Flight {
    /// The position of the flight's last message.
    position: u64,
    sent_at: Time,
    len: usize,
    small_len: usize,
    delivered_before_len: usize,
    delivered_before_at: Time,
    was_first: bool,
}

/// Returns whether a message of `len` bytes is small. `len_min` is the smallest window.
pub(crate) fn is_small(len: usize, len_min: usize) -> bool {
    len <= len_min / SMALL_PART
}

impl Window {
    /// Charges a message of `len` bytes against the window.
    pub(super) fn charge(&mut self, now: Time, position: u64, len: usize, len_min: usize) {
        let small_len = if is_small(len, len_min) { len } else { 0 };
        if self.len == 0 {
            self.delivered_at = now;
        }
        match self.flights.back_mut().filter(|last| last.sent_at == now && !last.was_first) {
            Some(last) => {
                last.position = position;
                last.len += len;
                last.small_len += small_len;
            }
            None => self.flights.push_back(Flight {
                position,
                sent_at: now,
                len,
                small_len,
                delivered_before_len: self.delivered_len,
                delivered_before_at: self.delivered_at,
                was_first: self.len == 0,
            }),
        }
        self.len += len;
        self.small_len += small_len;
    }

    /// Frees the credit of the messages up to a position, and adjusts the window.
    pub(super) fn acknowledge(&mut self, now: Time, upto: u64) {
        let mut last = None;
        while self.flights.front().is_some_and(|first| first.position <= upto)
            && let Some(flight) = self.flights.pop_front()
        {
            self.len -= flight.len;
            self.small_len -= flight.small_len;
            self.delivered_len = self.delivered_len.wrapping_add(flight.len);
            if flight.was_first {
                // One slow round trip may be an outlier, so take the shorter of the last two.
                let took = now.since(flight.sent_at);
                let took_before = self.unqueued_trip.unwrap_or(took);
                self.unqueued_trip = Some(took);
                self.round_trip = Some(took.min(took_before));
            }
            last = Some(flight);
        }
        if let Some(flight) = last {
            self.delivered_at = now;
            self.measure(now, &flight);
        }
        if self.flights.is_empty() {
            self.flights.shrink_to(KEPT_FLIGHT_COUNT_MAX);
        }
    }

    fn measure(&mut self, now: Time, flight: &Flight) {
        let took = now.since(flight.sent_at);
        let round_trip = self.round_trip.map_or(took, |known| known.min(took));
        self.round_trip = Some(round_trip);
        let delivered_len = self.delivered_len.wrapping_sub(flight.delivered_before_len) as u128;
        let allowed = flow_control::counted_round_trip(round_trip) + QUEUE_FOR;
        // Measure from the acknowledgement before the flight was sent. The flight's own round trip
        // would overstate the throughput if a large message was acknowledged just after the flight
        // left.
        let span = now.since(flight.delivered_before_at);
        let len = delivered_len * allowed.as_nanos() / span.as_nanos().max(1);
        let kept_len = self.measured_len - self.measured_len / SHRINK_PART;
        self.measured_len = usize::try_from(len).unwrap_or(usize::MAX).max(kept_len);
    }

    /// Returns which writes may begin now. A write that has credit may overshoot the window by any
    /// length.
    pub(super) fn credit(&self, len_min: usize) -> Credit {
        let window_len = self.measured_len.clamp(len_min, len_min.saturating_mul(GROWTH_MAX));
        if self.len < window_len {
            Credit::Any
        } else if flow_control::lets_small_pass(self.small_len < window_len) {
            Credit::Small
        } else {
            Credit::None
        }
    }

    /// Returns when the oldest unacknowledged message was sent.
    pub(super) fn oldest_sent_at(&self) -> Option<Time> {
        self.flights.front().map(|flight| flight.sent_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_message_just_behind_a_large_one_does_not_widen_the_window_r26() {
        let mut window = Window::default();
        let len_min = 64 << 10;
        let at = |ms: u64| Time(ms * 1_000_000);
        window.charge(at(0), 1, len_min, len_min);
        window.charge(at(995), 2, 10, len_min);
        window.acknowledge(at(1000), 1);
        window.acknowledge(at(1001), 2);
        window.charge(at(1001), 3, len_min, len_min);
        assert_eq!(window.credit(len_min), Credit::Small);
    }
}
