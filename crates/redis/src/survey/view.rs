//! One run's replies: the answers of its survey, with its own changes on top.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use resp::Writer;

use super::answers::{Budget, Channels, Question, Questions, Survey, Wording};
use super::listing::{Filter, PART_KEY_COUNT_MAX, Placed};
use super::rounds::UNANSWERED;
use crate::call::{Call, Failure, Outcome, count};
use crate::commands::all_keys::{ScanOptions, is_other_type, write_keys};
use crate::execution::keyspace::{Keyspace, execute};
use crate::script::check_time;
use crate::script::{KILLED, was_killed};
use crate::server::CURSOR_END;
use crate::table;

/// A key that the run has written.
#[derive(Debug)]
pub(crate) struct KeyChange {
    pub(crate) name: Vec<u8>,
    /// Whether it had a value before the run.
    pub(crate) was_live: bool,
    pub(crate) is_live: bool,
}

/// What the run has changed in one database.
#[derive(Debug, Default)]
struct OwnKeys {
    /// The keys that it has written, and what each adds to the number of keys.
    written: BTreeMap<Vec<u8>, i64>,
    added_count: i64,
    /// Those that have a value, and that the user may read.
    live: BTreeSet<Placed>,
}

/// A survey, as one run sees it.
#[derive(Debug)]
pub(crate) struct View<'a> {
    survey: &'a Survey,
    databases: BTreeMap<u8, OwnKeys>,
    questions: Questions,
    channels: Channels,
    budget: Budget,
}

impl<'a> View<'a> {
    pub(crate) fn new(survey: &'a Survey) -> Self {
        Self {
            survey,
            databases: BTreeMap::new(),
            questions: Questions::new(),
            channels: Channels::new(),
            budget: survey.budget,
        }
    }

    /// Ends the run. After an error it counts for nothing.
    pub(crate) fn finish(mut self) -> Outcome<()> {
        // A script may have caught this error.
        self.budget.take(0)?;
        let is_answered = self.questions.is_empty() && self.channels.is_empty();
        self.survey.set_questions(self.questions, self.channels);
        if is_answered {
            return Ok(());
        }
        // A killed script must not run again with the answers.
        Err(if was_killed() { KILLED } else { UNANSWERED }.into())
    }

    pub(crate) fn note_change(&mut self, change: &KeyChange) {
        let Some((database, key)) = names::key_in(&change.name) else { return };
        let own = self.databases.entry(database).or_default();
        let added = i64::from(change.is_live) - i64::from(change.was_live);
        let earlier = own.written.insert(key.to_vec(), added);
        own.added_count += added - earlier.unwrap_or(0);
        if change.is_live && self.survey.login.may_read(key) {
            own.live.insert(Placed::new(database, key.to_vec()));
        } else if earlier.is_some() {
            own.live.remove(&Placed::new(database, key.to_vec()));
        }
    }

    fn ask(&mut self, question: Question, call: &Call<'_>) -> Outcome<()> {
        if let Entry::Vacant(entry) = self.questions.entry(question) {
            self.budget.take_question(call)?;
            entry.insert(call.to_owned());
        }
        Ok(())
    }

    /// `DBSIZE`.
    pub(crate) fn dbsize(&mut self, call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
        let database = call.cx.database;
        let stored_count = self.survey.key_counts.get(&database).copied();
        if stored_count.is_none() {
            self.ask(Question::KeyCount { database }, call)?;
        }
        let own = self.databases.entry(database).or_default();
        // The run may have deleted keys that are newer than the count.
        out.integer((count(stored_count.unwrap_or(0)) + own.added_count).max(0));
        Ok(())
    }

    /// Writes how many subscribers the message of a `PUBLISH` will reach.
    pub(crate) fn receiver_count(&mut self, call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
        let message = call.as_message().ok_or(Failure::SYNTAX)?;
        let channel = (message.kind, message.channel.to_vec());
        let known = self.survey.receiver_count(&channel);
        if known.is_none() {
            self.channels.insert(channel);
        }
        // A script may stop at the first channel without subscribers, and hide its other channels.
        out.integer(known.unwrap_or(1));
        Ok(())
    }

    /// `KEYS`.
    pub(crate) fn keys(&mut self, call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
        let database = call.cx.database;
        let filter = Filter { database, pattern: Some(call.arg(1).to_vec()), kind: None };
        let Some(stored) = self.survey.keys.get(&filter) else {
            out.array(0);
            return self.ask(Question::Keys(filter), call);
        };
        let own = self.databases.entry(database).or_default();
        let mut found = matching(own.live.iter(), &filter)?;
        found.extend(stored.iter().filter(|key| !own.written.contains_key(*key)));
        write_keys(&found, out);
        Ok(())
    }

    /// `SCAN`.
    pub(crate) fn scan(
        &mut self,
        call: &Call<'_>,
        keyspace: &mut dyn Keyspace,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let ScanOptions { cursor, count, pattern, kind } = ScanOptions::parse(call)?;
        let database = call.cx.database;
        let filter =
            Filter { database, pattern: pattern.map(Vec::from), kind: kind.map(Vec::from) };
        let listing = self.survey.listings.get(&filter);
        let end = listing.and_then(|listing| listing.end_of_step(cursor, count));
        out.array(2);
        let (Some(listing), Some(mut end)) = (listing, end) else {
            out.bulk("0");
            out.array(0);
            return self.ask(Question::Scan { filter, cursor, count }, call);
        };
        let own = self.databases.entry(database).or_default();
        let until = |end| Placed::before(cursor)..Placed::before(end);
        // The listing's parts do not count the keys that the run has made.
        if let Some(placed) = own.live.range(until(end)).nth(count.max(PART_KEY_COUNT_MAX)) {
            end = placed.cursor.max(cursor + 1);
        }
        let mut found = matching(own.live.range(until(end)), &filter)?;
        if let Some(kind) = kind {
            let command = table::find(b"type").ok_or(Failure::SYNTAX)?;
            found.retain(|key| {
                let mut reply = Vec::new();
                execute(&Call::of(command, [key.as_slice()], call.cx), keyspace, &mut reply);
                !is_other_type(&reply, kind)
            });
        }
        let stored = listing.keys.range(until(end)).map(|placed| &placed.key);
        found.extend(stored.filter(|key| !own.written.contains_key(*key)));
        out.bulk(if end < CURSOR_END { end } else { 0 }.to_string());
        write_keys(&found, out);
        Ok(())
    }

    /// Writes the reply that a call has outside of a request, or `empty` while that is not known.
    pub(crate) fn reply_or(
        &mut self,
        call: &Call<'_>,
        out: &mut Writer<'_>,
        empty: impl FnOnce(&mut Writer<'_>),
    ) -> Outcome<()> {
        let wording = Wording::of(call);
        let Some(reply) = self.survey.replies.get(&wording) else {
            empty(out);
            return self.ask(Question::Reply(wording), call);
        };
        out.raw(reply.as_ref().map_err(Failure::clone)?);
        Ok(())
    }
}

/// Returns the keys that match a filter's pattern, unless a script's time ends before.
fn matching<'k>(
    keys: impl Iterator<Item = &'k Placed>,
    filter: &Filter,
) -> Outcome<Vec<&'k Vec<u8>>> {
    let mut found = Vec::new();
    for Placed { key, .. } in keys {
        check_time()?;
        if filter.matches(key) {
            found.push(key);
        }
    }
    Ok(found)
}
