//! Cleans up an attempt after its client is answered, or after its coordinator is gone.
//!
//! ```text
//! a slot with an old vote ─▶ Decide, at home ─▶ Resolve, at that slot
//! a coordinator, or a home slot with an old commit record ─▶ Resolve, at all others ─▶ Forget, at home
//! ```
//!
//! A failed settlement is dropped. Any slot that still holds a record of the attempt starts
//! another.

use crate::event::Reply;
use crate::txn::steps::{Answer, Name, Step};
use crate::types::SlotId;

/// The next round of an attempt's clean-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settlement {
    /// Ask the home slot for the outcome, on behalf of another slot with an open vote.
    Decide {
        /// The attempt.
        name: Name,
        /// Its home slot.
        home: SlotId,
        /// The slot that has voted.
        slot: SlotId,
    },
    /// Tell slots the outcome.
    Resolve {
        /// The attempt.
        name: Name,
        /// The slots.
        slots: Vec<SlotId>,
        /// The outcome.
        is_committed: bool,
        /// The home slot, if the attempt is committed and `slots` lists all its voters.
        home: Option<SlotId>,
    },
    /// Let the home slot forget the commit.
    Forget(Name, SlotId),
}

impl Settlement {
    /// Returns the steps of this round, each for the primary of its slot.
    #[must_use]
    pub fn steps(&self) -> Vec<(SlotId, Step)> {
        match self {
            Self::Decide { name, home, .. } => vec![(*home, Step::Decide(*name))],
            Self::Resolve { name, slots, is_committed, .. } => {
                slots.iter().map(|slot| (*slot, Step::Resolve(*name, *is_committed))).collect()
            }
            Self::Forget(name, home) => vec![(*home, Step::Forget(*name))],
        }
    }

    /// Returns the round that follows the replies to all steps of this one.
    #[must_use]
    pub fn next(self, replies: &[Reply]) -> Option<Self> {
        match (self, replies) {
            (Self::Decide { name, slot, .. }, [reply]) => {
                let is_committed = match reply.answer() {
                    Some(Answer::Yes) => true,
                    Some(Answer::No) => false,
                    _ if mutant!("a vote dropped without an answer") => false,
                    _ => return None,
                };
                Some(Self::Resolve { name, slots: vec![slot], is_committed, home: None })
            }
            (again @ Self::Resolve { .. }, _) if replies.iter().any(has_open_parts) => Some(again),
            (Self::Resolve { name, home: Some(home), .. }, _) => {
                // After `Forget`, the home slot reports the attempt as aborted, so all votes must
                // be resolved first (R43).
                let are_resolved = replies.iter().all(|reply| reply.answer().is_some());
                (are_resolved || mutant!("a commit forgotten early"))
                    .then_some(Self::Forget(name, home))
            }
            _ => None,
        }
    }
}

/// Returns whether the reply to a `Resolve` says that its vote has more parts (R69).
fn has_open_parts(reply: &Reply) -> bool {
    matches!(reply.answer(), Some(Answer::Undecided))
        && !mutant!("a vote settled by its first part")
}
