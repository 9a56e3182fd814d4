//! Sends searches and other questions about an index to the primaries, in the rounds that
//! [`SearchRounds`] decides (R176).

use std::time::Instant;

use cluster::router::Router;
use cluster::{Epoch, Feature, SlotSet};
use records::questions::PrimaryQuestion;
use redis::host::{IndexQuestion, Indexes};
use redis::indexes::failure_of;
use redis::memory_limits::lone_request_len_max;
use resp::Arg;
use search::{Part, Scope, Summary};

use super::handle::ServerHandle;
use super::questions::{UNREADABLE, ask, read_string};
use super::search_rounds::{Next, Placement, SearchFailure, SearchRounds};
use crate::indexes::question::{IndexAnswer, IndexTask, QuestionHead};
use crate::request::level::present_context;
use crate::wire::errors::CHANGING;

/// Minimum memory allowance of each primary, however many primaries share a search's memory. This
/// fits a typical page.
const SHARE_LEN_MIN: usize = 64 << 10;

/// An answer takes memory twice: as bytes, and as parsed hits.
const ANSWER_FACTOR: usize = 2;

impl Indexes for ServerHandle {
    fn announce(&self) {
        self.context.indexes.wake();
        ask(
            self,
            self.node.live_primaries().into_values(),
            &[PrimaryQuestion::ReadIndexes.word().into()],
        );
    }

    fn search(
        &self,
        question: IndexQuestion<'_>,
        args: &[&[u8]],
        scope: Scope<'_>,
        len_max: Option<usize>,
    ) -> redis::Outcome<Vec<Part>> {
        let task = match scope {
            Scope::Whole => IndexTask::Whole,
            Scope::Partial(counts) => IndexTask::Partial(counts.cloned()),
        };
        gather(self, question, task, args, len_max, Part::take)
    }

    fn summary(&self, question: IndexQuestion<'_>) -> redis::Outcome<Summary> {
        let mut sum = Summary::default();
        gather(self, question, IndexTask::Summary, &[], None, Summary::take)?
            .into_iter()
            .for_each(|it| sum.add(it));
        Ok(sum)
    }
}

/// Returns a database's current placement.
fn placement_of(server: &ServerHandle, database: u8) -> Placement {
    let is_pinned = server.node.placements().pinned.has(database);
    let map = server.node.map();
    // Leave out the slots that never had an epoch, because they were never written (R17).
    let mut slots = map.slots_like(|slot| map.slot(slot).epoch > Epoch(0));
    if is_pinned {
        slots.intersect(&SlotSet::from_iter([map.pinned_slot(database)]));
    }
    Placement { is_pinned, slots }
}

/// Returns each primary's part of `len` bytes, divided among the primaries of these slots. Returns
/// `None` if the cluster's format level does not allow such a limit in a question yet (R48).
fn share_of(server: &ServerHandle, len: usize, slots: &SlotSet) -> Option<usize> {
    let map = server.node.map();
    let share_len = len / map.primaries_of(slots).len().max(1);
    map.allows(Feature::SearchAnswers).then_some(share_len.max(SHARE_LEN_MIN))
}

/// How the primaries of a round are asked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turns {
    Together,
    /// Used when each answer may take a request's full memory limit. The round fails as soon as the
    /// answers so far are too large together.
    OneByOne,
}

/// Asks the primaries of a question's slots.
fn ask_round(
    server: &ServerHandle,
    head: &QuestionHead<'_>,
    args: &[&[u8]],
    turns: Turns,
) -> redis::Outcome<Vec<IndexAnswer>> {
    let mut words: Vec<Arg<'_>> =
        vec![PrimaryQuestion::Search.word().into(), head.to_bytes().into()];
    words.extend(args.iter().map(|arg| Arg::from(*arg)));
    let primaries = server.node.map().primaries_of(&head.slots);
    let read = |reply: redis::Outcome<Vec<u8>>| {
        let bytes = read_string(&reply?).ok_or(UNREADABLE)?;
        Ok(IndexAnswer::from_bytes(&bytes).ok_or(UNREADABLE)?)
    };
    if turns == Turns::Together || primaries.len() == 1 {
        return ask(server, primaries.into_values(), &words).into_iter().map(read).collect();
    }
    // Ask one primary at a time, and stop as soon as the answers are too large.
    let mut answers = Vec::new();
    let mut len = 0;
    for reply in primaries.into_values().flat_map(|slot| ask(server, [slot], &words)) {
        len += reply.as_ref().map_or(0, Vec::len);
        if len > lone_request_len_max() / ANSWER_FACTOR {
            return Err(failure_of(&search::Error::TooLarge));
        }
        answers.push(read(reply)?);
        if matches!(answers.last(), Some(IndexAnswer::Failed(_))) {
            break;
        }
    }
    Ok(answers)
}

/// Returns answers that cover each slot of the index's database exactly once. `take` parses one
/// answer.
fn gather<T>(
    server: &ServerHandle,
    question: IndexQuestion<'_>,
    task: IndexTask,
    args: &[&[u8]],
    len_max: Option<usize>,
    take: fn(&mut &[u8]) -> Option<T>,
) -> redis::Outcome<Vec<T>> {
    let IndexQuestion { definition, permissions, hidden_keys } = question;
    definition.check()?;
    let name = definition.name.escape_ascii();
    let placement = || placement_of(server, definition.database);
    let is_search = task != IndexTask::Summary;
    let mut rounds = SearchRounds::new(task, placement());
    let turns = if len_max.is_none() && is_search { Turns::OneByOne } else { Turns::Together };
    let len_max = len_max.and_then(|len| share_of(server, len, &rounds.unanswered().slots));
    let begun_at = Instant::now();
    loop {
        let Placement { is_pinned, slots } = rounds.unanswered().clone();
        let head = QuestionHead {
            id: definition.id,
            revision: definition.schema.revision,
            is_pinned,
            slots,
            permissions,
            hidden_keys: hidden_keys.to_vec(),
            task: rounds.task(),
            len_max,
        };
        let answers = ask_round(server, &head, args, turns)?;
        match rounds.step(begun_at.elapsed(), answers, placement) {
            Next::Finish(answers) => {
                let parsed = answers.into_iter().map(|bytes| take(&mut bytes.as_slice()));
                return Ok(parsed.collect::<Option<_>>().ok_or(UNREADABLE)?);
            }
            Next::Ask => {}
            Next::AskLater => {
                std::thread::sleep(Router::RETRY_PAUSE);
                // Stop if the index was dropped meanwhile, because the primaries would never answer
                // for it.
                let cx = present_context(server.context.call_context, &server.node);
                let catalog = server.context.redis.indexes.read(server, cx)?;
                if !catalog.definitions.iter().any(|other| other.id == definition.id) {
                    return Err(format!("ERR No such index {name}").into());
                }
            }
            Next::GiveUp(SearchFailure::Failed(text)) => return Err(text.into()),
            Next::GiveUp(SearchFailure::Changing) => return Err(CHANGING.into()),
            Next::GiveUp(SearchFailure::Building) => {
                let text = format!("the index {name} is being built; FT.INFO shows how far");
                return Err(format!("TRYAGAIN {text}").into());
            }
        }
    }
}
