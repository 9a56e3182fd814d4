//! Parses the sizes and times of all flags, so that a text means the same in every program.
//!
//! Letter case does not matter.
//!
//! | value | examples | a number without a unit |
//! |---|---|---|
//! | a size | `64KiB`, `2g`, `2GB`, `1.5TiB`; all units are powers of 1,024 | bytes |
//! | a time | `500ms`, `1.5h`, `1h30m`, `7d` | has the unit of its flag: see [`Bare`] |
//!
//! Redis's commands are not flags, and keep Redis's units (`eviction::parse_len`).
//!
//! **Owns** the units. **May call** nothing.

mod duration;
mod size;

pub use duration::{Bare, DurationError, YEAR, parse_duration, parse_duration_within};
pub use size::{SizeError, parse_size, parse_size_within};
