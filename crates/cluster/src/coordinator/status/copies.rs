//! Counts the copies that must be made until each slot has the members that a ring gives it.

use std::collections::BTreeMap;

use hashring::Ring;
use serde::{Deserialize, Serialize};

use crate::coordinator::Coordinator;
use crate::map::json_ids;
use crate::types::ServerId;

/// A server that does not hold all the slots that the ring gives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The server that gets the copies.
    #[serde(with = "json_ids::id")]
    pub to: ServerId,
    /// Slots that the ring assigns to the server, as primary or replica, and of which it is already
    /// a member.
    pub done: usize,
    /// Slots that the ring assigns to the server, and of which it is not a member yet.
    pub to_do: usize,
    /// Stored bytes of the slots in `to_do`.
    pub bytes_to_do: u64,
    /// Slots that the server holds and should become primary of.
    pub hand_overs: usize,
    /// The primaries that send the copies.
    pub from: Vec<Source>,
}

/// A server that sends copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// How many slots the server sends.
    pub slots: usize,
    /// The stored bytes of those slots.
    pub bytes: u64,
}

impl Coordinator {
    /// Returns the copies that are missing until the slots have the members that `ring` asks for.
    pub(in crate::coordinator) fn copies(&self, ring: &Ring) -> Vec<Move> {
        let mut moves: BTreeMap<ServerId, Copies> = BTreeMap::new();
        for ((id, slot), load) in self.map.slots().zip(self.ring_planner.loads()) {
            let ideal = self.map.ideal_on(ring, id);
            for server in &ideal {
                let copies = moves.entry(*server).or_default();
                if slot.is_member(*server) {
                    copies.done += 1;
                    let is_first = ideal.first() == Some(server);
                    copies.hand_overs +=
                        usize::from(is_first && slot.primary_id() != Some(*server));
                } else if let Some(primary) = slot.primary_id() {
                    let (slots, bytes) = copies.from.entry(primary).or_default();
                    *slots += 1;
                    *bytes = bytes.saturating_add(*load);
                }
            }
        }
        let is_open =
            |(_, copies): &(ServerId, Copies)| copies.hand_overs > 0 || !copies.from.is_empty();
        moves.into_iter().filter(is_open).map(|(to, copies)| copies.into_move(to)).collect()
    }
}

/// Accumulates the copies that one server gets.
#[derive(Default)]
struct Copies {
    done: usize,
    hand_overs: usize,
    /// Slots and bytes, by the server that sends them.
    from: BTreeMap<ServerId, (usize, u64)>,
}

impl Copies {
    fn into_move(self, to: ServerId) -> Move {
        let from: Vec<_> = self
            .from
            .into_iter()
            .map(|(server, (slots, bytes))| Source { server, slots, bytes })
            .collect();
        Move {
            to,
            done: self.done,
            to_do: from.iter().map(|source| source.slots).sum(),
            bytes_to_do: from.iter().map(|source| source.bytes).sum(),
            hand_overs: self.hand_overs,
            from,
        }
    }
}
