//! Decides whether a connection's relaxed writes, which are acknowledged before they are synced,
//! have survived the later changes of the map (R145). This file does no I/O.
//!
//! Every member of a slot has passed such a write to its kernel, and the next primary adopts every
//! record that any member holds. So the write is lost only if all these members fail. A member that
//! still holds slots in the same incarnation has not failed.
//!
//! Once any slot has begun a new term (a new incarnation of its primary), the newest write is in
//! doubt if any server has failed or left since that write. Older writes are in doubt only if the
//! number of such servers reaches a slot's number of copies. The slots of the connection's own
//! server do not count, because that server has not failed. Without these two exceptions, one
//! restart would fail the next `WAITAOF` of every connection in a pool. A doubt lasts until the
//! connection writes again.

use std::collections::BTreeSet;

use cluster::{Incarnation, Map, ServerId};

/// The server processes that hold slots in one map, or in any of several maps.
#[derive(Clone, Debug)]
pub(super) struct Holders {
    processes: BTreeSet<(ServerId, Incarnation)>,
    /// The lowest member count among the slots that the connection's own server does not hold. That
    /// server cannot have failed while the connection lasts.
    copy_count_min: usize,
}

impl Holders {
    /// Returns the holders of a map, for a connection to the server `own`.
    pub(super) fn of(map: &Map, own: ServerId) -> Self {
        let process_of = |id| Some((id, map.known_servers().get(&id)?.incarnation));
        let slots = map.replica_sets().iter().map(|set| map.slot(set.newest));
        Self::of_slots(slots.map(|slot| slot.members().filter_map(process_of).collect()), own)
    }

    fn of_slots(slots: impl Iterator<Item = Vec<(ServerId, Incarnation)>>, own: ServerId) -> Self {
        let mut holders = Self { processes: BTreeSet::new(), copy_count_min: usize::MAX };
        // A slot without members accepts no writes.
        for members in slots.filter(|members| !members.is_empty()) {
            if members.iter().all(|(id, _)| *id != own) {
                holders.copy_count_min = holders.copy_count_min.min(members.len());
            }
            holders.processes.extend(members);
        }
        holders
    }

    /// Adds the holders of later writes.
    pub(super) fn add(&mut self, later: &Self) {
        self.processes.extend(&later.processes);
        self.copy_count_min = self.copy_count_min.min(later.copy_count_min);
    }

    /// Returns whether none of these holders has failed or left.
    pub(super) fn are_all_among(&self, present: &Self) -> bool {
        self.processes.is_subset(&present.processes)
    }

    /// Returns whether every slot is certain to have kept at least one of these holders.
    pub(super) fn have_survivors_among(&self, present: &Self) -> bool {
        self.processes.difference(&present.processes).count() < self.copy_count_min
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a map: each word is a slot, and each letter a member. An upper-case member has
    /// restarted. The connection's server is `a`.
    fn holders(slots: &str) -> Holders {
        let id = |letter: u8| ServerId(letter.to_ascii_lowercase().into());
        let process = |letter: u8| (id(letter), Incarnation(letter.is_ascii_uppercase().into()));
        Holders::of_slots(slots.split(' ').map(|it| it.bytes().map(process).collect()), id(b'a'))
    }

    #[test]
    fn writes_are_in_doubt_when_as_many_servers_have_failed_as_a_slot_had_copies_r145() {
        for (maps_of_writes, present, has_survivors) in [
            (&["abc", "ac", "aBc", "aB"][..], "aBC", true),
            (&["abc bcd"], "aBC BCd", true),
            (&["abc bcd"], "aBC BCD", false),
            (&["abc bcd"], "aBC BC", false),
            (&["abc bcd", "ac cd"], "aBc Bcd", true),
            (&["abc bcd", "ac cd"], "abC bCD", false),
            (&["a b"], "a B", false),
            (&["a b"], "b a", true),
        ] {
            let mut all = holders(maps_of_writes[0]);
            maps_of_writes.iter().for_each(|map| all.add(&holders(map)));
            let found = all.have_survivors_among(&holders(present));
            assert_eq!(found, has_survivors, "{maps_of_writes:?}, then {present}");
        }
    }
}
