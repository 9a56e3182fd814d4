//! Which keys of a request need no more than the [outline](names::outlined_len) of a long string.
//!
//! A server reads a request's keys before it runs: into its cache, or from their primaries. For these
//! keys it leaves a long string unread. A run that needs one after all reads it then, so a wrong
//! answer only costs time.
//!
//! Nobody knows what a script will do with its keys. It counts as one that needs no long string until
//! it has read one in this process.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use foldhash::fast::FixedState;

use crate::call::Call;
use crate::execution::request::Request;
use crate::flag::Flag;

/// Scripts whose sources have the same hash share a mark. Few scripts read long strings.
const MARK_COUNT: usize = 1 << 14;

/// Whether a script has read a long string, by the hash of its source.
static MARKS: [AtomicBool; MARK_COUNT] = [const { AtomicBool::new(false) }; MARK_COUNT];

fn mark_of(script: &Call<'_>) -> &'static AtomicBool {
    let [low, high, ..] = FixedState::default().hash_one(script.source()).to_le_bytes();
    let mark = MARKS.get(usize::from(u16::from_le_bytes([low, high])) % MARK_COUNT);
    mark.unwrap_or_else(|| unreachable!("it is a remainder"))
}

fn needs_values(call: &Call<'_>) -> bool {
    if call.is_script() {
        return mark_of(call).load(Relaxed);
    }
    !call.command.is_any(&[Flag::NoValue, Flag::Blind]) && call.as_put().is_none()
}

impl Request<'_> {
    /// Returns the [keys](Self::keys) for which an outline will probably do, in order and each once.
    #[doc(hidden)]
    #[must_use]
    pub fn outline_keys(&self) -> Vec<&[u8]> {
        if self.calls().all(needs_values) {
            return Vec::new();
        }
        let watched = self.watched().iter().map(|_| false);
        let named = self.calls().flat_map(|call| {
            let needs_values = needs_values(call);
            call.named_keys().map(move |_| needs_values)
        });
        let mut all: Vec<_> = self.keys().zip(watched.chain(named)).collect();
        all.sort_unstable();
        let last_uses = all.chunk_by(|one, next| one.0 == next.0).filter_map(<[_]>::last);
        last_uses.filter(|(_, needs_value)| !needs_value).map(|(key, _)| *key).collect()
    }

    /// Notes that a run has read a long string.
    pub(super) fn note_long_read(&self) {
        for script in self.calls().filter(|call| call.is_script()) {
            mark_of(script).store(true, Relaxed);
        }
    }
}
