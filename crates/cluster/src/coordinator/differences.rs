//! Reports to operators the slots whose copies differ, which are called *disputed*. Also executes
//! `discard`, the command with which an operator says which copy is wrong (R102, R103).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::draft::Draft;
use super::event::Answer;
use super::mark_changes;
use super::slot_changes::Life;
use crate::map::json_ids;
use crate::map::listed::Slot;
use crate::types::{ServerId, Time};

/// The slots in which one server's copies differ from those of one primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The server whose copies differ.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// That server's address.
    pub address: String,
    /// The primary of these slots, or their last holder if they have none.
    #[serde(with = "json_ids::id")]
    pub primary: ServerId,
    /// The primary's address.
    pub primary_address: String,
    /// How many slots differ.
    pub slot_count: usize,
}

impl Difference {
    /// Returns the sentence that describes this difference in the cluster's status.
    pub(super) fn hint(&self) -> String {
        let Self { address, primary_address, slot_count, .. } = self;
        format!(
            "the copies on {address} differ from those on their primary {primary_address} (slots: {slot_count}). Both are kept, and clients get the primary's. Decide which server is wrong, and run `kvclient cluster discard` with its address"
        )
    }
}

impl Coordinator {
    /// Returns one entry for each pair of a server and a primary whose copies differ.
    pub(super) fn differences(&self) -> Vec<Difference> {
        let mut slot_counts: BTreeMap<(ServerId, ServerId), usize> = BTreeMap::new();
        for (_, slot) in self.map.slots() {
            let Some(primary) = slot.primary_id().or(slot.former.first().copied()) else {
                continue;
            };
            for mark in slot.marks.copies.iter().filter(|mark| mark.is_dispute()) {
                *slot_counts.entry((mark.server, primary)).or_default() += 1;
            }
        }
        let describe = |((server, primary), slot_count)| Difference {
            server,
            address: self.address_of(server),
            primary,
            primary_address: self.address_of(primary),
            slot_count,
        };
        slot_counts.into_iter().map(describe).collect()
    }

    /// Returns the server that would take over the slot if its primary stepped down now.
    pub(super) fn successor(&self, now: Time, slot: &Slot) -> Option<Life> {
        let is_ready = |id: &ServerId| {
            self.is_seen(now, *id) && !self.has_failed(*id) && !self.map.is_stopping(*id)
        };
        self.life(mark_changes::successors(slot).into_iter().find(is_ready)?)
    }

    /// Marks a server's copies as wrong in every slot in which the server is one side of a dispute.
    /// Returns the refusal, if the command is refused.
    pub(super) fn command_discard(
        &self,
        now: Time,
        server: ServerId,
        draft: &mut Draft<'_>,
    ) -> Option<Answer> {
        if !self.map.known_servers().contains_key(&server) {
            return Some(Answer::NoServer);
        }
        for (id, slot) in self.map.slots() {
            let Some(next) = mark_changes::condemn(slot, server) else { continue };
            // Refuse to mark a primary unless it is seen and has a successor. A primary must step
            // down by itself, because nobody else can make it stop serving at once (R23).
            let can_give_way = self.is_seen(now, server) && self.successor(now, &next).is_some();
            if slot.primary_id() == Some(server) && !can_give_way {
                return Some(Answer::NotNow);
            }
            draft.set_slot(id, "marked wrong", Some(next));
        }
        None
    }
}
