//! The random choices that differ from run to run: which slow cases are tried, and the seeds.

use fastrand::Rng;
use std::env;

/// Returns the generator that chooses among slow cases. `RINGCASK_DRAW` sets its seed.
pub fn choices() -> Rng {
    generator_of("RINGCASK_DRAW")
}

/// Returns the generator of seeds. `RINGCASK_SEED_BASE` sets its seed.
pub fn seeds() -> Rng {
    generator_of("RINGCASK_SEED_BASE")
}

fn generator_of(variable: &str) -> Rng {
    let number = env::var(variable).ok().and_then(|text| text.parse().ok());
    number.map_or_else(Rng::new, Rng::with_seed)
}
