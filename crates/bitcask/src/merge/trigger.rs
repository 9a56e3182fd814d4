//! Decides when dead bytes are worth a merge, how much one merge takes, and how fast merges run.

/// How many dead bytes start a merge.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trigger {
    /// The percentage of dead bytes in all data files.
    pub(crate) dead_percent: u8,
    /// The least number of dead bytes.
    pub(crate) dead_len_min: u64,
}

/// How many times faster than [`rate`](crate::MergeConfig::rate) merges run when the dead bytes are
/// at 1.5 times the trigger.
const SPEEDUP: f64 = 4.0;
/// The speedup when the dead bytes are at twice the trigger. That is as fast as a disk can write.
pub(crate) const SPEEDUP_MAX: f64 = SPEEDUP * SPEEDUP;
/// For the speedup, a trigger above this percentage counts as this percentage. Otherwise the dead
/// bytes could never reach twice the trigger.
const SPEEDUP_TRIGGER_MAX: u8 = 45;

/// How many bytes there are in all data files, and how many of them are dead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SpaceUsage {
    len: u64,
    dead_len: u64,
}

impl SpaceUsage {
    /// Adds up files, each given as its length and its dead bytes.
    pub(crate) fn of(files: impl Iterator<Item = (u64, u64)>) -> Self {
        files.fold(Self::default(), |sum, (len, dead_len)| Self {
            len: sum.len + len,
            dead_len: sum.dead_len + dead_len,
        })
    }

    /// Returns whether there are enough dead bytes to start a merge.
    pub(crate) fn has_reached(&self, trigger: Trigger) -> bool {
        self.dead_len >= trigger.dead_len_min.max(1)
            && self.dead_len * 100 >= self.len * u64::from(trigger.dead_percent)
    }

    pub(crate) fn total_len(&self) -> u64 {
        self.len
    }

    pub(crate) fn live_len(&self) -> u64 {
        self.len.saturating_sub(self.dead_len)
    }

    /// Returns how many times faster than usual merges run: 1 up to the trigger, [`SPEEDUP`] at one and a half times as many dead bytes, and
    /// [`SPEEDUP_MAX`] at twice as many.
    pub(crate) fn speedup(&self, trigger: Trigger) -> f64 {
        let percent = trigger.dead_percent.clamp(1, SPEEDUP_TRIGGER_MAX);
        let waited_for =
            (self.len as f64 * f64::from(percent) / 100.0).max(trigger.dead_len_min as f64);
        let over = (self.dead_len as f64 / waited_for.max(1.0) - 1.0) / 0.5;
        SPEEDUP.powf(over.clamp(0.0, 2.0))
    }
}

/// One merge copies at most an eighth of all live bytes, because its copies need space beside the
/// old files. The active file is sealed at the same length when there are enough dead bytes for a
/// merge.
const LIVE_PART: u64 = 8;
/// The lower limit on the bytes that one merge may copy. A sync and a manifest edit per 4 MiB cost
/// little.
const MERGE_LEN_MIN: u64 = 4 << 20;

/// Returns the target length of data files, which is also the most live bytes that one merge takes.
/// It applies to a store with `live_len` live bytes whose dead bytes have passed the trigger.
pub(crate) fn merge_len(live_len: u64, file_len_max: u64) -> u64 {
    (live_len / LIVE_PART).max(MERGE_LEN_MIN).min(file_len_max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_speedup_grows_between_the_trigger_and_twice_the_trigger() {
        let trigger = |dead_percent| Trigger { dead_percent, dead_len_min: 0 };
        for (dead_len, speedup) in
            [(0, 1.0), (30, 1.0), (45, SPEEDUP), (60, SPEEDUP_MAX), (100, SPEEDUP_MAX)]
        {
            let space_usage = SpaceUsage { len: 100, dead_len };
            assert!((space_usage.speedup(trigger(30)) - speedup).abs() < 1e-9, "{dead_len}");
            assert_eq!(space_usage.has_reached(trigger(30)), dead_len >= 30);
            assert_eq!(space_usage.live_len(), 100 - dead_len);
        }
        let between = SpaceUsage { len: 1000, dead_len: 375 }.speedup(trigger(30));
        assert!((between - 2.0).abs() < 1e-9, "{between}");
        assert!(
            !SpaceUsage::default().has_reached(trigger(0))
                && SpaceUsage::default().speedup(trigger(0)) >= 1.0
        );
        assert!(
            (SpaceUsage { len: 100, dead_len: 90 }.speedup(trigger(95)) - SPEEDUP_MAX).abs() < 1e-9
        );
    }

    #[test]
    fn a_small_store_merges_at_the_minimum_of_dead_bytes_and_speeds_up_only_above_it() {
        let trigger = Trigger { dead_percent: 30, dead_len_min: 64 };
        for (dead_len, is_over, speedup) in
            [(63, false, 1.0), (64, true, 1.0), (96, true, SPEEDUP), (128, true, SPEEDUP_MAX)]
        {
            let space_usage = SpaceUsage { len: dead_len + 2, dead_len };
            assert_eq!(space_usage.has_reached(trigger), is_over, "{dead_len}");
            assert!((space_usage.speedup(trigger) - speedup).abs() < 1e-9, "{dead_len}");
        }
    }
}
