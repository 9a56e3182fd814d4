//! Detects a stalled accept loop. A server that takes no new connections looks healthy to its
//! peers, but clients cannot reach it. Such a server must stop renewing leases, so that other
//! servers take over (R16: a server sends lease renewals only while it accepts connections).

use std::sync::Arc;

use net::Counters;

/// The accept loop counts as stalled after this many ticks without an iteration: one second, in
/// which it normally iterates ten times. Counting ticks instead of time avoids a false alarm in a
/// process that was paused or is waiting for a processor.
const STALLED_TICK_COUNT: u32 = 100;

/// Watches whether the accept loop still iterates.
#[derive(Debug)]
pub(super) struct AcceptWatch {
    connections: Arc<Counters>,
    /// The loop's count of iterations at the last tick; 0 before the first iteration.
    turn: u64,
    /// The ticks since `turn` last changed.
    idle_tick_count: u32,
    is_stalled: bool,
}

impl AcceptWatch {
    pub(super) fn new(connections: Arc<Counters>) -> Self {
        Self { connections, turn: 0, idle_tick_count: 0, is_stalled: false }
    }

    /// Checks the loop; call this once a tick. Returns whether connections are being accepted, or
    /// `None` if that has not changed.
    pub(super) fn tick(&mut self) -> Option<bool> {
        // A listener that is stopping reports no count, and is not treated as stalled.
        self.observe(self.connections.accept_turns()?)
    }

    fn observe(&mut self, turn: u64) -> Option<bool> {
        self.idle_tick_count = match turn == self.turn && turn > 0 {
            true => self.idle_tick_count.saturating_add(1),
            false => 0,
        };
        self.turn = turn;
        let was_stalled =
            std::mem::replace(&mut self.is_stalled, self.idle_tick_count >= STALLED_TICK_COUNT);
        match (was_stalled, self.is_stalled) {
            (false, true) => {
                log::error!("the accept loop has stalled, so other servers take over");
                Some(false)
            }
            (true, false) => {
                log::info!("the accept loop works again");
                Some(true)
            }
            (true, true) | (false, false) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_accept_loop_counts_as_stalled_after_exactly_one_idle_second_r16() {
        let mut accept_watch = AcceptWatch::new(Arc::default());
        for _ in 0..2 * STALLED_TICK_COUNT {
            assert_eq!(accept_watch.observe(0), None, "it has not begun");
        }
        assert_eq!(accept_watch.observe(1), None);
        for _ in 1..STALLED_TICK_COUNT {
            assert_eq!(accept_watch.observe(1), None);
        }
        assert_eq!(accept_watch.observe(1), Some(false));
        assert_eq!(accept_watch.observe(1), None, "it is said once");
        assert_eq!(accept_watch.observe(2), Some(true));
        assert_eq!(accept_watch.observe(3), None);
    }
}
