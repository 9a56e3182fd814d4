//! Limits the memory that all connections of a listener together use for unfinished lines, and for
//! requests that are read ahead.
//!
//! Each connection has a small buffer for ordinary requests, which is not counted. A line that does
//! not fit *claims* more memory as its bytes arrive, up to
//! [`Config::input_budget_len`](crate::Config) for all connections. If too little is left, the
//! claim *waits*: the connection is not read until others are answered, and is refused only when
//! its request times out. So clients that together send too much are slowed down instead of
//! refused. Small requests never wait for large ones.
//!
//! Lines that hold memory and wait for more could deadlock. So each line gets a *turn* number when
//! it first needs more memory, and the line with the lowest number always gets its memory, even
//! beyond the limit. That line ends within the request time-out, and the next line takes over. So
//! the memory in use is at most the limit plus one line. A line is refused if it grows so large
//! that the server lacks the memory to execute it.
//!
//! ```text
//!                 fits, or has the turn                       answered
//!   line grows ──────────────────────────▶ granted ──────────────────────▶ kept for the next line
//!       │                                     ▲                                 │ half is held, or the
//!       └─ else ─▶ waits, is not read ────────┘ others gave back                ▼ connection is quiet
//!                      └─ time is over: refused                               given back
//! ```
//!
//! Blocking others is costly for a client: it must resend its large lines within each request
//! time-out, and must send at least half a byte for each byte that it holds. There are no separate
//! limits per peer address.
//!
//! *Reading ahead* (module `read_ahead`) buffers the requests of a client that is not reading its
//! replies. It gets memory while half of the limit is free. Pipelines that all need more memory
//! would deadlock, so one stuck connection at a time may continue into the second half. No
//! connection gets more than half, and reading ahead never exceeds the limit.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use client_memory::{LargeValue, Pool, SPARE};

use crate::counters::Counters;

/// The limit, and the connections that hold or wait for memory.
#[derive(Debug)]
pub(crate) struct InputBudget {
    len_max: usize,
    counters: Arc<Counters>,
    state: Mutex<State>,
    /// Wakes the waiting threads when memory is freed, a turn ends, or the listener stops.
    less: Condvar,
}

#[derive(Debug, Default)]
struct State {
    held_len: usize,
    /// Turn numbers of the lines that hold or wait for memory. The lowest is always granted.
    turns: BTreeSet<u64>,
    next_turn: u64,
    waiting_count: usize,
    is_closed: bool,
    /// Whether one connection already has the right to read ahead into the second half of the
    /// budget.
    is_second_half_taken: bool,
}

/// The outcome of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    Granted,
    /// No memory became free in time.
    Late,
    /// The listener is stopping.
    Over,
}

/// The memory that one connection has claimed. Dropping it frees the memory.
#[derive(Debug)]
pub(crate) struct InputClaim {
    /// The shared budget. `None` means that the claim is neither limited nor counted.
    input_budget: Option<Arc<InputBudget>>,
    len: usize,
    turn: Option<u64>,
}

/// The memory that one connection has claimed to read ahead. Dropping it frees the memory.
#[derive(Debug)]
pub(crate) struct AheadClaim {
    /// The shared budget. `None` means that the connection gets no memory for reading ahead.
    input_budget: Option<Arc<InputBudget>>,
    len: usize,
    is_waiting: bool,
    has_second_half: bool,
}

/// The outcome of a claim to read ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AheadGrant {
    Granted,
    /// Other connections hold the memory. This connection counts as waiting until it stops asking.
    NotNow,
    /// The connection has reached the limit for a single connection.
    AtLimit {
        limit: usize,
    },
}

impl InputBudget {
    pub(crate) fn new(len_max: usize, counters: Arc<Counters>) -> Arc<Self> {
        let (state, less) = (Mutex::default(), Condvar::new());
        Arc::new(Self { len_max, counters, state, less })
    }

    /// Returns the limit. It is lower while the process is short of memory.
    pub(crate) fn len_max(&self) -> usize {
        self.counters.buffer_len_max(Pool::Input, self.len_max)
    }

    /// Ends all waiting, because the listener stops.
    pub(crate) fn close(&self) {
        self.lock().is_closed = true;
        self.less.notify_all();
    }

    /// Counts `len` more bytes as held.
    fn take(&self, state: &mut State, len: usize) {
        state.held_len += len;
        SPARE.add(Pool::Input, len);
        self.counters.input_held.store(state.held_len as u64, Relaxed);
    }

    /// Counts `len` bytes as freed, and wakes the waiting threads. Also called when a turn ends.
    fn give(&self, state: &mut State, len: usize) {
        state.held_len -= len;
        SPARE.remove(Pool::Input, len);
        self.counters.input_held.store(state.held_len as u64, Relaxed);
        if state.waiting_count > 0 {
            self.less.notify_all();
        }
    }

    /// Updates the count of waiting connections when one starts or stops waiting.
    fn count_waiting(&self, state: &mut State, was_waiting: bool, is_waiting: bool) {
        state.waiting_count =
            state.waiting_count + usize::from(is_waiting) - usize::from(was_waiting);
        self.counters.input_waiting.store(state.waiting_count as u64, Relaxed);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Each change is one step that cannot panic, so the state is valid after a panic elsewhere.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_granted(&self, turn: u64, more: usize, len_max: usize) -> bool {
        self.turns.first() == Some(&turn) || self.held_len.saturating_add(more) <= len_max
    }
}

impl InputClaim {
    /// Returns an empty claim. Without a budget it is never refused.
    pub(crate) fn new(input_budget: Option<Arc<InputBudget>>) -> Self {
        Self { input_budget, len: 0, turn: None }
    }

    /// Raises the claim to `len` bytes. Waits for the memory, at most until the deadline `until`.
    pub(crate) fn grow_to(&mut self, len: usize, until: Option<Instant>) -> Grant {
        let Some(input_budget) = &self.input_budget else { return Grant::Granted };
        let more = len.saturating_sub(self.len);
        let mut state = input_budget.lock();
        let turn = *self.turn.get_or_insert_with(|| {
            state.next_turn += 1;
            state.next_turn
        });
        state.turns.insert(turn);
        while !state.is_granted(turn, more, input_budget.len_max()) {
            if state.is_closed {
                return Grant::Over;
            }
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            if left.is_some_and(|left| left.is_zero()) {
                return Grant::Late;
            }
            input_budget.count_waiting(&mut state, false, true);
            state = match left {
                Some(left) => {
                    let outcome = input_budget.less.wait_timeout(state, left);
                    outcome.unwrap_or_else(PoisonError::into_inner).0
                }
                None => input_budget.less.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
            input_budget.count_waiting(&mut state, true, false);
        }
        input_budget.take(&mut state, more);
        self.len += more;
        Grant::Granted
    }

    /// Lowers the claim to `len` bytes.
    pub(crate) fn shrink_to(&mut self, len: usize) {
        if let Some(input_budget) = &self.input_budget
            && len < self.len
        {
            input_budget.give(&mut input_budget.lock(), self.len - len);
            self.len = len;
        }
    }

    /// Returns whether the server has too little memory for a line of `len` bytes, even if it had
    /// no other clients (R78).
    pub(crate) fn is_too_large(&self, len: usize) -> bool {
        self.input_budget.is_some() && !SPARE.fits_alone(LargeValue::Received(len))
    }

    /// Raises the claim to `len` bytes, if three quarters of the limit stay free for connections
    /// that need memory. Returns whether it did.
    pub(crate) fn grow_if_plentiful(&mut self, len: usize) -> bool {
        let Some(input_budget) = &self.input_budget else { return true };
        let more = len.saturating_sub(self.len);
        let mut state = input_budget.lock();
        if state.held_len.saturating_add(more) > input_budget.len_max() / 4 {
            return false;
        }
        input_budget.take(&mut state, more);
        self.len += more;
        true
    }

    /// Ends the turn of a line that was answered. Returns whether the line's memory should be freed
    /// too, because memory is scarce.
    pub(crate) fn end_turn(&mut self) -> bool {
        let Some(input_budget) = &self.input_budget else { return false };
        let mut state = input_budget.lock();
        if let Some(turn) = self.turn.take() {
            state.turns.remove(&turn);
            input_budget.give(&mut state, 0);
        }
        state.waiting_count > 0 || state.held_len > input_budget.len_max() / 2
    }

    /// Exempts this connection from the budget, so that it never waits for other connections.
    pub(crate) fn exempt(&mut self) {
        self.end_turn();
        self.shrink_to(0);
        self.input_budget = None;
    }
}

impl Drop for InputClaim {
    fn drop(&mut self) {
        self.exempt();
    }
}

impl AheadClaim {
    pub(crate) fn new(input_budget: Option<Arc<InputBudget>>) -> Self {
        Self { input_budget, len: 0, is_waiting: false, has_second_half: false }
    }

    /// Raises the claim by `more` bytes, without waiting.
    pub(crate) fn grow_by(&mut self, more: usize, is_stuck: bool) -> AheadGrant {
        // Compute the connection's own limit without regard to what other memory pools use, because
        // a client that reaches this limit may be disconnected.
        let own_limit_of = |all: &InputBudget| all.counters.buffer_cap.apply(all.len_max) / 2;
        let limit = self.input_budget.as_deref().map_or(0, own_limit_of);
        let Some(input_budget) = self.input_budget.as_ref().filter(|_| self.len + more <= limit)
        else {
            self.stop_asking();
            return AheadGrant::AtLimit { limit };
        };
        let half = input_budget.len_max() / 2;
        let mut state = input_budget.lock();
        let wanted_len = state.held_len.saturating_add(more);
        if wanted_len > half && is_stuck && !state.is_second_half_taken {
            (state.is_second_half_taken, self.has_second_half) = (true, true);
        }
        let is_granted =
            wanted_len <= if self.has_second_half { input_budget.len_max() } else { half };
        input_budget.count_waiting(&mut state, self.is_waiting, !is_granted);
        self.is_waiting = !is_granted;
        if !is_granted {
            return AheadGrant::NotNow;
        }
        input_budget.take(&mut state, more);
        self.len += more;
        AheadGrant::Granted
    }

    /// Lowers the claim to `len` bytes.
    pub(crate) fn shrink_to(&mut self, len: usize) {
        if let Some(input_budget) = &self.input_budget
            && len < self.len
        {
            input_budget.give(&mut input_budget.lock(), self.len - len);
            self.len = len;
        }
    }

    /// Stops waiting, and releases the second half of the budget to the next connection.
    pub(crate) fn stop_asking(&mut self) {
        if let Some(input_budget) = &self.input_budget
            && (self.is_waiting || self.has_second_half)
        {
            let mut state = input_budget.lock();
            input_budget.count_waiting(&mut state, std::mem::take(&mut self.is_waiting), false);
            state.is_second_half_taken &= !std::mem::take(&mut self.has_second_half);
        }
    }

    /// Returns whether another connection waits for input memory.
    pub(crate) fn do_others_wait(&self) -> bool {
        let own_count = usize::from(self.is_waiting);
        self.input_budget.as_ref().is_some_and(|all| all.lock().waiting_count > own_count)
    }
}

impl Drop for AheadClaim {
    fn drop(&mut self) {
        self.stop_asking();
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use super::*;

    const NOW: Option<Duration> = Some(Duration::ZERO);

    fn grow(claim: &mut InputClaim, len: usize, wait: Option<Duration>) -> Grant {
        claim.grow_to(len, wait.map(|wait| Instant::now() + wait))
    }

    fn input_budget(len_max: usize) -> (Arc<InputBudget>, Arc<Counters>) {
        let counters = Arc::new(Counters::default());
        (InputBudget::new(len_max, Arc::clone(&counters)), counters)
    }

    #[test]
    fn the_limit_is_granted_and_one_byte_more_waits() {
        let (input_budget, counters) = input_budget(100);
        let [mut first, mut second, mut third] =
            [0; 3].map(|_| InputClaim::new(Some(Arc::clone(&input_budget))));
        assert_eq!(grow(&mut first, 40, NOW), Grant::Granted);
        assert_eq!(grow(&mut second, 60, NOW), Grant::Granted);
        assert_eq!(counters.read().input_held_len, 100);
        assert_eq!(grow(&mut third, 1, NOW), Grant::Late);
        second.shrink_to(59);
        assert_eq!(grow(&mut third, 1, NOW), Grant::Granted);
        drop((first, second, third));
        assert_eq!(counters.read().input_held_len, 0);
    }

    #[test]
    fn lines_that_wait_for_each_other_are_finished_one_after_the_other() {
        let (input_budget, counters) = input_budget(100);
        let mut claims: Vec<_> =
            [0; 4].map(|_| InputClaim::new(Some(Arc::clone(&input_budget)))).into_iter().collect();
        for claim in &mut claims {
            assert_eq!(grow(claim, 25, NOW), Grant::Granted);
        }
        for index in 0..4 {
            for later in &mut claims[index + 1..] {
                let is_first = index == 0;
                assert!(!is_first || grow(later, 50, NOW) == Grant::Late, "it is not its turn");
            }
            assert_eq!(grow(&mut claims[index], 50, NOW), Grant::Granted, "it is its turn");
            assert!(counters.read().input_held_len <= 125, "one line at most goes beyond");
            let is_scarce = counters.read().input_held_len > 50;
            assert_eq!(
                claims[index].end_turn(),
                is_scarce,
                "an answered line may keep what is left"
            );
            claims[index].shrink_to(0);
        }
        assert_eq!(counters.read().input_held_len, 0);
    }

    #[test]
    fn a_waiting_claim_is_granted_when_memory_is_freed_and_ends_when_the_listener_stops() {
        let (input_budget, counters) = input_budget(10);
        let mut first = InputClaim::new(Some(Arc::clone(&input_budget)));
        assert_eq!(grow(&mut first, 10, NOW), Grant::Granted);
        let wait = || {
            let mut claim = InputClaim::new(Some(Arc::clone(&input_budget)));
            thread::spawn(move || (grow(&mut claim, 5, None), claim))
        };
        let until_waiting = || {
            while counters.read().input_waiting < 1 {
                thread::yield_now();
            }
        };
        let waiting = wait();
        until_waiting();
        first.shrink_to(5);
        let (grant, second) = waiting.join().unwrap();
        assert_eq!(grant, Grant::Granted);
        let waiting = wait();
        until_waiting();
        input_budget.close();
        assert_eq!(waiting.join().unwrap().0, Grant::Over);
        drop((first, second));
        let mut last = InputClaim::new(Some(Arc::clone(&input_budget)));
        assert_eq!(grow(&mut last, 10, NOW), Grant::Granted, "what fits is granted to the end");
    }

    #[test]
    fn reading_ahead_shares_one_half_and_one_stuck_connection_at_a_time_gets_the_other() {
        let (input_budget, counters) = input_budget(100);
        let [mut first, mut second, mut third] =
            [0; 3].map(|_| AheadClaim::new(Some(Arc::clone(&input_budget))));
        assert_eq!(first.grow_by(50, false), AheadGrant::Granted);
        assert_eq!(first.grow_by(1, true), AheadGrant::AtLimit { limit: 50 });
        assert_eq!(second.grow_by(1, false), AheadGrant::NotNow);
        assert!(first.do_others_wait() && !second.do_others_wait());
        assert_eq!(second.grow_by(30, true), AheadGrant::Granted);
        assert_eq!(third.grow_by(1, true), AheadGrant::NotNow);
        second.stop_asking();
        assert_eq!(third.grow_by(20, true), AheadGrant::Granted);
        assert_eq!(third.grow_by(1, true), AheadGrant::NotNow, "all is held");
        assert_eq!((counters.read().input_held_len, counters.read().input_waiting), (100, 1));
        drop((first, second, third));
        assert_eq!((counters.read().input_held_len, counters.read().input_waiting), (0, 0));
        assert!(!input_budget.lock().is_second_half_taken);
    }

    #[test]
    fn an_exempt_connection_is_neither_counted_nor_delayed() {
        let (input_budget, counters) = input_budget(10);
        let mut claim = InputClaim::new(Some(Arc::clone(&input_budget)));
        assert_eq!(grow(&mut claim, 10, NOW), Grant::Granted);
        claim.exempt();
        assert_eq!(counters.read().input_held_len, 0);
        assert_eq!(grow(&mut claim, 1000, NOW), Grant::Granted);
        assert_eq!(counters.read().input_held_len, 0);
    }
}
