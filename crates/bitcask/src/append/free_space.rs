//! Divides the free space of a disk that is full, or nearly so (R8, R65).
//!
//! Some writes may go on in the reserve, each kind up to its [`Share`]. Shares are parts of what the
//! store really has: the free bytes, and those by which its files have grown since the disk became
//! full. So they also exist when another program has taken most of the reserve.
//!
//! ```text
//! full ├── copies ──┤
//!      ├── drains ───────────────┤
//!      ├── what other servers count on ───────┤
//!      ├── deletes and merges ─────────────────────────────┤ no byte is free
//! ```
//!
//! A merge needs space for the live records of a whole file. So files get shorter as the disk fills.
//!
//! Near the reserve, merges take any file of which a fifth is dead, and new files end at an eighth
//! of the free reserve. Otherwise the share of drains would be used up before a merge begins, or
//! the dead bytes would lie in a file that is too large to merge.

use crate::config::Config;

/// What is left to the manifest on a full disk, at most: ten edits of the largest everyday kind.
/// A merge of files without live records needs no more.
const LAST_LEN_MAX: u64 = 1 << 20;

/// So many short files fit into the free part of the reserve.
const SHORT_FILE_PART: u64 = 8;
/// Each new file costs three syncs.
const SHORT_FILE_LEN_MIN: u64 = 128 << 10;
/// A store that stays nearly full has about so many short files at most. Each needs a descriptor.
const SHORT_FILE_COUNT_MAX: u64 = 256;

/// A kind of write that may use a part of a full disk's reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Share {
    /// Copies of slots that the server is given: a quarter.
    Copies,
    /// Writes that work a backlog off, such as pops: half.
    Drains,
    /// Records that another server has in its log, or has been promised: three quarters.
    Promised,
}

/// The result of the last look at the free space.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FreeSpace {
    free_len: u64,
    files_len: u64,
    /// The least that the data files have had since the disk became full.
    full_files_len: Option<u64>,
    /// What the running merge writes at most.
    pub(super) merging_len: u64,
    /// Not even half of the reserve is free.
    pub(super) is_scarce: bool,
    /// Less than a full file is free beside the reserve: too little to let dead bytes wait.
    pub(crate) is_tight: bool,
    /// Less than half a reserve is free beside the reserve.
    pub(crate) is_nearly_full: bool,
}

/// Returns the bytes that no append may take.
pub(super) fn last_len(config: &Config) -> u64 {
    (config.reserve_len / 64).min(LAST_LEN_MAX)
}

impl FreeSpace {
    /// Notes the free bytes and those of all data files, before `len` more are appended.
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
            // A merge gives back what it takes, and is no reason to fail a primary.
            Share::Promised => {
                (whole_len.saturating_add(self.merging_len) / 4 * 3).saturating_sub(used_len)
            }
        }
    }

    /// Returns the length at which the growing file is sealed, so that a merge can take it.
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

    /// Returns the most that a merge may copy. It leaves an eighth to the writes that are under way.
    pub(crate) fn merge_len_max(&self) -> u64 {
        if self.is_tight { self.free_len - self.free_len / 8 } else { u64::MAX }
    }
}
