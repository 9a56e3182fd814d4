//! Delays two things because of the [fence](crate::fence), which is a revision of the settings that
//! all servers must confirm. A learner that may have missed a fence waits before it copies a slot
//! (R178). A server's confirmation of a fence waits until earlier writes are committed (R179).
//!
//! A member executes its own clients' requests without checking for a fence. That is safe because
//! every member has confirmed every fence, or has read the fence before it became a member.

use std::collections::BTreeMap;

use crate::fence::Fence;
use crate::map::feature::Feature;
use crate::server::server_machine::Server;
use crate::types::{Epoch, Lsn, SlotId, Time};

/// What the state machine knows of the fence.
#[derive(Debug, Default)]
pub(super) struct FenceWaits {
    fence: Option<u64>,
    /// A time at which this server had not missed any fence; `None` if it has no applications.
    current_at: Option<Time>,
    /// When each slot's primary first asked this learner for a report, and in which epoch.
    asked_at: BTreeMap<SlotId, (Epoch, Time)>,
    /// For each slot that this server leads, the last write that was not yet committed when the
    /// fence was raised.
    earlier_writes: Vec<(SlotId, Lsn)>,
}

impl Server {
    /// Updates this server's view of the fence. Called after each read of the settings.
    pub fn follow_fence(&mut self, fence: &Fence) {
        let waits = &mut self.membership.fence_waits;
        waits.current_at = fence.current_at();
        if std::mem::replace(&mut waits.fence, fence.stamp().fence) != waits.fence {
            let led = self.all_slots().filter(|slot| self.primary(*slot).is_some());
            let last_writes = led.filter_map(|slot| Some((slot, self.last_uncommitted(slot)?)));
            self.membership.fence_waits.earlier_writes = last_writes.collect();
        }
    }

    /// Returns whether a write from before the fence is still pending on this server. Checking the
    /// connections would not be enough, because the write's client may have given up. If this
    /// primary fails, the next primary commits such a write before it serves (R18).
    #[must_use]
    pub fn has_write_from_before_fence(&self) -> bool {
        let mut writes = self.membership.fence_waits.earlier_writes.iter();
        writes
            .any(|(slot, lsn)| self.primary(*slot).is_some() && self.awaits_commit_of(*slot, *lsn))
    }

    /// Returns whether this server must read the settings again before it copies a slot as a
    /// learner.
    ///
    /// The read must begin after the primary's first request. If the primary has confirmed a fence
    /// before that request, the read finds the fence. If the primary confirms a fence later, it
    /// names this learner as a server that must confirm too.
    pub(crate) fn awaits_settings(&mut self, slot: SlotId, epoch: Epoch, now: Time) -> bool {
        let me = self.me();
        let waits = &mut self.membership.fence_waits;
        let Some(current_at) = waits.current_at else { return false };
        if !self.map.allows(Feature::Fence) || self.map.slots().any(|(_, it)| it.is_member(me)) {
            waits.asked_at.clear();
            return false;
        }
        let asked = waits.asked_at.entry(slot).or_insert((epoch, now));
        if asked.0 != epoch {
            *asked = (epoch, now);
        }
        current_at <= asked.1 && !mutant!("a learner that has not read the settings again")
    }
}
