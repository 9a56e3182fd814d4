//! Lists the slots whose members differ from those that the ring assigns to them.

use crate::coordinator::Coordinator;
use crate::types::SlotId;

/// The slots whose members differ from those that the ring assigns, grouped by their next step. A
/// slot is in one list only.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// No member is provably complete. An operator must choose.
    pub refused: Vec<SlotId>,
    /// A learner is being brought up to date.
    pub learning: Vec<SlotId>,
    /// Fewer members than the slot should have, and no learner yet.
    pub lacking: Vec<SlotId>,
    /// Enough members, but not the ideal ones, and no learner yet.
    pub waiting: Vec<SlotId>,
    /// All ideal members, but the ideal primary is not primary yet.
    pub handing_over: Vec<SlotId>,
    /// All ideal members, and others too.
    pub surplus: Vec<SlotId>,
}

impl Moves {
    /// Returns how many slots are in these lists.
    #[must_use]
    pub fn count(&self) -> usize {
        let lists = [
            &self.refused,
            &self.learning,
            &self.lacking,
            &self.waiting,
            &self.handing_over,
            &self.surplus,
        ];
        lists.iter().map(|list| list.len()).sum()
    }
}

impl Coordinator {
    /// Returns the slots that still need changes.
    #[must_use]
    pub fn moves(&self) -> Moves {
        let (map, mut moves) = (&self.map, Moves::default());
        for (id, slot) in map.slots().filter(|(id, _)| !map.is_ideal(*id)) {
            let ideal = map.ideal(id);
            let list = if slot.primary.is_none() {
                &mut moves.refused
            } else if slot.learner.is_some() {
                &mut moves.learning
            } else if slot.members().count() < ideal.len() {
                &mut moves.lacking
            } else if !ideal.iter().all(|server| slot.is_member(*server)) {
                &mut moves.waiting
            } else if slot.primary_id() != ideal.first().copied() {
                &mut moves.handing_over
            } else {
                &mut moves.surplus
            };
            list.push(id);
        }
        moves
    }
}
