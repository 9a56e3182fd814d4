//! Writing: append records to the log, wait until they are durable, and publish them to readers.

use std::sync::atomic::Ordering;

use crate::append::batch::{Appended, Batch, Prepared};
use crate::append::durability::Position;
use crate::config::{Config, SyncPolicy};
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::format::manifest::Version;
use crate::format::record::Head;
use crate::reserved::is_reserved;
use crate::store::Store;
use crate::write::{Op, Write};

/// The most bytes one batch may have, so that offsets stay within 32 bits.
const BATCH_LEN_MAX: usize = 1 << 30;

impl Engine {
    /// Raises the manifest's version if the writes need that, and appends them.
    fn append(&self, prepared: Prepared) -> Result<Appended> {
        self.raise_version(prepared.batch.version)?;
        self.log.append(prepared.batch, &self.log_context())
    }

    /// Raises the manifest's version to `version`, unless it is already that high.
    #[inline]
    pub(crate) fn raise_version(&self, version: Version) -> Result<()> {
        if version as u8 > self.version.load(Ordering::Relaxed) {
            self.health.check()?;
            let raised = self.lock_manifest().raise_version(version);
            self.health.poison_on_failure(raised)?;
            self.version.fetch_max(version as u8, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Appends one record that was accepted earlier, and may therefore use the reserve of a full
    /// disk.
    pub(crate) fn append_from_reserve(&self, head: &Head<'_>, value: &[u8]) -> Result<Appended> {
        let mut prepared = Prepared::none();
        prepared.batch.push_record(head, value);
        prepared.use_reserve();
        self.append(prepared)
    }
}

impl Store {
    /// Permanently raises the folder to the newest version, whatever its records need. Earlier
    /// releases of this library then refuse to open the folder, and its later backups.
    ///
    /// # Errors
    /// `Full`, `Exhausted`, `Poisoned`, `Closed`: nothing was done. `Io`: it may have been done.
    pub fn exclude_older_programs(&self) -> Result<()> {
        self.engine.raise_version(Version::LevelTen)
    }

    /// Appends `writes` to the log, with one write to the file. Readers see them after [`publish`](Self::publish). They are durable when
    /// [`durable`](Self::durable) has reached their position.
    ///
    /// # Errors
    /// `Full`, `Limit`, `NoSlot`, `Poisoned`, `Closed`: nothing was done. `Io`: the records may
    /// take effect at the next recovery.
    pub fn append(&self, writes: &[Write<'_>]) -> Result<Appended> {
        self.append_prepared(self.prepare(writes)?)
    }

    /// Encodes `writes`, without taking the append lock or touching a file.
    ///
    /// # Errors
    /// `Limit`, `NoSlot`.
    pub fn prepare(&self, writes: &[Write<'_>]) -> Result<Prepared> {
        let len = self.check_limits(writes)?;
        let mut prepared = Prepared { batch: Batch::with_capacity(writes.len(), len) };
        self.encode(&mut prepared, writes)?;
        Ok(prepared)
    }

    /// Encodes `writes` after those in `prepared`, reusing its buffers.
    ///
    /// # Errors
    /// As [`prepare`](Self::prepare).
    pub fn prepare_behind(&self, mut prepared: Prepared, writes: &[Write<'_>]) -> Result<Prepared> {
        prepared.batch.reserve(writes.len(), self.check_limits(writes)?);
        self.encode(&mut prepared, writes)?;
        Ok(prepared)
    }

    /// Encodes one more write after those in `prepared`, as [`prepare`](Self::prepare) does.
    ///
    /// # Errors
    /// As [`prepare`](Self::prepare). `prepared` is then unchanged.
    pub fn prepare_more(&self, prepared: &mut Prepared, write: &Write<'_>) -> Result<()> {
        let writes = std::slice::from_ref(write);
        self.check_limits(writes)?;
        self.encode(prepared, writes)
    }

    fn encode(&self, prepared: &mut Prepared, writes: &[Write<'_>]) -> Result<()> {
        for of_slot in writes.chunk_by(|one, next| one.slot == next.slot) {
            let Some(first) = of_slot.first() else { continue };
            let (generation, slot) = self.engine.keydir.lock_living(first.slot)?;
            if slot.table.is_full() {
                let max = slot.table.memory_len() as u64;
                return Err(Error::Limit { what: "slot", len: max, max });
            }
            drop(slot);
            for write in of_slot {
                prepared.batch.push(write, generation);
            }
        }
        Ok(())
    }

    /// Appends prepared writes as [`append`](Self::append) does. A record of a slot that was dropped in between is
    /// written and never becomes visible.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn append_prepared(&self, prepared: Prepared) -> Result<Appended> {
        self.engine.append(prepared)
    }

    /// Checks each write against the limits, and returns the bytes of keys and values.
    fn check_limits(&self, writes: &[Write<'_>]) -> Result<usize> {
        let config = &self.engine.config;
        let mut total_len = 0_usize;
        for write in writes {
            let value = match write.op {
                Op::Put(value) => value,
                Op::Delete | Op::Request => &[],
            };
            let value_len = value.len();
            total_len = total_len.saturating_add(write.key.len()).saturating_add(value_len);
            let (key_len_max, value_len_max) = match is_reserved(write.key) {
                true => (Config::KEY_LEN_CEILING, Config::VALUE_LEN_CEILING),
                false if is_reserved(value) => (config.key_len_max, Config::VALUE_LEN_CEILING),
                false => (config.key_len_max, config.value_len_max),
            };
            for (what, len, max) in [
                ("key", write.key.len(), key_len_max),
                ("value", value_len, value_len_max),
                ("batch", total_len, BATCH_LEN_MAX),
            ] {
                if len > max {
                    return Err(Error::Limit { what, len: len as u64, max: max as u64 });
                }
            }
        }
        Ok(total_len)
    }

    /// Makes appended records visible to readers. If a key has a record with a higher lsn already, that one stays (R1). The
    /// caller must know that the records are committed.
    pub fn publish(&self, appended: Appended) {
        for info in appended.records() {
            self.engine.publish(&info, &appended.file);
        }
        appended.file.sub_unpublished(appended.count() as u64);
    }

    /// Makes appended records visible as [`publish`](Self::publish) does, and raises their slots'
    /// commit points to them. No other record of these slots may be pending, or arrive later with a
    /// lower lsn. Returns the buffers for reuse.
    pub fn publish_committed(&self, appended: Appended) -> Prepared {
        let mut has_risen = false;
        for info in appended.records() {
            has_risen |= self.engine.publish_committed(&info, &appended.file);
        }
        appended.file.sub_unpublished(appended.count() as u64);
        if has_risen {
            self.engine.background.note_commit_points();
        }
        appended.into_empty()
    }

    /// Waits until `appended` is as durable as [`Config::sync`](crate::Config::sync) says, and publishes it (R3: no success before that).
    ///
    /// # Errors
    /// `Io` and `Poisoned`: the sync failed. The records are not published, but may take effect at
    /// the next recovery.
    pub fn commit(&self, appended: Appended) -> Result<()> {
        match self.engine.config.sync {
            SyncPolicy::Always => self.wait_durable(appended.position())?,
            SyncPolicy::Interval(_) | SyncPolicy::Never => {}
        }
        self.publish(appended);
        Ok(())
    }

    /// Makes everything appended before the call durable, and returns the durable position.
    ///
    /// # Errors
    /// `Io`: the sync failed, and the store accepts no more writes. `Poisoned`: a write or sync
    /// failed earlier. `Full`: there was no space for a commit point that had to be
    /// [kept](Self::keep_commit_point); a retry may help.
    pub fn sync(&self) -> Result<Position> {
        self.engine.sync()
    }

    /// Returns the position of the log's end.
    #[must_use]
    pub fn appended(&self) -> Position {
        self.engine.durability.appended()
    }

    /// Returns how far the log is durable.
    #[must_use]
    pub fn durable(&self) -> Position {
        self.engine.durability.durable()
    }

    /// Waits until the log is durable up to `at`. Threads that wait together share one sync.
    ///
    /// # Errors
    /// As [`sync`](Self::sync).
    pub fn wait_durable(&self, at: Position) -> Result<()> {
        self.engine.wait_durable(at)
    }
}
