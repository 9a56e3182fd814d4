//! Divides the free space of a disk that is full, or nearly so (R8, R65).
//!
//! A disk counts as full when only its *reserve* is free. Some kinds of writes may continue in the
//! reserve, each up to its quota ([`Share`]). Quotas are fractions of the space that the store
//! actually has: the free bytes, plus the bytes by which its files have grown since the disk became
//! full. So the quotas also exist when another program has taken most of the reserve.
//!
//! ```text
//! full ├── copies ──┤
//!      ├── drains ───────────────┤
//!      ├── what other servers count on ───────┤
//!      ├── deletes and merges ─────────────────────────────┤ no byte is free
//! ```
//!
//! A merge needs space for the live records of a whole file. So the fuller the disk, the sooner the
//! active file is sealed.
//!
//! When free space nears the reserve, merges take any file that is at least one fifth dead, and new
//! files end at an eighth of the free reserve. Otherwise the quota of drains would be used up
//! before a merge begins, or the dead bytes would lie in a file that is too large to merge.

use crate::config::Config;

/// The most space that is set aside for the manifest on a full disk: ten edits of the largest
/// routine kind. A merge of files without live records needs no more than this.
const LAST_LEN_MAX: u64 = 1 << 20;

/// The number of short files that fit into the free part of the reserve.
const SHORT_FILE_PART: u64 = 8;
/// The minimum length of a short file, because each new file costs three syncs.
const SHORT_FILE_LEN_MIN: u64 = 128 << 10;
/// The approximate limit on short files in a store that stays nearly full. Each file needs a
/// descriptor.
const SHORT_FILE_COUNT_MAX: u64 = 256;

/// A kind of write that may use a part of a full disk's reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Copies of slots that are assigned to this server. They may use a quarter.
    Copies,
    /// Writes that drain a backlog, such as pops. They may use half.
    Drains,
    /// Records that another server has in its log, or has been promised. They may use three
    /// quarters.
    Promised,
}

/// The result of the last check of the free space.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FreeSpace {
    free_len: u64,
    files_len: u64,
    /// The smallest total length of the data files since the disk became full. Growth beyond this
    /// length counts against the quotas. `None` while the disk is not full.
    full_files_len: Option<u64>,
    /// The most bytes that the running merge will write.
    pub(super) merging_len: u64,
    /// Whether less than half of the reserve is free.
    pub(super) is_scarce: bool,
    /// Whether less than one full file is free beyond the reserve. Dead bytes must then be
    /// reclaimed without delay.
    pub(crate) is_tight: bool,
    /// Whether the free space is less than one and a half times the reserve.
    pub(crate) is_nearly_full: bool,
}

/// Returns how many bytes are set aside for the manifest. No append may use them.
pub(super) fn last_len(config: &Config) -> u64 {
    (config.reserve_len / 64).min(LAST_LEN_MAX)
}

impl FreeSpace {
    /// Records the free bytes and the total length of the data files, just before `len` more bytes
    /// are appended.
    pub(super) fn note(&mut self, free_len: u64, files_len: u64, len: u64, config: &Config) {
        let reserve_len = config.reserve_len;
        self.free_len = free_len.saturating_sub(len);
        self.files_len = files_len.saturating_add(len);
        self.is_scarce = free_len < (reserve_len / 2).saturating_add(len);
        self.is_tight = free_len < reserve_len.saturating_add(config.file_len_max);
        self.is_nearly_full = free_len < reserve_len.saturating_add(reserve_len / 2);
        let is_full = free_len < reserve_len.saturating_add(len);
        let least_len = self.full_files_len.unwrap_or(u64::MAX).min(self.files_len);
        self.full_files_len = is_full.then_some(least_len);
    }

    /// Returns whether less than the reserve is free.
    pub(crate) fn is_full(&self) -> bool {
        self.full_files_len.is_some()
    }

    /// Returns how many more bytes a kind of write may append. Only a full disk sets a limit.
    pub(crate) fn left_of(&self, share: Share, config: &Config) -> u64 {
        let Some(full_files_len) = self.full_files_len else { return u64::MAX };
        let used_len = self.files_len - full_files_len;
        let free_len = self.free_len.saturating_sub(last_len(config));
        let whole_len = free_len.saturating_add(used_len);
        let beside_merge_len = free_len.saturating_sub(self.merging_len) / 2;
        match share {
            Share::Drains if mutant!("drains take the whole reserve") => self.free_len,
            Share::Copies => (whole_len / 4).saturating_sub(used_len).min(beside_merge_len),
            Share::Drains => (whole_len / 2).saturating_sub(used_len).min(beside_merge_len),
            // Count the running merge's space as available. That space is freed again, so a merge
            // must not cause a primary to fail.
            Share::Promised => {
                (whole_len.saturating_add(self.merging_len) / 4 * 3).saturating_sub(used_len)
            }
        }
    }

    /// Returns the length at which the active file is sealed, so that it can be merged.
    pub(crate) fn file_len_max(&self, config: &Config) -> u64 {
        if !self.is_tight || config.reserve_len == 0 || mutant!("long files on a full disk") {
            return config.file_len_max;
        }
        let len = if self.is_full() {
            self.free_len / SHORT_FILE_PART
        } else {
            (config.reserve_len / SHORT_FILE_PART).max(self.files_len / SHORT_FILE_COUNT_MAX)
        };
        len.max(SHORT_FILE_LEN_MIN).min(config.file_len_max)
    }

    /// Returns the most bytes that a merge may copy. An eighth of the free space is left for writes
    /// in progress.
    pub(crate) fn merge_len_max(&self) -> u64 {
        if self.is_tight { self.free_len - self.free_len / 8 } else { u64::MAX }
    }
}
