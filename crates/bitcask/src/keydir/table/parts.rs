//! Divides a large table into parts, so that no job holds its lock for long (R108).
//!
//! Each key has a *scan hash*, which is the same on every server. A part holds the keys of one
//! range of scan hashes, and is split in half when it has too many entries. So a scan hash also
//! works as a cursor: it stays valid while parts split and join, and on another copy of the slot
//! that has split at different times.
//!
//! Two jobs gain little from parts. Recovery under a memory limit divides its work only by slots
//! (R79). And a new epoch walks every part that holds a record which some member lacks.

use foldhash::fast::SeedableRandomState;

use super::part::Part;
use crate::lsn::Lsn;

/// A key's position in the order in which a slot is walked and scanned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScanHash(pub u32);

impl ScanHash {
    /// The lowest scan hash, at which a walk begins.
    pub const FIRST: Self = Self(0);

    /// Returns the scan hash of a key. Clients keep cursors across upgrades, so this function must
    /// never change.
    #[must_use]
    pub fn of(key: &[u8]) -> Self {
        // Multiply and fold, eight bytes at a time. The factor is 2^64 divided by the golden ratio.
        let mix = |state: u64, word: [u8; 8]| {
            let product = (state ^ u64::from_le_bytes(word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            product ^ product >> u32::BITS
        };
        let (words, rest) = key.as_chunks();
        let state = words.iter().fold(key.len() as u64, |state, word| mix(state, *word));
        let last = rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        let [.., a, b, c, d] = mix(mix(state, last.to_le_bytes()), [0; 8]).to_le_bytes();
        Self(u32::from_le_bytes([a, b, c, d]))
    }
}

/// The parts of a table. Most tables have one, and never compute a scan hash.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost each look-up a cache miss")]
pub(super) enum Parts {
    Whole(Part),
    Split {
        /// The lowest scan hash of each part, in ascending order.
        starts: Vec<ScanHash>,
        parts: Vec<Part>,
    },
}

impl Default for Parts {
    fn default() -> Self {
        Self::Whole(Part::default())
    }
}

impl Parts {
    pub(super) fn all(&self) -> &[Part] {
        match self {
            Self::Whole(part) => std::slice::from_ref(part),
            Self::Split { parts, .. } => parts,
        }
    }

    pub(super) fn all_mut(&mut self) -> &mut [Part] {
        match self {
            Self::Whole(part) => std::slice::from_mut(part),
            Self::Split { parts, .. } => parts,
        }
    }

    fn starts(&self) -> &[ScanHash] {
        match self {
            Self::Whole(_) => &[ScanHash::FIRST],
            Self::Split { starts, .. } => starts,
        }
    }

    fn index_at(&self, hash: ScanHash) -> usize {
        self.starts().partition_point(|start| *start <= hash) - 1
    }

    /// Returns the part whose range contains `hash`.
    pub(super) fn at(&self, hash: ScanHash) -> &Part {
        let part = self.all().get(self.index_at(hash));
        part.unwrap_or_else(|| unreachable!("each start has a part"))
    }

    pub(super) fn at_mut(&mut self, hash: ScanHash) -> &mut Part {
        let index = self.index_at(hash);
        self.all_mut().get_mut(index).unwrap_or_else(|| unreachable!("each start has a part"))
    }

    /// Returns the part of a key.
    #[inline(always)]
    pub(super) fn of(&self, key: &[u8]) -> &Part {
        match self {
            Self::Whole(part) => part,
            Self::Split { .. } => self.at(ScanHash::of(key)),
        }
    }

    #[inline(always)]
    pub(super) fn of_mut(&mut self, key: &[u8]) -> &mut Part {
        match self {
            Self::Whole(part) => part,
            Self::Split { .. } => self.at_mut(ScanHash::of(key)),
        }
    }

    /// Returns whether `hash` is the first scan hash of a part.
    pub(super) fn is_start(&self, hash: ScanHash) -> bool {
        self.starts().binary_search(&hash).is_ok()
    }

    /// Returns the first scan hash of the part after the one that contains `hash`.
    pub(super) fn after(&self, hash: ScanHash) -> Option<ScanHash> {
        self.starts().get(self.index_at(hash) + 1).copied()
    }

    /// Splits the part that contains `hash` into two halves, unless its range is a single scan
    /// hash. The part's cache is dropped.
    pub(super) fn split(
        &mut self,
        hash: ScanHash,
        clearings: &[Lsn],
        hasher: &SeedableRandomState,
    ) {
        let index = self.index_at(hash);
        let start = self.starts().get(index).map_or(0, |start| start.0);
        let last = self.after(hash).map_or(u32::MAX, |next| next.0 - 1);
        if start == last {
            return;
        }
        let middle = ScanHash(start.midpoint(last) + 1);

        let old = std::mem::take(self.at_mut(hash));
        let [mut low, mut high] = std::array::from_fn(|_| {
            let changes = old.changes.as_ref().and_then(|changes| changes.after_split());
            let mut half = Part { progress: old.progress, changes, ..Part::default() };
            half.reserve(old.index.len() / 2, (old.arena.len() - old.vacant_len) / 2, hasher);
            half
        });
        for (at, placed) in old.stored() {
            let half = if ScanHash::of(placed.key) < middle { &mut low } else { &mut high };
            half.copy_entry(&old, at, clearings, hasher);
        }

        if let Self::Split { starts, parts } = self {
            starts.insert(index + 1, middle);
            parts.splice(index..=index, [low, high]);
        } else {
            *self = Self::Split { starts: vec![ScanHash::FIRST, middle], parts: vec![low, high] };
        }
    }

    /// Joins all parts into one, if they total at most `count_max` entries and have the same
    /// `Progress`.
    pub(super) fn join(
        &mut self,
        count_max: usize,
        clearings: &[Lsn],
        hasher: &SeedableRandomState,
    ) {
        let Self::Split { parts, .. } = self else { return };
        let progress = parts.first().map(|part| part.progress).unwrap_or_default();
        let count: usize = parts.iter().map(|part| part.index.len()).sum();
        if count > count_max || parts.iter().any(|part| part.progress != progress) {
            return;
        }
        let mut whole = Part { progress, ..Part::default() };
        for part in &*parts {
            for (at, _) in part.stored() {
                whole.copy_entry(part, at, clearings, hasher);
            }
        }
        *self = Self::Whole(whole);
    }

    /// Returns the bytes of memory that the parts hold, without their caches.
    pub(super) fn memory_len(&self) -> usize {
        let own_len = match self {
            Self::Whole(_) => 0,
            Self::Split { parts, .. } => parts.capacity() * size_of::<(Part, ScanHash)>(),
        };
        own_len + self.all().iter().map(Part::memory_len).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_hashes_never_change_r108() {
        let keys = [&b""[..], b"k", b"12345678", b"bull:mails:1234567"];
        assert_eq!(
            keys.map(|key| ScanHash::of(key).0),
            [0, 1_666_816_660, 2_723_439_880, 1_372_984_697]
        );
    }

    #[test]
    fn numbered_keys_are_spread_evenly() {
        let text = |number: u32| format!("session:{number}").into_bytes();
        let binary = |number: u32| [&[7; 29][..], &number.to_be_bytes()].concat();
        for key_of in [text, binary] {
            let mut counts = [0; 256];
            for number in 0..256_000 {
                counts[(ScanHash::of(&key_of(number)).0 >> 24) as usize] += 1;
            }
            assert!(counts.iter().all(|count| (850..1150).contains(count)), "{counts:?}");
        }
    }
}
