//! What a running server writes to its [`Metadata`], and when: new maps, the nodes of the ECS, a
//! failure of the disk, and the end of the run. A standalone server has no metadata.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bitcask::{SlotId, Store};
use cluster::leader_search::KnownGroup;
use cluster::{Delta, Event};
use crossbeam_channel::Receiver;

use crate::node::Node;
use crate::storage::metadata::{Metadata, MetadataError, lock_metadata, with_freed_space};
use crate::storage::{Disk, folder_level};

/// Pause between two attempts to store a map.
const KEEP_RETRY: Duration = Duration::from_millis(500);

/// The maximum number of changes of the map that are stored with one sync.
const KEEP_COUNT_MAX: usize = 256;

impl Disk {
    /// Returns whether an earlier run may have lost records, and the ECS does not know of it yet.
    pub(crate) fn has_unreported_loss(&self) -> bool {
        self.metadata.as_ref().is_some_and(|it| lock_metadata(it).about.has_unreported_loss)
    }

    /// Writes the metadata again from memory, in case its files are damaged.
    pub(crate) fn rewrite_metadata(&self) -> Result<(), MetadataError> {
        self.metadata.as_ref().map_or(Ok(()), |metadata| lock_metadata(metadata).rewrite())
    }

    /// Records that the ECS knows of the loss.
    pub(crate) fn clear_unreported_loss(&self) -> Result<(), MetadataError> {
        let Some(metadata) = &self.metadata else { return Ok(()) };
        lock_metadata(metadata).clear_unreported_loss()
    }
}

impl Node {
    /// Notes that the disk failed. Without `--sync always`, acknowledged writes may then be missing
    /// after a power loss, although this process can still read them.
    pub(crate) fn record_disk_failure(&self) {
        if let Some(unsynced_replies) = &self.disk.unsynced_replies {
            unsynced_replies.fail();
        }
        if let Some(metadata) = &self.disk.metadata
            && let Err(error) = lock_metadata(metadata).record_disk_failure()
        {
            log::warn!("{error}");
        }
    }

    /// Stores the ECS's generation and nodes durably. Returns whether that succeeded.
    pub(crate) fn store_ecs_group(&self, known: &KnownGroup) -> bool {
        let Some(metadata) = &self.disk.metadata else { return false };
        let stored = with_freed_space(&self.store, || lock_metadata(metadata).store_group(known));
        if let Err(error) = &stored {
            log::warn!("{error}");
        }
        stored.is_ok()
    }
}

/// Runs the thread `keep`, which stores changes of the map durably.
pub(crate) fn persist_maps(node: &Arc<Node>, deltas: &Receiver<Delta>, stopped: &Receiver<()>) {
    let Some(metadata) = &node.disk.metadata else { return };
    loop {
        let first = crossbeam_channel::select! {
            recv(stopped) -> _ => return,
            recv(deltas) -> delta => match delta {
                Ok(delta) => delta,
                Err(_) => return,
            },
        };
        // Store all waiting changes with one sync, and retry until that succeeds.
        let mut batch = vec![first];
        batch.extend(deltas.try_iter().take(KEEP_COUNT_MAX));
        let keep = || {
            let mut metadata = lock_metadata(metadata);
            if !metadata.has_map() {
                begin_commit_points(&node.store)?;
            }
            metadata.persist(&batch)
        };
        while let Err(error) = with_freed_space(&node.store, keep) {
            log::error!("cannot store a new map, so this server does not use it yet: {error}");
            if stopped.recv_timeout(KEEP_RETRY) != Err(crossbeam_channel::RecvTimeoutError::Timeout)
            {
                return;
            }
        }
        let level = lock_metadata(metadata).map().level();
        folder_level::mark(&node.store, level);
        // Only now may the state machine act on the changes (R9).
        node.run(|core| {
            for delta in batch {
                core.step(Event::MapPersisted(delta.to));
            }
        });
    }
}

/// Sets a commit point for each slot that lacks one because a standalone server wrote it. All
/// records of such a slot are committed. Other servers will have copies from now on, so a start
/// must be able to tell which records are committed.
fn begin_commit_points(store: &Store) -> Result<(), MetadataError> {
    let is_without = |slot: &SlotId| store.has_slot(*slot) && store.commit_point(*slot).is_none();
    let upto = store.highest_lsn();
    let points: Vec<_> = SlotId::all().filter(is_without).map(|slot| (slot, upto)).collect();
    store.set_commit_points(&points);
    store.persist_commit_points().map_err(|cause| MetadataError::Io {
        path: "MANIFEST".into(),
        cause: std::io::Error::other(cause),
    })
}

/// A server whose threads have ended.
#[derive(Debug)]
pub struct StoppedNode {
    metadata: Option<Arc<Mutex<Metadata>>>,
    store: Store,
}

impl StoppedNode {
    pub(crate) fn of(node: &Node) -> Self {
        Self { metadata: node.disk.metadata.clone(), store: node.store.clone() }
    }

    /// Records whether everything acknowledged is on the disk.
    ///
    /// # Errors
    /// `Io`. The server may then need new copies after its next start.
    pub fn record_end(&self, is_clean: bool) -> Result<(), MetadataError> {
        let Some(metadata) = &self.metadata else { return Ok(()) };
        with_freed_space(&self.store, || lock_metadata(metadata).end_incarnation(is_clean))
    }
}
