//! Makes sure that a list or count of keys misses no acknowledged write (R77). Keys are listed
//! without the state machine's lock. So before and after the listing, the state machine is asked
//! whether the keys that reads see in the slot are complete.

use std::time::Duration;

use cluster::{ListMark, ListState, SlotId, SlotSet, Version};

use crate::host::machine::Core;
use crate::node::Node;
use crate::{clock, wall_clock};

/// Pause between two checks whether open votes, and writes that may extend a key's expiry, have
/// ended: a fraction of a sync.
const CHECK_EVERY: Duration = Duration::from_micros(200);

/// The results of listing the slots whose keys are complete at this server.
#[derive(Debug, Default)]
pub struct Listed<T> {
    /// The slots that were listed.
    pub slots: SlotSet,
    /// The results for the slots that may have keys.
    pub found: Vec<(SlotId, T)>,
}

impl Node {
    /// Calls `list` with this primary's *quiet* slots: those that can be listed without waiting.
    /// Returns the results for the slots that are still quiet afterwards. Never waits (R98).
    pub(super) fn list_quiet_slots<T>(
        &self,
        list: impl FnOnce(&SlotSet) -> Vec<(SlotId, T)>,
    ) -> Listed<T> {
        let version = self.map().version();
        // Take the time first: no write after the check renews a value that had expired by then
        // (R76).
        let now_ms = wall_clock::now_ms();
        let mut slots = self.quiet_led_slots(version);
        let mut found = wall_clock::as_of(now_ms, || list(&slots));
        // Like any read, the list is valid only if this server's role and leases still hold after
        // it (R13).
        slots.intersect(&self.quiet_led_slots(version));
        if !self.is_synced(self.inspect(Core::next_sync_position)) {
            // Leave out the slots that are not synced, because a crash of a standalone server could
            // undo what was seen there.
            slots = slots.iter().filter(|slot| self.is_slot_synced(*slot)).collect();
        }
        found.retain(|(slot, _)| slots.contains(*slot));
        Listed { slots, found }
    }

    /// Returns the quiet slots of this primary, or none if the map's version is no longer
    /// `version`.
    fn quiet_led_slots(&self, version: Version) -> SlotSet {
        self.inspect(|core| {
            if core.machine().map().version() == version {
                core.machine().quiet_led_slots(clock::now())
            } else {
                SlotSet::default()
            }
        })
    }

    /// Waits until the published keys of these slots are complete. Returns a mark for each slot
    /// that may be listed, with which the list is confirmed afterwards.
    pub fn begin_lists(&self, slots: &[SlotId]) -> Vec<ListMark> {
        let mut waiting: Vec<_> = self.inspect_stored(|machine, storage| {
            let now = clock::now();
            slots.iter().filter_map(|slot| machine.mark_list(now, *slot, storage)).collect()
        });
        let mut ready = Vec::with_capacity(waiting.len());
        let mut has_hurried = false;
        loop {
            self.inspect(|core| {
                let now = clock::now();
                waiting.retain(|mark| {
                    let state = core.machine().list_state(now, mark);
                    if state == ListState::Ready {
                        ready.push(*mark);
                    }
                    state == ListState::Waits
                });
            });
            if waiting.is_empty() {
                return ready;
            }
            if !std::mem::replace(&mut has_hurried, true) {
                self.hurry_syncs();
            }
            clock::sleep(CHECK_EVERY);
        }
    }

    /// Returns whether the keys that were listed since `mark` are complete. They may not be,
    /// because this server may have lost the slot meanwhile.
    pub fn confirm_list(&self, mark: &ListMark) -> bool {
        self.inspect(|core| core.machine().list_state(clock::now(), mark) == ListState::Ready)
    }

    /// Returns the result of `list` for each of these slots, omitting slots whose keys are not
    /// complete here.
    pub(super) fn list_slots<T>(
        &self,
        slots: &[SlotId],
        list: impl Fn(SlotId) -> T,
    ) -> Vec<(SlotId, T)> {
        let list = |mark: ListMark| (mark, wall_clock::as_of(mark.now_ms, || list(mark.slot)));
        let mut found: Vec<_> = self.begin_lists(slots).into_iter().map(list).collect();
        found.retain(|(mark, _)| self.await_slot_sync(mark.slot));
        self.inspect(|core| {
            let now = clock::now();
            found.retain(|(mark, _)| core.machine().list_state(now, mark) == ListState::Ready);
        });
        found.into_iter().map(|(mark, listed)| (mark.slot, listed)).collect()
    }
}
