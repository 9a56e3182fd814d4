//! The thread `files`, which creates new data files outside the state machine's lock (R184).
//!
//! A new file costs up to six syncs. Under the lock those syncs would stop lease renewals, and with
//! them the reads of all keys, at this server and at its peers. New records stay *staged*, buffered
//! in memory, until the file is ready.
//!
//! A slot without other copies commits its records under the lock, and so still waits for the new
//! file there. Such a slot needs no leases for its reads.

use std::sync::Arc;

use crossbeam_channel::{Receiver, bounded};

use crate::node::Node;

/// Prepares the store's files for the staged records on each request from the storage, until the
/// server stops.
pub(super) fn run(node: &Arc<Node>, stopped: &Receiver<()>) {
    // A capacity of one is enough, because the storage sends its next request only after the
    // previous one is answered.
    let (sender, requests) = bounded(1);
    node.with_core(|core| core.storage.leave_file_changes_to(Some(sender)));
    loop {
        let prepared = crossbeam_channel::select! {
            recv(stopped) -> _ => break,
            recv(requests) -> prepared => match prepared {
                Ok(prepared) => prepared,
                Err(_) => break,
            },
        };
        let outcome = node.store.make_ready_for(&prepared);
        drop(prepared);
        // The staged records are written when this thread releases the lock.
        node.run_without_sync(|core| core.storage.end_file_change(outcome));
    }
    node.with_core(|core| core.storage.leave_file_changes_to(None));
}
