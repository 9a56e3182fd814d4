//! Upkeep: merges, backups and room on the disk.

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
    /// `Full`: it did not fit. `Corrupt`: a file is damaged; it stays as it is. `Io`, `Poisoned`, `Closed`.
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
        // A full disk that has no room for commit points needs its merges all the more.
        maintain::run(&self.engine, None).and(kept)
    }

    /// Makes a copy of the store, as it is now, in the new folder `to`, by hard links, while writes go on. The copy has
    /// another [server id](Self::server_id), and the commit points of now.
    ///
    /// # Errors
    /// As [`persist_commit_points`](Self::persist_commit_points); `Io`, for example when the folder is not empty or is on another file
    /// system. What was written until then stays there.
    pub fn backup(&self, to: &Path) -> Result<BackupReport> {
        self.persist_commit_points()?;
        self.begin_backup().seal()?.link(to)
    }

    /// Begins a backup whose moment the caller chooses. It waits for a running merge.
    #[must_use]
    pub fn begin_backup(&self) -> OpenBackup<'_> {
        OpenBackup::new(&self.engine)
    }

    /// Returns how many bytes puts may still take of the disk, beside the reserve; `None` if the disk does not tell.
    #[must_use]
    pub fn room(&self) -> Option<u64> {
        let free_len = self.engine.disk.free_len().ok()?;
        Some(free_len.saturating_sub(self.engine.config.reserve_len))
    }

    /// Returns whether the last append that looked at the free space found too little for puts.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.engine.log.is_full()
    }

    /// Returns whether the last look at the free space found not even half of the reserve.
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.engine.log.is_scarce()
    }

    /// Returns how many more bytes a kind of write may take of the reserve. There is no limit unless
    /// the disk [is full](Self::is_full).
    #[must_use]
    pub fn left_of(&self, share: Share) -> u64 {
        if !self.is_full() {
            return u64::MAX;
        }
        self.engine.log.space().left_of(share, &self.engine.config)
    }

    /// Looks at the free space again if the last look found too little. Appends look by themselves; this is for a caller
    /// who appends nothing while [`is_full`](Self::is_full).
    ///
    /// # Errors
    /// `Io`: the free space cannot be told.
    pub fn look_for_room(&self) -> Result<()> {
        self.engine.log.look_for_room(&self.engine.log_context())
    }

    /// Looks how much is free on the disk, by which [`is_full`](Self::is_full) goes. Appends look every mebibyte; this is for who
    /// wants to know sooner that others fill the disk, or free it.
    ///
    /// # Errors
    /// `Io`: the free space cannot be told.
    pub fn free_len(&self) -> Result<u64> {
        self.engine.log.free_len(&self.engine.log_context())
    }

    /// Gives up about `len` bytes of what is held on the disk, so that files of the caller's in the same folder can be written on a
    /// full one. Returns whether there was any; it is held again when there is room.
    #[must_use]
    pub fn give_up_room(&self, len: u64) -> bool {
        self.engine.disk.give_up_room(len)
    }
}
