//! The numbers of `math.random`. Each thread has a generator, which a request that runs several times
//! sets back before each run: otherwise a script that draws a key would never find it locked.

use std::cell::RefCell;

use fastrand::Rng;

thread_local! {
    static GENERATOR: RefCell<Rng> = RefCell::new(Rng::new());
}

pub(crate) fn seed(seed: u64) {
    GENERATOR.set(Rng::with_seed(seed));
}

/// Returns a number from 0 up to, but not including, 1.
pub(super) fn next() -> f64 {
    GENERATOR.with_borrow_mut(Rng::f64)
}
