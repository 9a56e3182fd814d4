//! The thread `files`. It begins new data files outside the state machine's lock (R184).
//!
//! A new file costs up to six syncs. Under the lock they would stop the renewals of leases, and so
//! the reads of all keys, at this server and at its peers. The new records stay staged meanwhile.
//!
//! A slot without other copies commits its records under the lock, and still waits there. Its
//! reads need no leases.

use std::sync::Arc;

use crossbeam_channel::{Receiver, bounded};

use crate::node::Node;

/// Makes the store ready for the staged records whenever they need that, until the server stops.
pub(super) fn run(node: &Arc<Node>, stopped: &Receiver<()>) {
    // The storage sends its next request only after the answer to the last.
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
        // The end of this turn writes the records.
        node.run_without_sync(|core| core.storage.end_file_change(outcome));
    }
    node.with_core(|core| core.storage.leave_file_changes_to(None));
}
