//! The random numbers of `math.random`, `SPOP` and similar commands.
//!
//! Each thread has a generator. A request that runs several times reseeds it identically before
//! each run. Otherwise a script that picks a random key would pick a different key in each run, and
//! never one that an earlier run has locked.

use std::cell::RefCell;

use fastrand::Rng;

thread_local! {
    static GENERATOR: RefCell<Rng> = RefCell::new(Rng::new());
    /// Replaces `GENERATOR` for `math.random`, from a call of `math.randomseed` until that script
    /// ends.
    static SEEDED: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

pub(crate) fn seed(seed: u64) {
    GENERATOR.set(Rng::with_seed(seed));
}

/// Sets the seed that a script has chosen for `math.random`; `None` clears it.
pub(super) fn seed_script(seed: Option<u64>) {
    SEEDED.set(seed.map(Rng::with_seed));
}

/// Returns a random position among `count` elements, or 0 if there are none.
pub(crate) fn index_below(count: usize) -> usize {
    GENERATOR.with_borrow_mut(|generator| generator.usize(..count.max(1)))
}

/// Returns a random number from 0 up to, but not including, 1.
pub(super) fn next() -> f64 {
    let seeded = SEEDED.with_borrow_mut(|seeded| seeded.as_mut().map(Rng::f64));
    seeded.unwrap_or_else(|| GENERATOR.with_borrow_mut(Rng::f64))
}

/// Calls `wait`, and then restores the generators, as if nothing had been drawn meanwhile.
pub(super) fn suspend<T>(wait: impl FnOnce() -> T) -> T {
    let generator = GENERATOR.replace(Rng::new());
    let seeded = SEEDED.take();
    let waited = wait();
    GENERATOR.set(generator);
    SEEDED.set(seeded);
    waited
}
