//! Decides which scripts run outside the state machine's lock: one short script, and two long ones
//! (R123).
//!
//! A script needs a *turn* to run. Without turns each connection could take a CPU, and a script's
//! full memory. An [owner](Owner) (an application, or all clients without one) holds at most one
//! turn of each kind. Owners get their turns in the order in which they asked:
//!
//! ```text
//! the threads of an owner ─▶ one at a time ─▶ the line of all owners ─▶ a turn
//! ```
//!
//! So an application with a thousand endless scripts has one place in the line, and leaves the
//! second long turn to the others.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, TryLockError};

use super::owner::{ByOwner, Owner};

/// Maximum number of long scripts that run at the same time.
pub(super) const LONG_COUNT_MAX: usize = 2;

/// The turn to run or compile a script for up to 100 ms.
pub(super) static SHORT: Turns = Turns::new(1);

/// The turns of scripts that have proved long. They are separate, so that short scripts do not wait
/// for long ones.
pub(super) static LONG: Turns = Turns::new(LONG_COUNT_MAX);

/// The turns of one kind.
#[derive(Debug)]
pub(super) struct Turns {
    count_max: usize,
    /// One lock for each owner, held by the owner's thread that has a turn or waits in the line.
    owners: ByOwner<Mutex<()>>,
    line: Mutex<Line>,
    moved: Condvar,
}

/// The queue of owners. The waiting owners hold the tickets from `first_ticket` up to
/// `next_ticket`.
#[derive(Debug)]
struct Line {
    running_count: usize,
    first_ticket: u64,
    next_ticket: u64,
}

/// A thread's turn, which lasts until this value is dropped.
#[derive(Debug)]
pub(super) struct Turn {
    pub(super) turns: &'static Turns,
    pub(super) owner: Owner,
    _own: MutexGuard<'static, ()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Line {
    fn is_empty(&self) -> bool {
        self.first_ticket == self.next_ticket
    }
}

impl Turns {
    const fn new(count_max: usize) -> Self {
        Self {
            count_max,
            owners: ByOwner([const { Mutex::new(()) }; Owner::COUNT]),
            line: Mutex::new(Line { running_count: 0, first_ticket: 0, next_ticket: 0 }),
            moved: Condvar::new(),
        }
    }

    /// Waits for a turn.
    pub(super) fn take(&'static self, owner: Owner) -> Turn {
        let own = lock(self.owners.get(owner));
        let mut line = lock(&self.line);
        let ticket = line.next_ticket;
        line.next_ticket += 1;
        while line.first_ticket != ticket || line.running_count == self.count_max {
            line = self.moved.wait(line).unwrap_or_else(PoisonError::into_inner);
        }
        line.first_ticket += 1;
        line.running_count += 1;
        self.wake_next(&line);
        Turn { turns: self, owner, _own: own }
    }

    /// Takes a turn, unless the owner would have to wait for it.
    pub(super) fn try_take(&'static self, owner: Owner) -> Option<Turn> {
        let own = match self.owners.get(owner).try_lock() {
            Ok(guard) => guard,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => return None,
        };
        let mut line = lock(&self.line);
        if !line.is_empty() || line.running_count == self.count_max {
            return None;
        }
        line.running_count += 1;
        Some(Turn { turns: self, owner, _own: own })
    }

    /// Wakes the waiting threads. That costs a system call, so it is skipped if none of them could
    /// proceed.
    fn wake_next(&self, line: &Line) {
        if !line.is_empty() && line.running_count < self.count_max {
            self.moved.notify_all();
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut line = lock(&self.turns.line);
        line.running_count -= 1;
        self.turns.wake_next(&line);
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn owner(number: u8) -> Owner {
        Owner::of_home(number).unwrap()
    }

    #[test]
    fn two_owners_get_one_long_turn_each_and_a_third_owner_gets_none_r123() {
        static TURNS: Turns = Turns::new(LONG_COUNT_MAX);
        let first = TURNS.try_take(owner(16)).unwrap();
        assert!(TURNS.try_take(owner(16)).is_none());
        let _second = TURNS.try_take(Owner::PLAIN).unwrap();
        assert!(TURNS.try_take(owner(17)).is_none());
        drop(first);
        assert!(TURNS.try_take(owner(17)).is_some());
    }

    #[test]
    fn an_owner_with_many_scripts_lets_another_waiting_owner_go_first_r123() {
        static TURNS: Turns = Turns::new(1);
        let order = Mutex::new(Vec::new());
        let run = |number| {
            let _turn = TURNS.take(owner(number));
            lock(&order).push(number);
        };
        thread::scope(|scope| {
            let first = TURNS.take(owner(16));
            for number in [16, 16, 16, 17] {
                scope.spawn(move || run(number));
            }
            while lock(&TURNS.line).is_empty() {
                thread::yield_now();
            }
            drop(first);
        });
        assert_eq!(*lock(&order), [17, 16, 16, 16]);
    }
}
