//! The numbers of `math.random`, `SPOP` and their like.
//!
//! Each thread has a generator, which a request that runs several times
//! sets back before each run: otherwise a script that draws a key would never find it locked.

use std::cell::RefCell;

use fastrand::Rng;

thread_local! {
    static GENERATOR: RefCell<Rng> = RefCell::new(Rng::new());
    /// Takes its place for `math.random`, from `math.randomseed` to the end of that script.
    static SEEDED: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

pub(crate) fn seed(seed: u64) {
    GENERATOR.set(Rng::with_seed(seed));
}

/// Sets the seed that a script has chosen for `math.random`, or none.
pub(super) fn seed_script(seed: Option<u64>) {
    SEEDED.set(seed.map(Rng::with_seed));
}

/// Returns a position among `count` elements, or 0 if there are none.
pub(crate) fn index_below(count: usize) -> usize {
    GENERATOR.with_borrow_mut(|generator| generator.usize(..count.max(1)))
}

/// Returns a number from 0 up to, but not including, 1.
pub(super) fn next() -> f64 {
    let seeded = SEEDED.with_borrow_mut(|seeded| seeded.as_mut().map(Rng::f64));
    seeded.unwrap_or_else(|| GENERATOR.with_borrow_mut(Rng::f64))
}

/// Calls `wait`, and then goes on with the numbers as if nothing had been drawn meanwhile.
pub(super) fn suspend<T>(wait: impl FnOnce() -> T) -> T {
    let generator = GENERATOR.replace(Rng::new());
    let seeded = SEEDED.take();
    let waited = wait();
    GENERATOR.set(generator);
    SEEDED.set(seeded);
    waited
}
