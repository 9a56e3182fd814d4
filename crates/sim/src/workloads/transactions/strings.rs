//! A workload of strings whose expiry keeps changing (R91). It replaces [lists](super::lists), on
//! the same keys.
//!
//! Most values are long enough to move into a single page when their deadline changes. The checks of
//! lists apply: the model of a string is a list of the pieces that were appended to it.

use fastrand::Rng;

use super::lists::element;
use super::workload::{Request, Workload};
use crate::plan::Plan;

/// A string longer than this moves into a single page when its expiry changes. The shortest
/// elements have exactly this length.
pub(super) const RENEWED_LEN_MAX: u16 = 8;

/// A time to live of over a century. No run sees such a string expire.
pub(super) const ENDLESS_TTL_MS: u64 = 1 << 42;

impl Plan {
    /// Returns whether strings replace the lists, as they do in one seed in eleven.
    pub fn has_strings(&self) -> bool {
        self.has_lists && self.drill.is_none() && self.seed % 11 == 9
    }

    /// Returns the plan of the `index`-th seed that has strings.
    pub fn with_strings(index: u64) -> Self {
        Self::with_lists(11 * index + 9)
    }
}

impl Workload {
    /// Draws the string request with this number. It uses `key`, and may use `other`, which is in
    /// the same database.
    pub(super) fn draw_for_strings(
        &self,
        number: usize,
        [key, other]: [usize; 2],
        has_expiry: bool,
        rng: &mut Rng,
    ) -> Request {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        // Nothing may expire where the engine uses the real clock.
        let ttl_ms = if has_expiry { rng.u64(1..3000) } else { ENDLESS_TTL_MS }.to_string();
        let (name, keys, rest) = match rng.u8(..100) {
            0..5 => ("SET", vec![key], words(&[&element(number, 0), "GET"])),
            5..25 => ("SET", vec![key], words(&[&element(number, 0), "GET", "PX", &ttl_ms])),
            25..58 => ("GETEX", vec![key], words(&["PX", &ttl_ms])),
            58..68 => ("PEXPIRE", vec![key], vec![ttl_ms]),
            68..71 => ("PERSIST", vec![key], Vec::new()),
            71..76 => ("APPEND", vec![key], vec![element(number, 0)]),
            76..80 => ("RENAME", vec![key, other], Vec::new()),
            80..84 => ("COPY", vec![key, other], words(&["REPLACE"])),
            84..86 => ("DEL", vec![key], Vec::new()),
            _ => ("MGET", vec![key], Vec::new()),
        };
        let request = self.list_request(name, keys, rest);
        Request { is_apart: rng.u8(..8) == 0 && !request.is_simple(), ..request }
    }
}
