//! Memory that connections borrow while they execute requests.
//!
//! Memory that belonged to one connection would drop out of the processor's cache while other
//! connections run. So each processor has a stack of spare items, and a thread gets the item that
//! was last used on its processor.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// The number of stacks. If there are more processors, they share the stacks.
const STACK_COUNT: usize = 64;

/// The maximum number of spare items for each processor. Threads that wait for other servers return
/// many items at once.
const SPARE_COUNT_MAX: usize = 64;

/// Spare items, by processor.
#[derive(Debug)]
pub struct Pool<T>([Stack<T>; STACK_COUNT]);

/// One processor's stack, aligned to a cache line of its own.
#[derive(Debug)]
#[repr(align(64))]
struct Stack<T>(Mutex<Vec<T>>);

impl<T: Default> Pool<T> {
    /// Returns an empty pool.
    #[must_use]
    pub const fn empty() -> Self {
        Self([const { Stack(Mutex::new(Vec::new())) }; STACK_COUNT])
    }

    /// Returns the item that was put last on this processor, or a new one.
    pub fn take(&self) -> T {
        self.stack().pop().unwrap_or_default()
    }

    /// Keeps an item for the next thread, or drops it if this processor's stack is full.
    pub fn put(&self, item: T) {
        let mut stack = self.stack();
        if stack.len() < SPARE_COUNT_MAX {
            stack.push(item);
        }
    }

    fn stack(&self) -> MutexGuard<'_, Vec<T>> {
        let Some(Stack(stack)) = self.0.get(rustix::thread::sched_getcpu() % STACK_COUNT) else {
            unreachable!("the index is a remainder")
        };
        stack.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};

    use super::*;

    #[test]
    fn the_newest_items_come_first_and_one_past_the_limit_is_dropped() {
        let mut processors = CpuSet::new();
        processors.set(sched_getcpu());
        sched_setaffinity(None, &processors).unwrap();
        let pool = Pool::empty();
        for item in 1..=SPARE_COUNT_MAX + 1 {
            pool.put(item);
        }
        for item in (0..=SPARE_COUNT_MAX).rev() {
            assert_eq!(pool.take(), item);
        }
    }
}
