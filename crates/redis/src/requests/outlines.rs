//! Predicts which keys of a request need only the [outline](record_names::outlined_len) of a long
//! string: its length and expiry, without its bytes.
//!
//! Before a request runs, its server reads the request's keys into the cache, or fetches them from
//! their primaries. For the predicted keys it skips the bytes of a long string. A run that needs
//! the bytes after all reads them then, so a wrong prediction only costs time.
//!
//! What a script will do with its keys is not known in advance. So each script has a *mark*: one
//! bit for each position in its `KEYS`, which is set if the script needed the bytes of the last
//! long string at that position. At first, the outline is assumed to suffice.

use std::hash::BuildHasher as _;
use std::sync::atomic::AtomicU16;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;
use records::Extent;

use crate::base::flag::Flag;
use crate::call::Call;
use crate::run_state::read_cache::ReadCache;
use crate::run_state::request::Request;

/// The size of the table of marks. Scripts whose sources have the same hash share a mark, which
/// rarely matters, because few scripts read long strings.
const MARK_COUNT: usize = 1 << 14;

/// The [positions](bit_of) at which a script reads long strings, by the hash of its source.
static MARKS: [AtomicU16; MARK_COUNT] = [const { AtomicU16::new(0) }; MARK_COUNT];

fn mark_of(script: &Call<'_>) -> &'static AtomicU16 {
    let [low, high, ..] = FixedState::default().hash_one(script.source()).to_le_bytes();
    let mark = MARKS.get(usize::from(u16::from_le_bytes([low, high])) % MARK_COUNT);
    mark.unwrap_or_else(|| unreachable!("it is a remainder"))
}

/// The mark of a call that needs the values of all its keys.
const ALL_POSITIONS: u16 = u16::MAX;

/// Returns the bit for a position among a call's keys. The 16th and all later positions share a
/// bit.
fn bit_of(position: usize) -> u16 {
    1 << position.min(u16::BITS as usize - 1)
}

/// Returns the positions of the keys whose values a call probably needs.
fn needed_positions(call: &Call<'_>) -> u16 {
    if call.runs_script() {
        mark_of(call).load(Relaxed)
    } else if call.command.is_any(&[Flag::NoValue, Flag::Blind]) || call.as_put().is_some() {
        0
    } else {
        ALL_POSITIONS
    }
}

impl Request<'_> {
    /// Returns the [keys](Self::keys) for which an outline will probably suffice, sorted and
    /// without duplicates.
    #[must_use]
    pub fn outline_keys(&self) -> Vec<&[u8]> {
        if self.calls().all(|call| needed_positions(call) == ALL_POSITIONS) {
            return Vec::new();
        }
        let watched = self.watched().iter().map(|_| false);
        let named = self.calls().flat_map(|call| {
            let needed = needed_positions(call);
            call.named_keys().enumerate().map(move |(position, _)| needed & bit_of(position) != 0)
        });
        let mut all: Vec<_> = self.keys().zip(watched.chain(named)).collect();
        all.sort_unstable();
        let last_uses = all.chunk_by(|one, next| one.0 == next.0).filter_map(<[_]>::last);
        last_uses.filter(|(_, needs_value)| !needs_value).map(|(key, _)| *key).collect()
    }

    /// Updates each script's mark after a run, according to whether the run needed the bytes of the
    /// long strings among the script's declared keys.
    pub(super) fn note_long_reads(&self, reads: &ReadCache<'_>) {
        for script in self.calls().filter(|call| call.runs_script()) {
            let mut needed = 0;
            let mut unneeded = 0;
            for (position, key) in script.named_keys().enumerate() {
                match reads.wanted_of(&script.cx.name(key)) {
                    Some(Extent::Whole) => needed |= bit_of(position),
                    Some(Extent::Outline) => unneeded |= bit_of(position),
                    None => {}
                }
            }
            let mark = mark_of(script);
            mark.store(mark.load(Relaxed) & !unneeded | needed, Relaxed);
        }
    }
}
