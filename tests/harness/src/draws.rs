//! What differs from run to run: the applications that are tried, and the seed of the fault suite.

use fastrand::Rng;
use std::env;

/// Returns a generator that the number in `RINGCASK_DRAW` decides, or else a random one.
pub fn generator() -> Rng {
    let draw = env::var("RINGCASK_DRAW").ok().and_then(|text| text.parse().ok());
    draw.map_or_else(Rng::new, Rng::with_seed)
}
