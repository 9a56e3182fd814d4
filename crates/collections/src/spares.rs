//! Memory that a thread reuses from one command to the next, so that a typical command allocates
//! only the records that it writes.
//!
//! Such a reusable allocation is a *spare*. A thread has one list of spares for each of four uses:
//! leaves, inner nodes, the pages of an open collection, and plain bytes. All four together stay
//! below 40 KiB. A spare's old content is never read again.

use std::cell::RefCell;
use std::ops::{Deref, DerefMut};
use std::thread::LocalKey;

/// The maximum number of spares for each use. Four are enough for typical commands: a new score
/// changes three leaves, and a move between two lists opens four buffers.
const SPARE_COUNT_MAX: usize = 4;

/// The maximum size of a spare in bytes. This is enough for a leaf that is about to be split.
pub(crate) const SPARE_LEN_MAX: usize = 3 << 10;

thread_local! {
    static BYTES: Spares<Vec<u8>> = const { Spares::new() };
}

/// A thread's unused allocations for one use.
pub(crate) struct Spares<T>(RefCell<Vec<T>>);

/// A byte vector whose memory the thread reuses after the vector is dropped.
#[derive(Debug, Default)]
pub(crate) struct ReusedBytes(Vec<u8>);

impl<T> Spares<T> {
    pub(crate) const fn new() -> Self {
        Self(RefCell::new(Vec::new()))
    }

    /// Takes the newest of this thread's spares, if it has any.
    #[inline]
    pub(crate) fn take(spares: &'static LocalKey<Self>) -> Option<T> {
        spares.try_with(|spares| spares.0.borrow_mut().pop()).ok().flatten()
    }

    /// Keeps a spare, unless the thread has enough or is ending.
    #[inline]
    pub(crate) fn keep(spares: &'static LocalKey<Self>, spare: T) {
        _ = spares.try_with(|spares| {
            let mut spares = spares.0.borrow_mut();
            if spares.len() < SPARE_COUNT_MAX {
                spares.push(spare);
            }
        });
    }
}

impl ReusedBytes {
    /// Reserves capacity for `added_len` more bytes. Takes a spare if nothing is allocated yet.
    #[inline]
    pub(crate) fn reserve(&mut self, added_len: usize) {
        if self.0.capacity() == 0 && (1..=SPARE_LEN_MAX).contains(&added_len) {
            self.0 = Spares::take(&BYTES).unwrap_or_default();
        }
        self.0.reserve(added_len);
    }
}

impl Deref for ReusedBytes {
    type Target = Vec<u8>;

    #[inline]
    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for ReusedBytes {
    #[inline]
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

impl Drop for ReusedBytes {
    #[inline]
    fn drop(&mut self) {
        if (1..=SPARE_LEN_MAX).contains(&self.0.capacity()) {
            self.0.clear();
            Spares::keep(&BYTES, std::mem::take(&mut self.0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_keeps_emptied_spares_up_to_the_count_and_size_limits() {
        let kept = || std::iter::from_fn(|| Spares::take(&BYTES)).collect::<Vec<_>>();
        for (len, count, kept_count) in [
            (SPARE_LEN_MAX, SPARE_COUNT_MAX, SPARE_COUNT_MAX),
            (SPARE_LEN_MAX, SPARE_COUNT_MAX + 1, SPARE_COUNT_MAX),
            (SPARE_LEN_MAX + 1, 1, 0),
        ] {
            (0..count).for_each(|_| drop(ReusedBytes(vec![7; len])));
            assert_eq!(kept(), vec![[0_u8; 0]; kept_count]);
        }
    }
}
