//! Asks the primaries about an index, until each slot is in exactly one answer (R176).
//!
//! While slots change their primaries, two answers may have the same slot. An answer cannot be split,
//! so the second is dropped, and its other slots are asked for again.

use std::time::Instant;

use cluster::router::Router;
use cluster::{Epoch, SlotSet};
use redis::host::{IndexQuestion, Indexes};
use resp::{Arg, Reply, read_reply};
use search::{Part, Scope, Summary};

use super::handle::ServerHandle;
use super::questions::{UNREADABLE, ask};
use crate::indexes::question::{IndexAnswer, IndexTask, QuestionHead, READ_DEFINITIONS, SEARCH};
use crate::request::level::present_context;
use crate::wire::errors::CHANGING;

impl Indexes for ServerHandle {
    fn announce(&self) {
        self.context.indexes.wake();
        ask(self, self.node.live_primaries().into_values(), &[READ_DEFINITIONS.into()]);
    }

    fn search(
        &self,
        question: IndexQuestion<'_>,
        args: &[&[u8]],
        scope: Scope<'_>,
    ) -> redis::Outcome<Vec<Part>> {
        let task = match scope {
            Scope::Whole => IndexTask::Whole,
            Scope::Partial(counts) => IndexTask::Partial(counts.cloned()),
        };
        gather(self, question, task, args, Part::take)
    }

    fn summary(&self, question: IndexQuestion<'_>) -> redis::Outcome<Summary> {
        let mut sum = Summary::default();
        gather(self, question, IndexTask::Summary, &[], Summary::take)?
            .into_iter()
            .for_each(|it| sum.add(it));
        Ok(sum)
    }
}

/// Returns the slots that may have keys of a database.
fn slots_of(server: &ServerHandle, database: u8, is_pinned: bool) -> SlotSet {
    let map = server.node.map();
    // A slot that never had an epoch was never written (R17).
    let mut slots = map.slots_like(|slot| map.slot(slot).epoch > Epoch(0));
    if is_pinned {
        slots.intersect(&SlotSet::from_iter([map.pinned_slot(database)]));
    }
    slots
}

fn read_answer(reply: &[u8]) -> Option<IndexAnswer> {
    let (Reply::Bulk(bytes), _) = read_reply(reply).ok()?? else { return None };
    IndexAnswer::from_bytes(bytes)
}

/// Returns answers that have each slot of the index's database once. `take` parses one.
fn gather<T>(
    server: &ServerHandle,
    question: IndexQuestion<'_>,
    task: IndexTask,
    args: &[&[u8]],
    take: fn(&mut &[u8]) -> Option<T>,
) -> redis::Outcome<Vec<T>> {
    let IndexQuestion { definition, rights, hidden_keys } = question;
    let is_pinned = || server.node.forms().pinned.has(definition.database);
    let first_head = |is_pinned| QuestionHead {
        id: definition.id,
        is_pinned,
        slots: slots_of(server, definition.database, is_pinned),
        rights,
        hidden_keys: hidden_keys.to_vec(),
        task: task.clone(),
    };
    let mut head = first_head(is_pinned());
    let mut answers = Vec::new();
    let begun_at = Instant::now();
    loop {
        // Ask for the slots that are left.
        let mut words: Vec<Arg<'_>> = vec![SEARCH.into(), head.to_bytes().into()];
        words.extend(args.iter().map(|arg| Arg::from(*arg)));
        let primaries = server.node.map().primaries_of(&head.slots);
        let mut is_building = false;
        for reply in ask(server, primaries.into_values(), &words) {
            match read_answer(&reply?).ok_or(UNREADABLE)? {
                IndexAnswer::NotNow => {}
                IndexAnswer::Building => is_building = true,
                IndexAnswer::Failed(text) => return Err(text.into()),
                IndexAnswer::Given(slots, bytes) if is_within(&slots, &head.slots) => {
                    answers.push(take(&mut &*bytes).ok_or(UNREADABLE)?);
                    head.slots.remove_all(&slots);
                }
                IndexAnswer::Given(..) => {}
            }
        }
        if head.slots.is_empty() {
            return Ok(answers);
        }

        // Prepare the next round. A database that has changed its form lies in other slots.
        if head.is_pinned != is_pinned() {
            head = first_head(!head.is_pinned);
            answers.clear();
        } else if head.task == IndexTask::Whole && !answers.is_empty() {
            head.task = IndexTask::Partial(None);
        }
        let name = definition.name.escape_ascii();
        if begun_at.elapsed() >= Router::RETRY_MAX {
            let building =
                format!("TRYAGAIN the index {name} is being built; FT.INFO shows how far");
            return Err(if is_building { building.into() } else { CHANGING.into() });
        }
        if !is_building {
            std::thread::sleep(Router::RETRY_PAUSE);
            // The primaries will never know an index that was dropped meanwhile.
            let cx = present_context(server.context.call_context, &server.node);
            let catalog = server.context.redis.indexes.read(server, cx)?;
            if !catalog.definitions.iter().any(|other| other.id == definition.id) {
                return Err(format!("ERR No such index {name}").into());
            }
        }
    }
}

fn is_within(slots: &SlotSet, all: &SlotSet) -> bool {
    let mut others = slots.clone();
    others.remove_all(all);
    others.is_empty()
}
