//! Interprets the times of a history's increments, which may come from a wrong clock (R134, R136).
//!
//! The order of the files is always right, but their times may not be. A *jump* is a step back in
//! time, or a step forward that is longer than any that a running recorder makes. A *stretch* is
//! the run of increments between two jumps.
//!
//! ```text
//!   time
//!    │          ╱             an excursion: the clock returns to where it would have been
//!    │               ╱   ╱    a clock that is set back: some times exist twice
//!    │      ╱      ╱   ╱
//!    └────────────────────▶ files
//! ```
//!
//! A pause or a jump of over 90 seconds does not add to a restore point's age, so neither causes a
//! restore point to be deleted. A requested time that the clock has shown twice, or out of order,
//! is refused. The error lists the exact times of the restore points that may be meant, and those
//! times always work.

use super::catalog::GAP_MS;
use crate::files::FileName;

/// Returns how long a recorder ran between two increments. A long jump counts as zero, so a wrong
/// clock never makes a restore point old. A short step back is negative, and so cancels a short
/// step forward.
pub(super) fn recorded_ms(earlier: FileName, later: FileName) -> i64 {
    let step_ms = later.time_ms().cast_signed() - earlier.time_ms().cast_signed();
    let is_jump = step_ms.unsigned_abs() > GAP_MS;
    if is_jump && !mutant!("a jump of the clock counted as time") { 0 } else { step_ms }
}

/// Returns whether time advances from one increment to the next without a jump.
pub(super) fn is_without_jump(earlier: FileName, later: FileName) -> bool {
    later.time_ms().checked_sub(earlier.time_ms()).is_some_and(|step_ms| step_ms <= GAP_MS)
}

/// Where a time lies among the increments.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Right after this increment, or in the gap that follows it.
    After(FileName),
    /// Before all increments.
    Before,
    /// The clock has jumped, so the time may mean a later instant than it seems, or two instants.
    /// These are the increments that it may mean.
    Doubtful(Vec<FileName>),
}

/// Locates a time among `increments`, which are in file order.
pub(crate) fn place_of(increments: &[FileName], time_ms: u64) -> Place {
    // An exact match always wins, so that each restore point can be named, whatever its clock
    // showed.
    if let Some(exact) = increments.iter().find(|it| it.time_ms() == time_ms) {
        return Place::After(*exact);
    }
    let stretches: Vec<Stretch<'_>> = increments
        .chunk_by(|one, next| is_without_jump(*one, *next))
        .filter_map(Stretch::new)
        .collect();
    let steady = without_excursions(&stretches);
    let mut covering = steady.iter().enumerate().filter(|(_, it)| it.covers(time_ms));
    let Some((index, stretch)) = covering.next() else {
        let doubtful: Vec<_> = last_until(&stretches, time_ms).collect();
        if !doubtful.is_empty() {
            return Place::Doubtful(doubtful);
        }
        let before = steady.iter().take_while(|it| it.last_ms <= time_ms).last();
        return before.and_then(|it| it.last_until(time_ms)).map_or(Place::Before, Place::After);
    };
    let was_passed = steady.iter().take(index).any(|earlier| earlier.last_ms > time_ms);
    match stretch.last_until(time_ms) {
        Some(increment) if !was_passed && covering.next().is_none() => Place::After(increment),
        _ => Place::Doubtful(last_until(&steady, time_ms).collect()),
    }
}

/// For each stretch that covers `time_ms`, returns its last increment up to that time.
fn last_until(stretches: &[Stretch<'_>], time_ms: u64) -> impl Iterator<Item = FileName> {
    let covering = stretches.iter().filter(move |it| it.covers(time_ms));
    covering.filter_map(move |it| it.last_until(time_ms))
}

/// A run of increments without a jump.
#[derive(Clone, Copy, Debug)]
struct Stretch<'a> {
    increments: &'a [FileName],
    first_ms: u64,
    last_ms: u64,
    /// The latest time for which the stretch's last increment is still a valid answer.
    until_ms: u64,
}

impl<'a> Stretch<'a> {
    fn new(increments: &'a [FileName]) -> Option<Self> {
        let first_ms = increments.first()?.time_ms();
        let last_ms = increments.last()?.time_ms();
        Some(Self { increments, first_ms, last_ms, until_ms: last_ms + GAP_MS })
    }

    fn covers(&self, time_ms: u64) -> bool {
        (self.first_ms..=self.until_ms).contains(&time_ms)
    }

    fn last_until(&self, time_ms: u64) -> Option<FileName> {
        self.increments.iter().rfind(|it| it.time_ms() <= time_ms).copied()
    }

    /// Returns whether the clock was wrong for this stretch only. Such a stretch is out of order,
    /// and the gap between its neighbours is about as long as the stretch itself.
    fn is_excursion(&self, before: &Self, next: &Self) -> bool {
        let is_in_order = before.last_ms <= self.first_ms && self.last_ms <= next.first_ms;
        let resumes_at_ms = before.last_ms + (self.last_ms - self.first_ms);
        !is_in_order && (resumes_at_ms..=resumes_at_ms + 2 * GAP_MS).contains(&next.first_ms)
    }
}

/// Returns the stretches that are not excursions. A stretch that precedes an excursion covers only
/// the times before the clock resumes.
fn without_excursions<'a>(stretches: &[Stretch<'a>]) -> Vec<Stretch<'a>> {
    let mut steady: Vec<Stretch<'a>> = Vec::new();
    for (index, stretch) in stretches.iter().enumerate() {
        match (steady.last_mut(), stretches.get(index + 1)) {
            (Some(before), Some(next)) if stretch.is_excursion(before, next) => {
                before.until_ms = before.until_ms.min(next.first_ms.saturating_sub(1));
            }
            _ => steady.push(*stretch),
        }
    }
    steady
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Kind;

    const DAY: u64 = 86_400;

    /// Returns the indexes of the increments that a time may mean, and whether that is certain.
    fn find(times_s: &[u64], time_s: u64) -> (Vec<u64>, bool) {
        let name = |(number, time_s): (u64, &u64)| FileName {
            chain: 1,
            number,
            kind: Kind::RestorePoint { time_ms: time_s * 1000 },
        };
        match place_of(&(0..).zip(times_s).map(name).collect::<Vec<_>>(), time_s * 1000) {
            Place::After(it) => (vec![it.number], true),
            Place::Before => (Vec::new(), true),
            Place::Doubtful(all) => (all.iter().map(|it| it.number).collect(), false),
        }
    }

    #[test]
    fn a_time_never_selects_a_later_instant_and_each_restore_point_can_be_named_r136() {
        let right = [DAY, DAY + 10, DAY + 500, DAY + 510];
        let ahead = [DAY, DAY + 10, 9 * DAY, DAY + 30, DAY + 40];
        let behind = [DAY, DAY + 10, 20, DAY + 30, DAY + 40];
        let set_back = [DAY, DAY + 10, DAY + 20, DAY + 2, DAY + 12, DAY + 300];
        let far_back = [DAY, DAY + 10, 20, 30];
        for (times_s, time_s, indexes, is_certain) in [
            (&right[..], DAY - 1, &[][..], true),
            (&right, DAY + 300, &[1], true),
            (&right, DAY + 505, &[2], true),
            (&ahead, DAY + 25, &[1], true),
            (&ahead, DAY + 35, &[3], true),
            (&ahead, 9 * DAY, &[2], true),
            (&ahead, 9 * DAY + 1, &[2], false),
            (&behind, DAY + 25, &[1], true),
            (&behind, DAY + 45, &[4], true),
            (&behind, 25, &[2], false),
            (&set_back, DAY + 1, &[0], true),
            (&set_back, DAY + 15, &[1, 4], false),
            (&set_back, DAY + 12, &[4], true),
            (&set_back, DAY + 301, &[5], true),
            (&far_back, DAY + 5, &[0], true),
            (&far_back, 25, &[2], false),
            (&far_back, 30, &[3], true),
        ] {
            assert_eq!(find(times_s, time_s), (indexes.to_vec(), is_certain), "{time_s}");
        }
    }
}
