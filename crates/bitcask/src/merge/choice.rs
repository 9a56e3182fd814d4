//! Chooses the data files that a merge takes.
//!
//! The policy is greedy cleaning, from Rosenblum and Ousterhout, *The Design and Implementation of
//! a Log-Structured File System*, SOSP 1991, section 3.6. The keys of a hash ring have no locality
//! that another policy could exploit.

use crate::format::file_id::FileId;
use crate::merge::trigger::{SpaceUsage, Trigger, merge_len};

/// The most files in one merge, so that a merge ends in reasonable time.
const INPUT_COUNT_MAX: usize = 16;
/// The percentage of dead bytes at which a file is worth merging by itself.
pub(crate) const INPUT_DEAD_PERCENT: u64 = 20;
/// A file counts as small below an eighth of a full file.
const SMALL_PART: u64 = 8;

/// A data file that could be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) id: FileId,
    pub(crate) len: u64,
    pub(crate) live_len: u64,
}

impl Candidate {
    pub(crate) fn dead_len(&self) -> u64 {
        self.len.saturating_sub(self.live_len)
    }
}

/// The thresholds at which a merge is worth its cost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MergePolicy {
    /// The amount of dead bytes, over all files, at which merges run.
    pub(crate) trigger: Trigger,
    /// How urgently dead bytes must be removed. If above zero, merges ignore the trigger, and a
    /// file's threshold of dead bytes is divided by this number. Pressure comes from
    /// [tombstones](crate::merge::sweep), or from a disk that is nearly full.
    pub(crate) pressure: u64,
    pub(crate) small_file_count: usize,
}

impl MergePolicy {
    /// Returns whether all `files` together have enough dead bytes.
    pub(crate) fn has_reached(&self, files: &[Candidate]) -> bool {
        let space_usage = SpaceUsage::of(files.iter().map(|file| (file.len, file.dead_len())));
        let any = Trigger { dead_percent: 0, dead_len_min: 0 };
        space_usage.has_reached(if self.pressure > 0 { any } else { self.trigger })
    }

    /// Returns whether one file has enough dead bytes.
    pub(crate) fn is_worth(&self, file: &Candidate) -> bool {
        file.dead_len() > 0
            && file.dead_len() * 100 * self.pressure.max(1) >= file.len * INPUT_DEAD_PERCENT
    }
}

/// Returns the files to merge. Returns none if a merge would gain too little.
///
/// Files without live records are always chosen. If there are enough dead bytes, the files with the
/// highest fraction of dead bytes are chosen too, up to [`merge_len`] of live bytes. If that
/// chooses nothing and there are many small files, the small files are chosen.
pub(crate) fn choose(
    candidates: &[Candidate],
    file_len_max: u64,
    policy: &MergePolicy,
) -> Vec<FileId> {
    let mut sorted = candidates.to_vec();
    // Compare the dead fractions by cross-multiplying. Ids break ties, so that the choice is
    // deterministic. An empty file counts as one byte long, or it would compare equal to all
    // others.
    let share = |a: &Candidate, b: &Candidate| {
        let left = u128::from(a.dead_len()) * u128::from(b.len.max(1));
        let right = u128::from(b.dead_len()) * u128::from(a.len.max(1));
        right.cmp(&left).then(a.id.cmp(&b.id))
    };
    sorted.sort_by(share);
    if mutant!("merge without gain") {
        return sorted.iter().map(|file| file.id).collect();
    }
    let live_len_max = merge_len(sorted.iter().map(|file| file.live_len).sum(), file_len_max);
    let has_reached_trigger = policy.has_reached(&sorted);
    let mut gain = sorted
        .iter()
        .filter(|file| file.live_len == 0 || has_reached_trigger && policy.is_worth(file));
    let chosen = take_up_to(&mut gain, live_len_max);
    if !chosen.is_empty() {
        return chosen;
    }
    let small_len = live_len_max / SMALL_PART;
    let small: Vec<_> = sorted.iter().filter(|file| file.len < small_len).collect();
    if small.len() < policy.small_file_count.max(2) {
        return Vec::new();
    }
    take_up_to(&mut small.into_iter(), live_len_max)
}

/// Returns the longest prefix of `files` that one merge can take.
pub(super) fn take_up_to(
    files: &mut dyn Iterator<Item = &Candidate>,
    live_len_max: u64,
) -> Vec<FileId> {
    let (mut live_len, mut chosen) = (0, Vec::new());
    for file in files.take(INPUT_COUNT_MAX) {
        live_len += file.live_len;
        // Take the first file whatever its size, because one long record can make a file exceed the
        // limit.
        if live_len > live_len_max && !chosen.is_empty() {
            break;
        }
        chosen.push(file.id);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: u64 = 1_000;
    const WORTH: MergePolicy = MergePolicy {
        trigger: Trigger { dead_percent: 30, dead_len_min: 0 },
        pressure: 0,
        small_file_count: 8,
    };

    /// The name of a case, the files' lengths and live bytes, and the ids that are chosen.
    type Row = (&'static str, &'static [(u64, u64)], &'static [u32]);

    fn files(rows: &[(u64, u64)]) -> Vec<Candidate> {
        let file = |(index, row): (usize, &(u64, u64))| Candidate {
            id: FileId(u32::try_from(index).unwrap() + 1),
            len: row.0,
            live_len: row.1,
        };
        rows.iter().enumerate().map(file).collect()
    }

    #[test]
    fn files_with_the_highest_dead_fraction_are_chosen_if_a_merge_gains_enough() {
        let table: [Row; 8] = [
            ("one that is over-long", &[(5000, 2500)], &[1]),
            ("no files", &[], &[]),
            ("nothing dead", &[(1000, 1000), (1000, 1000)], &[]),
            ("below the trigger", &[(1000, 800), (1000, 900)], &[]),
            ("over it", &[(1000, 700), (1000, 300)], &[2, 1]),
            ("a full file at most", &[(1000, 500), (1000, 400), (1000, 600)], &[2, 1]),
            ("little gain in one", &[(1000, 100), (1000, 850)], &[1]),
            ("nothing live goes at once", &[(1000, 0), (1000, 1000), (1000, 1000), (9, 9)], &[1]),
        ];
        for (what, rows, expected) in table {
            let chosen = choose(&files(rows), FULL, &WORTH);
            let ids: Vec<_> = chosen.iter().map(|id| id.0).collect();
            assert_eq!(ids, expected, "{what}");
        }
    }

    #[test]
    fn pressure_lowers_the_dead_bytes_that_a_file_needs_to_be_merged() {
        let rows = files(&[(1000, 990), (1000, 900), (1000, 1000)]);
        for (pressure, expected) in
            [(0, &[][..]), (1, &[]), (2, &[2]), (20, &[2, 1]), (100, &[2, 1])]
        {
            let chosen = choose(&rows, 1 << 20, &MergePolicy { pressure, ..WORTH });
            let ids: Vec<_> = chosen.iter().map(|id| id.0).collect();
            assert_eq!(ids, expected, "{pressure}");
        }
    }

    #[test]
    fn files_without_records_are_chosen_and_do_not_upset_the_order() {
        let rows: Vec<_> =
            (0..64).map(|index| if index % 3 == 0 { (0, 0) } else { (100, index) }).collect();
        let chosen = choose(&files(&rows), FULL, &WORTH);
        assert_eq!(chosen.len(), INPUT_COUNT_MAX);
        let empty = choose(&files(&[(100, 100), (0, 0)]), FULL, &WORTH);
        assert_eq!(empty, [FileId(2)]);
    }

    #[test]
    fn a_merge_takes_an_eighth_of_the_live_bytes_between_4_mib_and_a_full_file() {
        let full = 128 << 20;
        let table = [(0, 4 << 20), (32 << 20, 4 << 20), (80 << 20, 10 << 20), (1 << 40, full)];
        for (live_len, len) in table {
            assert_eq!(merge_len(live_len, full), len);
        }
        assert_eq!(merge_len(1 << 40, 1000), 1000);
        let rows = [(20 << 20, 8 << 20); 5];
        let chosen = choose(&files(&rows), full, &WORTH);
        assert_eq!(chosen, [FileId(1)], "a second one would be too much");
    }

    #[test]
    fn many_small_files_are_merged_but_a_few_are_not() {
        let small: Vec<_> = (0..8).map(|_| (10, 10)).collect();
        assert_eq!(choose(&files(&small), FULL, &WORTH).len(), 8);
        assert_eq!(choose(&files(&small[1..]), FULL, &WORTH), []);
        assert_eq!(choose(&files(&[(80, 80)]), FULL, &WORTH), []);
    }
}
