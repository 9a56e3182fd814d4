//! The memory that the caches of all slots share.
//!
//! A cache consults the budget only when it changes size, so a cache hit never touches the budget.
//! A cache that is refused memory overwrites its own oldest records, and the budget notes the
//! shortage. [`trim`](crate::background::trim) then takes memory from all caches in turn.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// At most an eighth of the budget is freed at a time, so that the caches stay nearly full.
const FREED_PART: usize = 8;

/// The bytes that all caches may hold together.
#[derive(Debug)]
pub(crate) struct CacheBudget {
    /// The limit. It falls when keys need the memory (R78), and may then be below `held_len`.
    len_max: AtomicUsize,
    held_len: AtomicUsize,
    /// Bytes that were refused since the last [`take_shortage`](Self::take_shortage).
    refused_len: AtomicUsize,
}

impl CacheBudget {
    pub(crate) fn new(len_max: usize) -> Arc<Self> {
        Arc::new(Self { len_max: len_max.into(), held_len: 0.into(), refused_len: 0.into() })
    }

    pub(crate) fn set_len_max(&self, len_max: usize) {
        self.len_max.store(len_max, Relaxed);
    }

    pub(crate) fn held_len(&self) -> usize {
        self.held_len.load(Relaxed)
    }

    /// Returns the bytes that are held beyond the limit.
    pub(crate) fn excess_len(&self) -> usize {
        self.held_len.load(Relaxed).saturating_sub(self.len_max.load(Relaxed))
    }

    pub(crate) fn free_len(&self) -> usize {
        self.len_max.load(Relaxed).saturating_sub(self.held_len.load(Relaxed))
    }

    /// Returns how many bytes should be freed for the caches that were refused memory since the
    /// last call.
    pub(crate) fn take_shortage(&self) -> usize {
        self.refused_len.swap(0, Relaxed).min(self.len_max.load(Relaxed) / FREED_PART)
    }

    fn take(&self, len: usize) -> bool {
        let len_max = self.len_max.load(Relaxed);
        let grown = |held_len: usize| held_len.checked_add(len).filter(|sum| *sum <= len_max);
        let taken = self.held_len.try_update(Relaxed, Relaxed, grown);
        // Stop adding once the shortage has reached its limit, to avoid needless writes to this
        // shared counter.
        if taken.is_err() && self.refused_len.load(Relaxed) < len_max / FREED_PART {
            self.refused_len.fetch_add(len, Relaxed);
        }
        taken.is_ok()
    }
}

/// The part of the budget that one cache holds. Dropping this value releases it.
#[derive(Debug, Default)]
pub(crate) struct Share {
    budget: Option<Arc<CacheBudget>>,
    len: usize,
}

impl Share {
    /// Grows this part to at least `len` bytes. Returns `false` if the budget has too little left.
    pub(crate) fn grow_to(&mut self, len: usize, budget: &Arc<CacheBudget>) -> bool {
        if len > self.len && budget.take(len - self.len) {
            self.budget.get_or_insert_with(|| Arc::clone(budget));
            self.len = len;
        }
        len <= self.len
    }

    /// Shrinks this part to at most `len` bytes, and returns the rest to the budget.
    pub(crate) fn shrink_to(&mut self, len: usize) {
        if let Some(budget) = self.budget.as_ref().filter(|_| len < self.len) {
            budget.held_len.fetch_sub(self.len - len, Relaxed);
            self.len = len;
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caches_can_take_the_whole_budget_and_not_one_byte_more() {
        let budget = CacheBudget::new(800);
        let (mut one, mut other) = (Share::default(), Share::default());
        assert!(one.grow_to(500, &budget) && other.grow_to(300, &budget));
        assert!(!other.grow_to(301, &budget) && other.grow_to(299, &budget));
        assert_eq!((budget.take_shortage(), budget.take_shortage()), (1, 0));
        assert!(!other.grow_to(700, &budget));
        assert_eq!(budget.take_shortage(), 800 / FREED_PART);
        one.shrink_to(400);
        drop(other);
        assert_eq!(budget.free_len(), 400);
    }
}
