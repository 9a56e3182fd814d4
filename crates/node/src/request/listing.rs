//! Lists or counts the keys of slots when the state machine says that they are complete (R77).

use std::time::Duration;

use cluster::{ListMark, ListState, SlotId};

use crate::node::Node;
use crate::{clock, wall_clock};

/// Pause between two checks whether votes and renewals have ended: a fraction of a sync.
const CHECK_EVERY: Duration = Duration::from_micros(200);

impl Node {
    /// Waits until the published keys of these slots are complete. Returns the marks of those whose
    /// keys may be listed.
    pub fn begin_lists(&self, slots: &[SlotId]) -> Vec<ListMark> {
        let mut waiting: Vec<_> = self.inspect_stored(|machine, storage| {
            let now = clock::now();
            slots.iter().filter_map(|slot| machine.mark_list(now, *slot, storage)).collect()
        });
        let mut ready = Vec::with_capacity(waiting.len());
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
            clock::sleep(CHECK_EVERY);
        }
    }

    /// Returns whether what was listed since a mark is complete. The slot may have been lost.
    pub fn confirm_list(&self, mark: &ListMark) -> bool {
        self.inspect(|core| core.machine().list_state(clock::now(), mark) == ListState::Ready)
    }

    /// Returns what `list` finds in each of these slots, without those whose keys are not complete
    /// here.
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
