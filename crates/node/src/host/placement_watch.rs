//! Notifies another part of the server when a database's placement changes between pinned and
//! spread.

use std::fmt;
use std::sync::PoisonError;

use record_names::Pinned;

use crate::node::Node;

/// The callback for changes of placement, and the databases that were pinned at its last call.
pub(super) struct PlacementWatch {
    pinned: Pinned,
    on_change: Box<dyn Fn() + Send>,
}

impl fmt::Debug for PlacementWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlacementWatch").field("pinned", &self.pinned).finish_non_exhaustive()
    }
}

impl Node {
    /// Registers `on_change`, which is called after each change of a database's placement.
    /// `on_change` must not block.
    pub fn on_placement_change(&self, on_change: impl Fn() + Send + 'static) {
        let watch =
            PlacementWatch { pinned: self.placements().pinned, on_change: Box::new(on_change) };
        *self.host.placement_watch.lock().unwrap_or_else(PoisonError::into_inner) = Some(watch);
    }

    /// Calls the registered callback if the current map has changed the placement of a database.
    pub(super) fn report_placements(&self) {
        let mut watch = self.host.placement_watch.lock().unwrap_or_else(PoisonError::into_inner);
        let pinned = self.map().placements().pinned;
        if let Some(watch) = watch.as_mut().filter(|watch| watch.pinned != pinned) {
            watch.pinned = pinned;
            (watch.on_change)();
        }
    }
}
