//! The numbers of `math.random`, `SPOP` and their like.
//!
//! Each thread has a generator, which a request that runs several times
//! sets back before each run: otherwise a script that draws a key would never find it locked.

use std::cell::RefCell;

use fastrand::Rng;

thread_local! {
    static GENERATOR: RefCell<Rng> = RefCell::new(Rng::new());
}

pub(crate) fn seed(seed: u64) {
    GENERATOR.set(Rng::with_seed(seed));
}

/// Returns a position among `count` elements, or 0 if there are none.
pub(crate) fn index_below(count: usize) -> usize {
    GENERATOR.with_borrow_mut(|generator| generator.usize(..count.max(1)))
}

/// Returns a number from 0 up to, but not including, 1.
pub(super) fn next() -> f64 {
    GENERATOR.with_borrow_mut(Rng::f64)
}
