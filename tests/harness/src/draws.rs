//! What may differ from run to run: which of the slow cases are tried, and the seeds.

use fastrand::Rng;
use std::env;

/// Returns the generator that chooses among slow cases. `RINGCASK_DRAW` fixes it.
pub fn choices() -> Rng {
    generator_of("RINGCASK_DRAW")
}

/// Returns the generator of seeds. `RINGCASK_SEED_BASE` fixes it.
pub fn seeds() -> Rng {
    generator_of("RINGCASK_SEED_BASE")
}

fn generator_of(variable: &str) -> Rng {
    let number = env::var(variable).ok().and_then(|text| text.parse().ok());
    number.map_or_else(Rng::new, Rng::with_seed)
}
