//! The methods of `Store` for maintenance: merges, backups and free disk space.

use std::path::Path;

use crate::append::free_space::Share;
use crate::append::sync_note_writer::Flush;
use crate::background::maintain;
use crate::backup::{BackupReport, OpenBackup};
use crate::error::Result;
use crate::merge::run::{self, MergeReport};
use crate::store::Store;

impl Store {
    /// Merges the data files with the most dead bytes, if there are enough. The background threads do this by themselves.
    ///
    /// # Errors
    /// `Full`: the copies did not fit. `Corrupt`: a file is damaged, and was left unchanged. `Io`,
    /// `Poisoned`, `Closed`.
    pub fn merge(&self) -> Result<Option<MergeReport>> {
        run::run(&self.engine, true)
    }

    /// Does all background work that is due, in the calling thread.
    ///
    /// # Errors
    /// As [`merge`](Self::merge).
    pub fn maintain(&self) -> Result<()> {
        let kept = self.persist_commit_points();
        self.engine.write_sync_note(Flush::Begin);
        // Merge even if storing the commit points failed: a disk that is too full for them needs
        // merges all the more.
        maintain::run(&self.engine, None).and(kept)
    }

    /// Copies the store's current state into the new folder `to` with hard links, while writes
    /// continue. The copy has a new [server id](Self::server_id), and the current commit points.
    ///
    /// # Errors
    /// As [`persist_commit_points`](Self::persist_commit_points); `Io`, for example when the folder is not empty or is on another file
    /// system. What was written until then stays there.
    pub fn backup(&self, to: &Path) -> Result<BackupReport> {
        self.persist_commit_points()?;
        self.begin_backup().seal()?.link(to)
    }

    /// Begins a backup, whose snapshot the caller takes later. Waits for a running merge.
    #[must_use]
    pub fn begin_backup(&self) -> OpenBackup<'_> {
        OpenBackup::new(&self.engine)
    }

    /// Returns how many bytes of the disk puts may still use, without the reserve. Returns `None`
    /// if the free space cannot be read.
    #[must_use]
    pub fn room(&self) -> Option<u64> {
        let free_len = self.engine.disk.free_len().ok()?;
        Some(free_len.saturating_sub(self.engine.config.reserve_len))
    }

    /// Returns whether the last check of the free space found too little for puts.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.engine.log.is_full()
    }

    /// Returns whether less than half of the reserve was free at the last check.
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.engine.log.is_scarce()
    }

    /// Returns how many more bytes of the reserve a kind of write may use. There is no limit unless
    /// the disk [is full](Self::is_full).
    #[must_use]
    pub fn left_of(&self, share: Share) -> u64 {
        if !self.is_full() {
            return u64::MAX;
        }
        self.engine.log.space().left_of(share, &self.engine.config)
    }

    /// Rechecks the free space if the last check found too little. Appends do that themselves; this
    /// is for a caller that stops appending while [`is_full`](Self::is_full).
    ///
    /// # Errors
    /// `Io`: the free space cannot be read.
    pub fn look_for_room(&self) -> Result<()> {
        self.engine.log.look_for_room(&self.engine.log_context())
    }

    /// Checks and returns the disk's free space, which also updates [`is_full`](Self::is_full).
    /// Appends check once per mebibyte; call this to learn sooner that other programs have filled
    /// or freed the disk.
    ///
    /// # Errors
    /// `Io`: the free space cannot be read.
    pub fn free_len(&self) -> Result<u64> {
        self.engine.log.free_len(&self.engine.log_context())
    }

    /// Releases about `len` bytes of the store's preallocated space, so that the caller can write
    /// its own files in the same folder on a full disk. Returns whether any were released. The
    /// space is preallocated again once it is free.
    #[must_use]
    pub fn give_up_room(&self, len: u64) -> bool {
        self.engine.disk.give_up_room(len)
    }
}
