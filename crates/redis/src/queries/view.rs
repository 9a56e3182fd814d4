//! Builds a run's replies to queries, by applying the run's own changes to the answers that its
//! request has cached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};

use access::Login;
use bitcask::ScanHash;
use record_names::cursors::{
    PAGE_KEY_COUNT_MIN, SLOT_KEY_COUNT_MAX, ScanOrder, at_scan_hash, scan_hash_in,
};
use resp::Writer;
use search::{Overlay, Schema};

use super::answers::{Answers, CachedAnswers, ReplyKey};
use super::inquiry::{Describe, Inquiry};
use super::listing::{Filter, Placed};
use super::own_index::OwnIndex;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::host::CURSOR_END;
use crate::queries::keys::{ScanOptions, is_other_type, write_cursor, write_keys};
use crate::run_state::dispatch::execute;
use crate::run_state::keyspace::Keyspace;
use crate::script::check_time;

/// A key that the run has written.
#[derive(Debug)]
pub(crate) struct ListedChange {
    pub(crate) name: Vec<u8>,
    /// Whether the key had a value before the run.
    pub(crate) was_live: bool,
    pub(crate) is_live: bool,
}

/// What the run has changed in one database.
#[derive(Debug, Default)]
struct OwnKeys {
    /// The keys that the run has written, each with its effect on the key count.
    written: BTreeMap<Vec<u8>, i64>,
    added_count: i64,
    /// The written keys that have a value, and that the user may read.
    live: BTreeSet<Placed>,
    /// The indexes that the run has searched, by their ids.
    indexes: BTreeMap<u64, OwnIndex>,
}

/// The login and the cached answers of a request that may query the servers.
#[derive(Clone, Copy)]
pub(crate) struct Asker<'a> {
    /// The user's login; `None` if the server has no users.
    pub(crate) login: Option<&'a Login>,
    pub(crate) answers: &'a CachedAnswers,
}

/// The answers, as one run sees them.
#[derive(Debug)]
pub(crate) struct RunView<'a> {
    login: Option<&'a Login>,
    answers: MutexGuard<'a, Answers>,
    databases: BTreeMap<u8, OwnKeys>,
    random: fastrand::Rng,
}

impl<'a> RunView<'a> {
    pub(crate) fn new(asker: Asker<'a>) -> Self {
        let mut answers = asker.answers.lock();
        let random =
            fastrand::Rng::with_seed(*answers.seed.get_or_insert_with(|| fastrand::u64(..)));
        Self { login: asker.login, answers, databases: BTreeMap::new(), random }
    }

    pub(crate) fn note_change(&mut self, change: &ListedChange, order: ScanOrder) {
        let Some((database, key)) = record_names::key_in(&change.name) else { return };
        let own = self.databases.entry(database).or_default();
        for index in own.indexes.values_mut() {
            index.unread_keys.insert(key.to_vec());
        }
        let added = i64::from(change.is_live) - i64::from(change.was_live);
        let earlier = own.written.insert(key.to_vec(), added);
        own.added_count += added - earlier.unwrap_or(0);
        if change.is_live && self.login.is_none_or(|login| login.may_read(key)) {
            own.live.insert(Placed::new(order, &change.name));
        } else if earlier.is_some() {
            own.live.remove(&Placed::new(order, &change.name));
        }
    }

    /// `DBSIZE`.
    pub(crate) fn dbsize(
        &mut self,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let database = call.cx.database;
        self.answers.lock(database, b"", keyspace)?;
        self.answers.ask(keyspace, |answers, cx| answers.fetch_key_count(database, cx))?;
        let stored_count = self.answers.key_counts.get(&database).copied();
        let own = self.databases.entry(database).or_default();
        // Clamp at zero: without a lock, the run may have deleted keys that were created after the
        // count was taken.
        out.integer((count(stored_count.unwrap_or(0)) + own.added_count).max(0));
        Ok(())
    }

    /// `KEYS`.
    pub(crate) fn keys(
        &mut self,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let database = call.cx.database;
        let filter = Filter { pattern: Some(call.arg(1).to_vec()), ..Filter::all(call.cx) };
        self.answers.lock(database, filter.needle(), keyspace)?;
        self.answers.ask(keyspace, |answers, cx| answers.fetch_keys(&filter, call, cx))?;
        let Some(stored) = self.answers.keys.get(&filter) else { unreachable!("it was fetched") };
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
        keyspace: &mut Keyspace<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let ScanOptions { cursor, count, pattern, kind } = ScanOptions::parse(call)?;
        let filter = Filter {
            pattern: pattern.map(Vec::from),
            kind: kind.map(Vec::from),
            ..Filter::all(call.cx)
        };
        let cursor = filter.order.adopt(cursor);
        let (found, end) = self.step(&filter, cursor, count, call, keyspace)?;
        out.array(2);
        write_cursor(if end < CURSOR_END { end } else { 0 }, out);
        write_keys(&found.iter().collect::<Vec<_>>(), out);
        Ok(())
    }

    /// `RANDOMKEY`. Each run of a request draws the same numbers, so that it finds the same keys.
    pub(crate) fn randomkey(
        &mut self,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let filter = Filter::all(call.cx);
        for mut cursor in [filter.order.slot_start(self.random.u64(..CURSOR_END)), 0] {
            while cursor < CURSOR_END {
                let mut found;
                (found, cursor) = self.step(&filter, cursor, 1, call, keyspace)?;
                // The step may cover only the beginning of a large slot. In that case, prefer a
                // step from a random position inside the slot.
                if scan_hash_in(cursor).is_some() {
                    let inside = at_scan_hash(cursor, ScanHash(self.random.u32(..)));
                    let (later, _) = self.step(&filter, inside, 1, call, keyspace)?;
                    if !later.is_empty() {
                        found = later;
                    }
                }
                if let Some(key) = self.random.choice(found) {
                    out.bulk(key);
                    return Ok(());
                }
            }
        }
        out.null();
        Ok(())
    }

    /// Returns the keys of one step of a scan, and the step's end cursor.
    fn step(
        &mut self,
        filter: &Filter,
        cursor: u64,
        count: usize,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<(Vec<Vec<u8>>, u64)> {
        self.answers.lock(filter.database, filter.needle(), keyspace)?;
        self.answers
            .ask(keyspace, |answers, cx| answers.fetch_step(filter, cursor, count, call, cx))?;
        let listing = self.answers.listings.get(filter);
        let end = listing.and_then(|listing| listing.end_of_step(cursor, count));
        let (Some(listing), Some(mut end)) = (listing, end) else { unreachable!("it was fetched") };
        let own = self.databases.entry(filter.database).or_default();
        let until = |end| Placed::before(cursor)..Placed::before(end);
        // The listing's parts do not count the keys that the run has created, so shorten the step
        // if there are many.
        if own.live.len() > SLOT_KEY_COUNT_MAX
            && let Some(placed) = own.live.range(until(end)).nth(count.max(PAGE_KEY_COUNT_MIN))
        {
            end = placed.cursor.max(filter.order.after(cursor));
        }
        let mut found = matching(own.live.range(until(end)), filter)?;
        if let Some(kind) = &filter.kind {
            let command = call.cx.table.find(b"type").ok_or(Failure::SYNTAX)?;
            found.retain(|key| {
                let mut reply = Vec::new();
                execute(&Call::of(command, [key.as_slice()], call.cx), keyspace, &mut reply);
                !is_other_type(&reply, kind)
            });
        }
        let stored = listing.keys.range(until(end)).map(|placed| &placed.key);
        found.extend(stored.filter(|key| !own.written.contains_key(*key)));
        Ok((found.into_iter().cloned().collect(), end))
    }

    /// Locks the keys of the call's database that contain `needle`, before another kind of query
    /// looks for them.
    pub(crate) fn lock(
        &mut self,
        needle: &[u8],
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<()> {
        self.answers.lock(call.cx.database, needle, keyspace)
    }

    /// Removes and returns the run's overlay on an index. [`keep_index`](Self::keep_index) puts it
    /// back.
    pub(crate) fn take_index(&mut self, database: u8, id: u64, schema: &Arc<Schema>) -> OwnIndex {
        let own = self.databases.entry(database).or_default();
        // Discard an overlay of an older schema: another client may have added fields since the
        // run's last search.
        let kept = own.indexes.remove(&id).filter(|index| index.revision == schema.revision);
        kept.unwrap_or_else(|| OwnIndex {
            revision: schema.revision,
            overlay: Overlay::new(schema),
            fields: Some(BTreeSet::new()),
            keys: BTreeSet::new(),
            unread_keys: own.written.keys().cloned().collect(),
        })
    }

    /// Keeps the run's overlay on an index for its next search.
    pub(crate) fn keep_index(&mut self, database: u8, id: u64, index: OwnIndex) {
        self.databases.entry(database).or_default().indexes.insert(id, index);
    }

    pub(crate) fn may_read(&self, key: &[u8]) -> bool {
        self.login.is_none_or(|login| login.may_read(key))
    }

    /// Blocks while `ask` queries the servers. Each run asks again, because the question may depend
    /// on the run's changes.
    pub(crate) fn ask<T>(
        &mut self,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
        ask: impl Fn(&Inquiry<'_>) -> Outcome<T>,
    ) -> Outcome<T> {
        self.answers.ask_uncached(call, keyspace, ask)
    }

    /// Writes the reply that a call would get outside a request.
    pub(crate) fn reply(
        &mut self,
        describe: Describe,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        self.answers.ask(keyspace, |answers, cx| answers.fetch_reply(describe, call, cx))?;
        let Some(reply) = self.answers.replies.get(&ReplyKey::of(call)) else {
            unreachable!("it was fetched")
        };
        out.raw(reply.as_ref().map_err(Failure::clone)?);
        Ok(())
    }
}

/// Returns the keys that match a filter's pattern. Fails if a script's time runs out first.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::CallContext;

    #[test]
    fn a_search_reads_only_the_keys_written_since_its_runs_previous_search_r88() {
        let order = CallContext::new(protocol::Limits::default()).scan_order;
        let schema = Arc::new(Schema::parse(&[b"SCHEMA", b"a", b"TAG"]).unwrap());
        let answers = CachedAnswers::default();
        let mut view = RunView::new(Asker { login: None, answers: &answers });
        let mut read_count = 0;
        for number in 0..1000 {
            let name = format!("k{number}").into_bytes();
            view.note_change(&ListedChange { name, was_live: false, is_live: true }, order);
            let mut own = view.take_index(0, 7, &schema);
            own.include(Some(&[b"a"]));
            read_count += own.unread_keys.len();
            own.keys.append(&mut own.unread_keys);
            view.keep_index(0, 7, own);
        }
        assert_eq!(read_count, 1000);
    }
}
