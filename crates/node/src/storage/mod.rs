//! A server's storage: what it keeps on its disk, and when that data is durable.
//!
//! | file | what it does |
//! |---|---|
//! | `adapter`, `conversions` | connect the state machine to the storage engine |
//! | `stage`, `immediate_commits` | collect records, so that they share one write |
//! | `reads`, `pending_pages` | read published records, and keep pending pages in memory |
//! | `sync`, `unsynced_replies` | sync, and hold replies until then |
//! | `metadata`, `metadata_updates` | store the map, the cluster's number, and how a run ended |
//! | `folder_level` | marks the folder, so that older programs refuse it |
//! | `backups` | copies the store, by itself or as part of a cluster's backup |
//! | `linked_copy` | makes, checks and renames the folder of such a copy |
//! | `aside` | keeps the files of discarded or diverged copies for the operator |
//! | `held_copy`, `copies` | read a backup that a client pulls, and prepare any copy for reading |
//! | `backup_repairs` | gives such a backup the records that it cannot read |
//! | `sweeper`, `expiring_fields` | delete the pages of collections that are gone, and expired fields |
//! | `largest` | notes the bytes of each database's pages, and its largest collections |
//! | `disk_watch`, `descriptors` | watch the free space, and reserve file descriptors |
//!
//! **Owns** the records that are not written yet, the order of syncs, and the folder `cluster`.
//!
//! **May call** `host/` to step the state machine, `request/` for the sweeper's operations, and
//! `metrics/`.

pub(crate) mod adapter;
mod aside;
mod backup_repairs;
pub(crate) mod backups;
pub(crate) mod conversions;
pub mod copies;
pub mod descriptors;
pub(crate) mod disk_watch;
pub(crate) mod expiring_fields;
pub(crate) mod folder_level;
pub(crate) mod held_copy;
pub(crate) mod immediate_commits;
pub(crate) mod largest;
pub(crate) mod linked_copy;
pub(crate) mod metadata;
pub(crate) mod metadata_updates;
mod pass_plan;
pub(crate) mod pending_pages;
pub(crate) mod reads;
mod stage;
pub(crate) mod sweeper;
pub(crate) mod sync;
pub(crate) mod unsynced_replies;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::storage::expiring_fields::RemoveFields;
use crate::storage::largest::PageSizes;
use crate::storage::metadata::Metadata;
use crate::storage::sync::Syncer;
use crate::storage::unsynced_replies::UnsyncedReplies;

/// A server's storage state outside the state machine's lock.
#[derive(Debug)]
pub(crate) struct Disk {
    /// The data folder.
    dir: PathBuf,
    syncer: Syncer,
    /// `None` unless this is a standalone server with `--sync always`.
    unsynced_replies: Option<Arc<UnsyncedReplies>>,
    /// `None` for a standalone server.
    metadata: Option<Arc<Mutex<Metadata>>>,
    /// Whether the server takes part in a cluster's backup.
    is_cutting: AtomicBool,
    /// How many pages and anchors the sweeper has deleted.
    swept_count: AtomicU64,
    /// The sizes of each database's pages in the slots that this server leads.
    page_sizes: Mutex<PageSizes>,
    field_remover: OnceLock<Box<dyn RemoveFields>>,
}

impl Disk {
    pub(crate) fn new(
        dir: PathBuf,
        metadata: Option<Metadata>,
        unsynced_replies: Option<Arc<UnsyncedReplies>>,
    ) -> Self {
        Self {
            dir,
            syncer: Syncer::default(),
            unsynced_replies,
            metadata: metadata.map(|metadata| Arc::new(Mutex::new(metadata))),
            is_cutting: AtomicBool::new(false),
            swept_count: AtomicU64::new(0),
            page_sizes: Mutex::default(),
            field_remover: OnceLock::new(),
        }
    }

    /// Returns the data folder.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns whether writes are committed before their sync, so that their replies wait for it.
    pub(crate) fn holds_replies(&self) -> bool {
        self.unsynced_replies.is_some()
    }

    /// Returns the sweeper's last estimate of the size of each database's pages.
    pub(crate) fn page_sizes(&self) -> MutexGuard<'_, PageSizes> {
        self.page_sizes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many pages and anchors the sweeper has deleted.
    pub(crate) fn swept_count(&self) -> u64 {
        self.swept_count.load(Ordering::Relaxed)
    }
}
