//! Stores what a server must know at a restart besides its records: its cluster, the last map, and
//! whether it may have lost acknowledged writes.
//!
//! ```text
//! <dir>/cluster/about   one line of JSON: the cluster's number and shape, how the last run ended, and unfinished copies
//! <dir>/cluster/map     <crc32 of the rest, 8 hexadecimal digits> <the whole map as one Delta, JSON>
//! <dir>/cluster/log     the same for each change since, a line each
//! <dir>/cluster/ecs     one line of JSON: the ECS's generation and nodes. A single ECS that was never rebuilt needs none
//! ```
//!
//! `map` and `log` are a [`journal`], and `about` is replaced as a whole. Each change is synced
//! before it is in force (R9: a server stores a map before it acts on it). Changes in the log that
//! the map already contains have no effect. A damaged last line is dropped, because the ECS sends
//! that change again. Any other damage prevents the start.
//!
//! **Is the server's copy complete?** Yes, if it synced before each reply (`--sync always`), or if
//! it was shut down properly. It is also complete if the computer has not been restarted since,
//! because written data survives the end of a process. Linux's boot id shows that. After a loss,
//! `about` records the loss until the server has reported it to the ECS by registering.
//!
//! **A full disk** prevents neither a start nor a new map: the store frees some of its reserve
//! ([`with_freed_space`]). If the store has no reserve left, the log is rewritten in place, and a
//! start keeps the old `about` if its contents are still true.
//!
//! The map is not in the storage engine's log, because a backup must not contain another server's
//! map.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use bitcask::Store;
use cluster::leader_search::KnownGroup;
use cluster::lines::Welcome;
use cluster::{Delta, Guarded, Map, UnfinishedCopy, Version};
use journal::Journal;
use serde::{Deserialize, Serialize};

use crate::metrics::sync_times::timed;

/// The journal's settings. The log can hold several hundred changes of a busy reconfiguration.
const JOURNAL: journal::Options =
    journal::Options { snapshot: "map", log_len_max: 4 << 20, sync: timed };

/// How many bytes the store frees at a time for the metadata: enough for a map of thousands of
/// servers.
pub(super) const FREED_LEN: u64 = 1 << 20;

/// The file in which Linux keeps the id of the current boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Why the metadata is not usable.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    /// A file cannot be read or written.
    #[error("cannot use {path}: {cause}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// The file is damaged.
    #[error("{path} is damaged in line {line}: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong with the line.
        what: String,
    },
    /// The server's own threads cannot be started.
    #[error("cannot start a thread: {cause}")]
    Thread {
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
}

impl From<journal::Error> for MetadataError {
    fn from(error: journal::Error) -> Self {
        match error {
            journal::Error::Io { path, cause, .. } => Self::Io { path, cause },
            journal::Error::Damaged { path, line, what } => {
                Self::Damaged { path, line, what: what.to_owned() }
            }
        }
    }
}

impl MetadataError {
    /// Returns whether the disk is full.
    fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        match self {
            Self::Io { cause, .. } => matches!(cause.kind(), StorageFull | QuotaExceeded),
            Self::Damaged { .. } | Self::Thread { .. } => false,
        }
    }
}

/// Runs `action`, and repeats it as long as the disk is full and the store can free space. `action`
/// must be repeatable.
pub(crate) fn with_freed_space<T>(
    store: &Store,
    mut action: impl FnMut() -> Result<T, MetadataError>,
) -> Result<T, MetadataError> {
    loop {
        match action() {
            Err(error) if error.is_full() && store.give_up_room(FREED_LEN) => {}
            done => return done,
        }
    }
}

/// The contents of the file `about`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AboutFile {
    /// The cluster's number.
    #[serde(with = "hex")]
    pub(super) cluster: u128,
    /// Number of slots of the ring.
    pub(super) slot_count: u16,
    /// The configured number of members of a slot.
    pub(super) replica_count: usize,
    /// The computer's boot id when the server last started.
    pub(super) boot: String,
    /// Whether the last run synced each write before its reply.
    pub(super) is_synced: bool,
    /// Whether the last run was shut down properly.
    pub(super) is_clean: bool,
    /// Whether an earlier run may have lost acknowledged writes, and the ECS does not know of it
    /// yet. In the file it is `owes`.
    #[serde(rename = "owes")]
    pub(super) has_unreported_loss: bool,
    /// The copies of slots whose transfer was unfinished at the last start. They lack records,
    /// which the next map would hide (R101).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unfinished: Vec<UnfinishedCopy>,
}

/// Writes the cluster's number as 32 hexadecimal digits, because JSON's numbers cannot hold 128
/// bits.
mod hex {
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(value: &u128, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&format_args!("{value:032x}"))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u128, D::Error> {
        let text = String::deserialize(from)?;
        u128::from_str_radix(&text, 16).map_err(serde::de::Error::custom)
    }
}

/// The stored metadata of a server.
#[derive(Debug)]
pub struct Metadata {
    dir: PathBuf,
    pub(super) about: AboutFile,
    map: Map,
    journal: Journal,
}

/// What the folder `cluster` contains.
struct Stored {
    about: AboutFile,
    map: Map,
    /// The bytes of the log without a torn tail.
    log_len: u64,
}

impl Stored {
    fn read(dir: &Path) -> Result<Option<Self>, MetadataError> {
        let path = dir.join("about");
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(cause) => return Err(MetadataError::Io { path, cause }),
        };
        let about: AboutFile = serde_json::from_str(text.trim_end()).map_err(|error| {
            MetadataError::Damaged { path: path.clone(), line: 1, what: error.to_string() }
        })?;
        let mut map = Map::new(about.slot_count, about.replica_count);
        let snapshot = dir.join(JOURNAL.snapshot);
        if snapshot.exists() {
            apply(&snapshot, &journal::read_snapshot(&snapshot)?, &mut map)?;
        }
        let log = dir.join(journal::LOG);
        let lines = journal::read_log(&log, true)?;
        apply(&log, &lines.texts, &mut map)?;
        Ok(Some(Self { about, map, log_len: lines.len }))
    }
}

impl Metadata {
    /// Returns whether `dir` is the folder of a server that has been in a cluster. Deletes the
    /// metadata of a cluster that never accepted the server.
    ///
    /// # Errors
    /// [`MetadataError`].
    pub fn belongs_to_member(dir: &Path) -> Result<bool, MetadataError> {
        let metadata = match Self::open(dir) {
            Ok(Some(metadata)) if !metadata.has_map() => metadata,
            Ok(None) => return Ok(false),
            Ok(Some(_)) | Err(MetadataError::Damaged { .. }) => return Ok(true),
            Err(error) => return Err(error),
        };
        let removed = fs::remove_dir_all(&metadata.dir);
        removed.map(|()| false).map_err(|cause| MetadataError::Io { path: metadata.dir, cause })
    }

    /// Returns whether there is a map, which means that the server has registered.
    pub fn has_map(&self) -> bool {
        self.map.version() > Version(0)
    }

    /// Reads the metadata and map in `dir`, or returns `None` if there are none.
    ///
    /// # Errors
    /// [`MetadataError`].
    pub(crate) fn open(dir: &Path) -> Result<Option<Self>, MetadataError> {
        let dir = dir.join("cluster");
        let Some(Stored { about, map, log_len }) = Stored::read(&dir)? else { return Ok(None) };
        let mut journal = Journal::open(&dir, log_len, JOURNAL)?;
        journal.rewrite(|| snapshot_of(&map))?;
        Ok(Some(Self { dir, about, map, journal }))
    }

    /// Returns the map in `dir`, if there is one. Changes no file.
    pub(crate) fn read_map(dir: &Path) -> Result<Option<Map>, MetadataError> {
        Ok(Stored::read(&dir.join("cluster"))?.map(|stored| stored.map))
    }

    /// Creates the metadata for the cluster that welcomed this server.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn create(dir: &Path, welcome: &Welcome) -> Result<Self, MetadataError> {
        let dir = dir.join("cluster");
        fs::create_dir_all(&dir).map_err(|cause| MetadataError::Io { path: dir.clone(), cause })?;
        let about = AboutFile {
            cluster: welcome.cluster,
            slot_count: welcome.slot_count,
            replica_count: welcome.replica_count,
            boot: boot_id(),
            is_synced: true,
            is_clean: true,
            has_unreported_loss: false,
            unfinished: Vec::new(),
        };
        let map = Map::new(about.slot_count, about.replica_count);
        let journal = Journal::open(&dir, 0, JOURNAL)?;
        journal::write_snapshot(&dir, &snapshot_of(&map), JOURNAL)?;
        let metadata = Self { dir, about, map, journal };
        metadata.write_about()?;
        Ok(metadata)
    }

    /// Returns the cluster's number, and its numbers of slots and of copies.
    pub(crate) fn welcome(&self) -> Welcome {
        let AboutFile { cluster, slot_count, replica_count, .. } = self.about;
        Welcome { cluster, slot_count, replica_count }
    }

    /// Returns the cluster's number of slots.
    pub fn slot_count(&self) -> u16 {
        self.about.slot_count
    }

    /// Returns the map.
    pub(crate) fn map(&self) -> &Map {
        &self.map
    }

    /// Returns whether this folder has everything that the server acknowledged, as far as is known.
    pub(crate) fn is_complete(&self) -> bool {
        let about = &self.about;
        let is_same_boot = !about.boot.is_empty() && about.boot == boot_id();
        !about.has_unreported_loss && (about.is_synced || about.is_clean || is_same_boot)
    }

    /// Records that the server has started, and whether an earlier loss must still be reported.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn begin_incarnation(
        &mut self,
        is_synced: bool,
        is_complete: bool,
    ) -> Result<(), MetadataError> {
        self.about.has_unreported_loss = !is_complete;
        self.about.boot = boot_id();
        self.about.is_synced = is_synced;
        self.about.is_clean = false;
        match self.write_about() {
            // The start may continue on a full disk, because the old file is still true: the last
            // run recorded a complete copy, and this run syncs before each reply.
            Err(error) if error.is_full() && is_synced && is_complete => {
                log::warn!("{error}");
                Ok(())
            }
            written => written,
        }
    }

    /// Returns the copies that were unfinished at the last start.
    pub(crate) fn unfinished(&self) -> &[UnfinishedCopy] {
        &self.about.unfinished
    }

    /// Records the copies that are unfinished at this start.
    ///
    /// # Errors
    /// `Io`. The call may be repeated.
    pub(crate) fn store_unfinished(
        &mut self,
        copies: &[UnfinishedCopy],
    ) -> Result<(), MetadataError> {
        self.about.unfinished = copies.to_vec();
        self.write_about()
    }

    /// Records that the ECS knows of the loss.
    ///
    /// # Errors
    /// `Io`.
    pub(super) fn clear_unreported_loss(&mut self) -> Result<(), MetadataError> {
        self.about.has_unreported_loss = false;
        self.write_about()
    }

    /// Records that the disk failed. Acknowledged writes may then be lost, unless each was synced
    /// before its reply.
    ///
    /// # Errors
    /// `Io`.
    pub(super) fn record_disk_failure(&mut self) -> Result<(), MetadataError> {
        self.about.has_unreported_loss |= !self.about.is_synced;
        self.write_about()
    }

    /// Records whether the server was shut down properly.
    ///
    /// # Errors
    /// `Io`.
    pub(super) fn end_incarnation(&mut self, is_clean: bool) -> Result<(), MetadataError> {
        self.about.is_clean = is_clean;
        self.about.has_unreported_loss |= !is_clean && !self.about.is_synced;
        self.write_about()
    }

    /// Stores changes of the map durably.
    ///
    /// # Errors
    /// `Io`. The call may be repeated.
    pub(super) fn persist(&mut self, deltas: &[Delta]) -> Result<(), MetadataError> {
        let lines: Vec<_> = deltas.iter().map(|delta| json_of(&Guarded(delta))).collect();
        self.journal.append(&lines)?;
        for delta in deltas {
            // Skip a change that does not fit, as the state machine does.
            if let Err(error) = self.map.apply(delta) {
                log::warn!("skipping a change of the map that does not fit: {error:?}");
            }
        }
        if self.journal.is_long()
            && let Err(error) = self.journal.compact(&snapshot_of(&self.map))
        {
            // A warning is enough: the changes are durable in the log, and a long log does no harm.
            log::warn!("{error}");
        }
        Ok(())
    }

    /// Rewrites the map and the file `about` from memory, so that damage in them does not prevent
    /// the next start.
    ///
    /// # Errors
    /// `Io`. A file that could not be replaced stays as it was.
    pub(super) fn rewrite(&mut self) -> Result<(), MetadataError> {
        self.journal.compact(&snapshot_of(&self.map))?;
        self.write_about()
    }

    /// Reads the ECS's stored generation and nodes.
    ///
    /// # Errors
    /// [`MetadataError`].
    pub(crate) fn known_group(&self) -> Result<KnownGroup, MetadataError> {
        let path = self.dir.join("ecs");
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| MetadataError::Damaged {
                path,
                line: 1,
                what: error.to_string(),
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(KnownGroup::default()),
            Err(cause) => Err(MetadataError::Io { path, cause }),
        }
    }

    /// Stores the ECS's generation and nodes durably.
    ///
    /// # Errors
    /// `Io`.
    pub(super) fn store_group(&self, known: &KnownGroup) -> Result<(), MetadataError> {
        let line = json_of(known) + "\n";
        Ok(journal::replace_file(&self.dir, "ecs", line.as_bytes(), timed)?)
    }

    fn write_about(&self) -> Result<(), MetadataError> {
        let line = json_of(&self.about) + "\n";
        Ok(journal::replace_file(&self.dir, "about", line.as_bytes(), timed)?)
    }
}

/// Locks the metadata.
pub(super) fn lock_metadata(metadata: &Mutex<Metadata>) -> MutexGuard<'_, Metadata> {
    metadata.lock().unwrap_or_else(PoisonError::into_inner)
}

fn json_of(value: &impl Serialize) -> String {
    // Serializing these types cannot fail.
    serde_json::to_string(value).unwrap_or_default()
}

fn snapshot_of(map: &Map) -> String {
    json_of(&Guarded(map.since(Version(0))))
}

/// Applies the changes that were read from the file at `path`.
fn apply(path: &Path, texts: &[String], map: &mut Map) -> Result<(), MetadataError> {
    texts.iter().zip(1..).try_for_each(|(text, line)| {
        let damaged = |what| MetadataError::Damaged { path: path.to_owned(), line, what };
        let Guarded(delta) =
            serde_json::from_str(text).map_err(|error| damaged(error.to_string()))?;
        let applied = map.apply(&delta).map(drop);
        applied.map_err(|error| damaged(format!("it does not fit the line before it: {error:?}")))
    })
}

/// Returns the id of the current boot, or an empty string if the system has none.
fn boot_id() -> String {
    fs::read_to_string(BOOT_ID).unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use cluster::{Incarnation, ServerId, ServerInfo, Standing};

    use super::*;

    const WELCOME: Welcome = Welcome { cluster: 0xAB, slot_count: 4, replica_count: 3 };

    /// Returns a change that adds server number `to`.
    fn delta(to: u64) -> Delta {
        let server = ServerInfo {
            address: format!("127.0.0.1:{to}"),
            zone: None,
            names: cluster::Names::default(),
            incarnation: Incarnation(1),
            life: to,
            standing: Standing::Standby,
            is_stopping: false,
            changed: Version(to),
        };
        let servers = vec![(ServerId(u128::from(to)), server)];
        Delta { from: Version(to - 1), to: Version(to), servers, ..Delta::default() }
    }

    fn metadata_with(dir: &Path, count: u64) -> Metadata {
        let mut metadata = Metadata::create(dir, &WELCOME).unwrap();
        for to in 1..=count {
            metadata.persist(&[delta(to)]).unwrap();
        }
        metadata
    }

    #[test]
    fn the_stored_map_and_welcome_are_read_back_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Metadata::open(dir.path()).unwrap().is_none());
        let map = metadata_with(dir.path(), 3).map().clone();
        let again = Metadata::open(dir.path()).unwrap().unwrap();
        assert_eq!((again.map(), again.welcome()), (&map, WELCOME));
        assert_eq!(again.map().version(), Version(3));
    }

    #[test]
    fn the_file_about_has_the_fields_that_earlier_versions_wrote() {
        let dir = tempfile::tempdir().unwrap();
        drop(Metadata::create(dir.path(), &WELCOME).unwrap());
        let text = fs::read_to_string(dir.path().join("cluster/about")).unwrap();
        for field in
            ["cluster", "slot_count", "replica_count", "boot", "is_synced", "is_clean", "owes"]
        {
            assert!(text.contains(&format!("\"{field}\":")), "{field} in {text}");
        }
    }

    #[test]
    fn a_log_truncated_at_any_byte_yields_its_complete_changes_r9() {
        let dir = tempfile::tempdir().unwrap();
        drop(metadata_with(dir.path(), 3));
        let log = dir.path().join("cluster/log");
        let map = dir.path().join("cluster/map");
        let (whole, start) = (fs::read(&log).unwrap(), fs::read(&map).unwrap());
        for len in 0..=whole.len() {
            fs::write(&map, &start).unwrap();
            fs::write(&log, &whole[..len]).unwrap();
            let mut metadata = Metadata::open(dir.path()).unwrap().unwrap();
            let count = whole[..len].iter().filter(|byte| **byte == b'\n').count();
            assert_eq!(metadata.map().version(), Version(count as u64), "cut at {len}");
            // The next change follows the last whole line, not the torn one.
            metadata.persist(&[delta(count as u64 + 1)]).unwrap();
            let again = Metadata::open(dir.path()).unwrap().unwrap();
            assert_eq!(again.map(), metadata.map(), "cut at {len}");
        }
    }

    /// Copies the files of `from` to a new folder, and returns it.
    fn copied(from: &Path) -> tempfile::TempDir {
        let to = tempfile::tempdir().unwrap();
        fs::create_dir(to.path().join("cluster")).unwrap();
        for file in fs::read_dir(from.join("cluster")).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), to.path().join("cluster").join(file.file_name())).unwrap();
        }
        to
    }

    #[test]
    fn a_kill_at_any_step_of_storing_a_map_leaves_the_old_map_or_the_new_one_r9() {
        let dir = tempfile::tempdir().unwrap();
        let mut metadata = metadata_with(dir.path(), 3);
        let old = copied(dir.path());
        metadata.persist(&[delta(4)]).unwrap();
        let appended = copied(dir.path());
        metadata.journal.compact(&snapshot_of(&metadata.map)).unwrap();
        let emptied = copied(dir.path());
        let read = |folder: &Path, name: &str| fs::read(folder.join("cluster").join(name)).unwrap();
        let (log, map) = (read(appended.path(), "log"), read(emptied.path(), "map"));
        assert!(
            read(emptied.path(), "log").is_empty() && log.len() > read(old.path(), "log").len()
        );

        // Build the files as a kill would leave them at each step of `persist` and of compacting
        // the log, each with the expected version of the map.
        let mut states = vec![("nothing written", old, 3), ("the line written", appended, 4)];
        for len in [0, 1, map.len() / 2, map.len() - 1, map.len()] {
            let state = copied(states[1].1.path());
            fs::write(state.path().join("cluster/map.new"), &map[..len]).unwrap();
            states.push(("a new map beside, part of it or all", state, 4));
        }
        let renamed = copied(emptied.path());
        fs::write(renamed.path().join("cluster/log"), &log).unwrap();
        states.push(("the new map in place, the log as it was", renamed, 4));
        states.push(("the log emptied", emptied, 4));
        for (what, folder, version) in states {
            let mut again = Metadata::open(folder.path()).unwrap().unwrap();
            assert_eq!(again.map().version(), Version(version), "{what}");
            again.persist(&[delta(version + 1)]).unwrap();
            let last = Metadata::open(folder.path()).unwrap().unwrap();
            assert_eq!(last.map(), again.map(), "{what}: it goes on");
            assert_eq!(last.map().version(), Version(version + 1), "{what}");
        }
    }

    #[test]
    fn a_flipped_byte_before_the_last_line_is_reported_with_its_file_and_line() {
        let dir = tempfile::tempdir().unwrap();
        drop(metadata_with(dir.path(), 3));
        let log = dir.path().join("cluster/log");
        let mut bytes = fs::read(&log).unwrap();
        bytes[20] ^= 1;
        fs::write(&log, &bytes).unwrap();
        let error = Metadata::open(dir.path()).unwrap_err().to_string();
        assert!(error.contains("log") && error.contains("line 1"), "{error}");
    }

    #[test]
    fn a_long_log_is_replaced_by_a_snapshot_of_the_map() {
        let dir = tempfile::tempdir().unwrap();
        let mut metadata = metadata_with(dir.path(), 3);
        let options = journal::Options { log_len_max: metadata.journal.log_len(), ..JOURNAL };
        metadata.journal = Journal::open(&metadata.dir, options.log_len_max, options).unwrap();
        metadata.persist(&[delta(4)]).unwrap();
        assert_eq!(metadata.journal.log_len(), 0);
        let again = Metadata::open(dir.path()).unwrap().unwrap();
        assert_eq!((again.map(), again.journal.log_len()), (metadata.map(), 0));
    }

    #[test]
    fn a_copy_is_complete_unless_an_acknowledged_write_may_be_lost() {
        let dir = tempfile::tempdir().unwrap();
        let mut metadata = Metadata::create(dir.path(), &WELCOME).unwrap();
        assert!(metadata.is_complete(), "new");
        for (is_synced, is_clean, is_same_boot, is_complete) in [
            (true, false, false, true),
            (false, true, false, true),
            (false, false, true, true),
            (false, false, false, false),
        ] {
            metadata.begin_incarnation(is_synced, true).unwrap();
            metadata.about.is_clean = is_clean;
            if !is_same_boot {
                metadata.about.boot = "an earlier one".into();
            }
            assert_eq!(metadata.is_complete(), is_complete, "{:?}", metadata.about);
        }
    }

    #[test]
    fn a_loss_stays_unreported_across_restarts_until_the_ecs_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let mut metadata = Metadata::create(dir.path(), &WELCOME).unwrap();
        metadata.begin_incarnation(false, false).unwrap();
        for _ in 0..2 {
            metadata = Metadata::open(dir.path()).unwrap().unwrap();
            assert!(!metadata.is_complete(), "an incarnation that did not register");
            metadata.begin_incarnation(true, metadata.is_complete()).unwrap();
        }
        metadata.clear_unreported_loss().unwrap();
        assert!(Metadata::open(dir.path()).unwrap().unwrap().is_complete());
    }
}
