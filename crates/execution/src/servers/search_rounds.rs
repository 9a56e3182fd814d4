//! Decides which answers to a search count, and when to ask again (R176).
//!
//! A search asks the primaries in rounds, until exactly one answer covers each slot. While slots
//! change primaries, two answers may cover the same slot. An answer cannot be split, so the second
//! is dropped, and its other slots are requested again.

use std::time::Duration;

use cluster::SlotSet;
use cluster::router::Router;

use crate::indexes::question::{IndexAnswer, IndexTask};

/// A database's placement, as the requesting server knows it.
#[derive(Clone, Debug)]
pub(super) struct Placement {
    pub(super) is_pinned: bool,
    /// The slots that may hold the database's keys.
    pub(super) slots: SlotSet,
}

/// What the caller must do after a round.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Use these answers, which cover each slot exactly once.
    Finish(Vec<Vec<u8>>),
    /// Ask again at once: a primary has spent the question's time on building the index, and is not
    /// done yet.
    Ask,
    /// Ask after a pause, if the index still exists.
    AskLater,
    GiveUp(SearchFailure),
}

/// Why a search has failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SearchFailure {
    /// A primary has sent this error.
    Failed(String),
    /// A primary is still building the index.
    Building,
    /// No primary has answered for some slot.
    Changing,
}

/// The state of one search.
#[derive(Debug)]
pub(super) struct SearchRounds {
    task: IndexTask,
    /// The placement, reduced to the slots that no answer covers yet.
    unanswered: Placement,
    answers: Vec<Vec<u8>>,
}

impl SearchRounds {
    pub(super) fn new(task: IndexTask, placement: Placement) -> Self {
        Self { task, unanswered: placement, answers: Vec::new() }
    }

    /// Returns the slots that the next round asks for.
    pub(super) fn unanswered(&self) -> &Placement {
        &self.unanswered
    }

    /// Returns the task for the next round. Once an answer has been accepted, the task is partial.
    /// Otherwise a primary that leads all remaining slots would mistake them for the whole
    /// database.
    pub(super) fn task(&self) -> IndexTask {
        match &self.task {
            IndexTask::Whole if !self.answers.is_empty() => IndexTask::Partial(None),
            task => task.clone(),
        }
    }

    /// Processes the answers of a round. `elapsed` counts from the start of the search, and
    /// `present` returns the database's current placement.
    pub(super) fn step(
        &mut self,
        elapsed: Duration,
        answers: Vec<IndexAnswer>,
        present: impl FnOnce() -> Placement,
    ) -> Next {
        let mut is_building = false;
        for answer in answers {
            match answer {
                IndexAnswer::NotNow => {}
                IndexAnswer::Building => is_building = true,
                IndexAnswer::Failed(text) => return Next::GiveUp(SearchFailure::Failed(text)),
                IndexAnswer::Given(slots, bytes) if self.are_all_unanswered(&slots) => {
                    self.answers.push(bytes);
                    self.unanswered.slots.remove_all(&slots);
                }
                IndexAnswer::Given(..) => {}
            }
        }
        if self.unanswered.slots.is_empty() {
            return Next::Finish(std::mem::take(&mut self.answers));
        }

        // Start over if the placement has changed, because the database now lives in other slots.
        let present = present();
        if present.is_pinned != self.unanswered.is_pinned {
            self.unanswered = present;
            self.answers.clear();
        }
        match (elapsed < Router::RETRY_MAX, is_building) {
            (true, true) => Next::Ask,
            (true, false) => Next::AskLater,
            (false, true) => Next::GiveUp(SearchFailure::Building),
            (false, false) => Next::GiveUp(SearchFailure::Changing),
        }
    }

    fn are_all_unanswered(&self, slots: &SlotSet) -> bool {
        let mut answered = slots.clone();
        answered.remove_all(&self.unanswered.slots);
        answered.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn placement(is_pinned: bool, slots: Range<usize>) -> Placement {
        Placement { is_pinned, slots: SlotSet::of_range(slots) }
    }

    /// Returns an answer for these slots, whose bytes are the slots' numbers.
    fn given(slots: Range<u8>) -> IndexAnswer {
        let set = SlotSet::of_range(slots.start.into()..slots.end.into());
        IndexAnswer::Given(Box::new(set), slots.collect())
    }

    #[test]
    fn each_slot_counts_once_even_if_the_answers_overlap_r176() {
        let mut random = fastrand::Rng::with_seed(176);
        for _ in 0..500 {
            let mut rounds = SearchRounds::new(IndexTask::Whole, placement(false, 0..12));
            let answers = loop {
                let is_whole = rounds.unanswered().slots.count() == 12;
                assert_eq!(rounds.task() == IndexTask::Whole, is_whole);
                let answers = std::iter::repeat_with(|| {
                    let start = random.u8(0..12);
                    given(start..random.u8(start + 1..=12))
                });
                let answers = answers.take(3).collect();
                match rounds.step(Duration::ZERO, answers, || placement(false, 0..12)) {
                    Next::Finish(answers) => break answers,
                    next => assert_eq!(next, Next::AskLater),
                }
            };
            let mut slots = answers.concat();
            slots.sort_unstable();
            assert_eq!(slots, Vec::from_iter(0..12));
        }
    }

    #[test]
    fn a_change_of_placement_drops_the_answers_so_far_r176() {
        let mut rounds = SearchRounds::new(IndexTask::Whole, placement(false, 0..12));
        let pinned = || placement(true, 3..4);
        assert_eq!(rounds.step(Duration::ZERO, vec![given(0..6)], pinned), Next::AskLater);
        assert_eq!(rounds.task(), IndexTask::Whole);
        let next = rounds.step(Duration::ZERO, vec![given(3..4)], pinned);
        assert_eq!(next, Next::Finish(vec![vec![3]]));
    }

    #[test]
    fn a_search_that_lacks_a_slot_gives_up_and_names_the_cause_r176() {
        let early = Router::RETRY_MAX - Duration::from_millis(1);
        let failed = Next::GiveUp(SearchFailure::Failed("OOM".to_owned()));
        for (elapsed, answer, expected) in [
            (early, IndexAnswer::Building, Next::Ask),
            (early, IndexAnswer::NotNow, Next::AskLater),
            (early, IndexAnswer::Failed("OOM".to_owned()), failed),
            (Router::RETRY_MAX, IndexAnswer::Building, Next::GiveUp(SearchFailure::Building)),
            (Router::RETRY_MAX, IndexAnswer::NotNow, Next::GiveUp(SearchFailure::Changing)),
        ] {
            let mut rounds = SearchRounds::new(IndexTask::Summary, placement(false, 0..12));
            let answers = vec![given(0..11), answer];
            assert_eq!(rounds.step(elapsed, answers, || placement(false, 0..12)), expected);
        }
    }
}
