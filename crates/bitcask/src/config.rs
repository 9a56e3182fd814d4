//! The settings of a store, with their defaults.

use std::time::Duration;

use crate::clock::Clock;
use crate::error::{Error, Result};
use crate::merge::trigger::Trigger;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

/// When a finished write is durable: safe from a power cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Before the write returns. A power cut loses no finished write.
    Always,
    /// At most this long after the write returns. A power cut loses the writes of the last interval at most.
    /// A crash of the process loses none.
    Interval(Duration),
    /// When the operating system writes it. A power cut may lose recent writes. A crash of the process loses none.
    Never,
}

/// How merges remove dead bytes: overwritten and deleted records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergeConfig {
    /// Merges run when this percentage of all data bytes is dead. The dead bytes must also amount
    /// to half a data file, unless the disk is short of space.
    ///
    /// While more than a mebibyte per second is written, the threshold is two thirds higher, up to
    /// 50 %. That saves copying: a merge then copies one live record per dead record, instead of
    /// two or three.
    pub dead_percent: u8,
    /// The bytes per second that merges read. They read four times as fast when the dead bytes
    /// reach 1.5 times the merge threshold, and sixteen times as fast at twice the threshold,
    /// because a full disk is worse than a busy disk.
    pub rate: u64,
    /// Merges combine small data files (under an eighth of a full one) when there are this many.
    /// Each restart leaves one small file.
    pub small_file_count: usize,
}

/// The limit to which a busy store raises its merge threshold. Waiting for more dead bytes than
/// this no longer pays.
const BUSY_DEAD_PERCENT_MAX: u8 = 50;

impl MergeConfig {
    fn dead_percent(&self, is_busy: bool) -> u8 {
        let raised = self.dead_percent.saturating_add(self.dead_percent / 3 * 2);
        match is_busy {
            true => raised.min(BUSY_DEAD_PERCENT_MAX).max(self.dead_percent),
            false => self.dead_percent,
        }
    }
}

impl Default for MergeConfig {
    fn default() -> Self {
        Self { dead_percent: 30, rate: 64 * MIB, small_file_count: 8 }
    }
}

/// The settings of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// When writes become durable.
    pub sync: SyncPolicy,
    /// The length in bytes at which the store ends a data file and begins the next.
    pub file_len_max: u64,
    /// The longest key, in bytes.
    pub key_len_max: usize,
    /// The longest value, in bytes.
    pub value_len_max: usize,
    /// The most memory for the cache of records, in bytes. All slots share it. 0 switches the cache off.
    pub cache_len: usize,
    /// Bytes of the disk that are kept free for deletes and merges. The store refuses puts when less is free.
    pub reserve_len: u64,
    /// How merges remove dead bytes.
    pub merge: MergeConfig,
    /// Whether the store has background threads for syncs, hint files and merges. Without them, the caller runs
    /// [`Store::maintain`](crate::Store::maintain). Tests do so, to be deterministic.
    pub has_background: bool,
    /// The clock that decides when values expire.
    pub clock: Clock,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            sync: SyncPolicy::Always,
            file_len_max: 128 * MIB,
            key_len_max: 1024,
            value_len_max: 16 << 20,
            cache_len: 256 << 20,
            reserve_len: 64 * MIB,
            merge: MergeConfig::default(),
            has_background: true,
            clock: Clock::default(),
        }
    }
}

impl Config {
    /// The largest `file_len_max`. Offsets still fit in 32 bits if one more batch follows this
    /// length.
    pub const FILE_LEN_CEILING: u64 = 2048 * MIB;
    /// The largest `key_len_max`: the record header has 16 bits for it.
    pub const KEY_LEN_CEILING: usize = u16::MAX as usize;
    /// The largest `value_len_max`: a record's length has 28 bits in the keydir.
    pub const VALUE_LEN_CEILING: usize = 128 << 20;

    /// Returns the threshold of dead bytes that starts a merge now. A background merge that is not
    /// urgent also needs half a file of dead bytes. Otherwise a small store that is constantly
    /// overwritten would be constantly copied.
    pub(crate) fn merge_trigger(&self, is_busy: bool, is_urgent: bool) -> Trigger {
        let can_wait = self.has_background && !is_urgent;
        let dead_len_min = if can_wait { self.file_len_max / 2 } else { 0 };
        Trigger { dead_percent: self.merge.dead_percent(is_busy), dead_len_min }
    }

    /// Checks that the settings fit the format.
    pub(crate) fn check(&self) -> Result<()> {
        let rows = [
            ("file_len_max", self.file_len_max, Self::FILE_LEN_CEILING),
            ("key_len_max", self.key_len_max as u64, Self::KEY_LEN_CEILING as u64),
            ("value_len_max", self.value_len_max as u64, Self::VALUE_LEN_CEILING as u64),
        ];
        for (what, len, max) in rows {
            if len > max {
                return Err(Error::Limit { what, len, max });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_store_raises_its_merge_threshold_up_to_50_percent() {
        for (dead_percent, busy) in [(30, 50), (1, 1), (12, 20), (40, 50), (50, 50), (95, 95)] {
            let config = MergeConfig { dead_percent, ..MergeConfig::default() };
            assert_eq!(
                (config.dead_percent(false), config.dead_percent(true)),
                (dead_percent, busy)
            );
        }
    }
}
