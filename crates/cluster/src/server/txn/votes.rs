//! Executes the steps of transactions at a slot's primary (R40, R41, R43).
//!
//! | step | it appends, as one atomic batch |
//! |---|---|
//! | vote | the vote |
//! | commit | the home slot's changes, the commit record and the request id |
//! | resolve | the vote's changes if it is committed, and the vote's end |
//!
//! An answer without a record tells what is stored. So it waits until all pending records of the slot
//! are committed, and needs the leases (R13).

use crate::event::{Ask, OpId, Outcome, Refusal, Reply};
use crate::map::level::Level;
use crate::rules::pages;
use crate::server::replica::Waiter;
use crate::server::replication::primary::Proposal;
use crate::server::requests::wait_queue::Operation;
use crate::server::requests::writes::{Newest, newest};
use crate::server::server_machine::{Context, Server};
use crate::server::txn::lock_table::{Committed, LockTable, OpenVote, fill, free_place};
use crate::server::txn::locks::{ASK_EVERY, TELL_EVERY};
use crate::storage::Storage;
use crate::storage_types::{Entry, Refused};
use crate::txn::codec::Wire as _;
use crate::txn::ledger::{self, PLACE_COUNT_MAX, Vote, commit_key, vote_key};
use crate::txn::steps::{Answer, Commit, Edit, Found, Name, Read, Step};
use crate::types::{Bytes, Lsn, SlotId};
use crate::update::Current;
use crate::write::Write;

/// How a step has ended.
enum Done {
    /// With an answer that depends on no record.
    Now(Answer),
    /// With one that tells what is stored.
    Told(Answer),
    /// With records, whose commit means yes.
    Written(Lsn),
    /// It is answered later, or has been.
    Later,
}

fn record(key: Bytes, value: Option<Vec<u8>>) -> Edit {
    Edit { key, value: value.map(Bytes::from), expires_at_ms: None }
}

fn has_put<'e>(mut edits: impl Iterator<Item = &'e Edit>) -> bool {
    edits.any(|edit| edit.value.is_some())
}

impl From<Edit> for Proposal {
    fn from(Edit { key, value, expires_at_ms }: Edit) -> Self {
        Self { key, value, expires_at_ms, request: None }
    }
}

impl Server {
    /// Begins a step, and returns its reply unless that must wait.
    pub(in crate::server) fn take_step(
        &mut self,
        slot: SlotId,
        (op, step): (OpId, Step),
        cx: &mut Context<'_>,
    ) -> Result<Option<Reply>, Refusal> {
        self.may_resolve(slot)?;
        // Nobody tries these again soon, so they wait for leases that are on their way.
        let is_patient = matches!(step, Step::Decide(_) | Step::Resolve(_, true));
        let again = is_patient.then(|| Ask::Step(Box::new(step.clone())));
        let done = match step {
            Step::Look(read) => self.look(slot, op, read, cx)?,
            Step::Lock(lock) => {
                self.ask_for_locks(slot, op, lock, cx.now);
                Done::Later
            }
            Step::Renew(name) => {
                self.locks.get_mut(&slot).into_iter().for_each(|it| it.renew(name, cx.now));
                Done::Told(Answer::Yes)
            }
            Step::Vote(name, home, edits) => self.vote(slot, (name, home), edits, cx)?,
            Step::Commit(commit) => self.commit_attempt(slot, op, commit, cx)?,
            Step::Resolve(name, is_committed) => self.resolve(slot, name, is_committed, cx)?,
            Step::Decide(name) => self.decide(slot, name, cx),
            Step::Forget(name) => {
                let places = self.locks.get_mut(&slot).into_iter().flat_map(|it| &mut it.commits);
                places.for_each(|place| _ = place.take_if(|commit| commit.name == name));
                Done::Now(Answer::Yes)
            }
        };
        match done {
            Done::Now(answer) => Ok(Some(Reply::answered(answer, false))),
            Done::Told(answer) => {
                let pending = self.replica(slot).and_then(|replica| replica.pending.last());
                if pending.is_some() && self.has_failed {
                    // Those records are never committed, and may count after a restart (R11).
                    return Err(Refusal::Broken);
                }
                let reply = Reply::answered(answer, false);
                match again.map(|ask| Operation { op, key: Bytes::from([]), ask }) {
                    _ if mutant!("a step answered without commit and leases") => Ok(Some(reply)),
                    Some(asked) => self.report_state_or_wait(slot, asked, pending, reply, cx.now),
                    None => self.report_state(op, slot, pending, reply, cx.now),
                }
            }
            Done::Written(lsn) => {
                let reply = Reply::answered(Answer::Yes, true);
                if mutant!("a step answered before its record is committed") {
                    return Ok(Some(reply));
                }
                self.wait(slot, lsn, Waiter { op, reply });
                Ok(None)
            }
            Done::Later => Ok(None),
        }
    }

    /// Returns whether this server serves the slot's transactions. An attempt must be able to end when the
    /// slot takes no new writes, or it would keep its keys locked in other slots.
    pub(in crate::server) fn may_resolve(&self, slot: SlotId) -> Result<(), Refusal> {
        match self.may_write(slot) {
            Err(Refusal::FewCopies | Refusal::Busy | Refusal::Broken) => Ok(()),
            other => other,
        }
    }

    fn look(
        &mut self,
        slot: SlotId,
        op: OpId,
        read: Read,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        let Some(key) = read.keys.iter().find(|key| self.is_locked(slot, key, false)).cloned()
        else {
            return self.read_keys(slot, &read, cx.storage).map(Done::Told);
        };
        let asked = Operation { op, key: key.clone(), ask: Ask::Step(Box::new(Step::Look(read))) };
        self.block(asked, slot, key, false);
        Ok(Done::Later)
    }

    /// Returns the newest state of keys, pending records included.
    pub(in crate::server) fn read_keys(
        &self,
        slot: SlotId,
        read: &Read,
        storage: &mut dyn Storage,
    ) -> Result<Answer, Refusal> {
        let lens = read.keys.iter().map(|key| self.stored_len(slot, key, storage) as u64);
        if let Some(len) = read.len_max.and_then(|max| Some(lens.sum()).filter(|len| *len > max)) {
            return Ok(Answer::Large(len));
        }
        let find = |key: &Bytes| self.find_for(read, slot, key, storage);
        Ok(Answer::Found(read.keys.iter().map(find).collect::<Result<_, _>>()?, self.age_max))
    }

    /// Returns the newest state of a key, with what a coordinator needs to let it expire by the
    /// time of its run (R40).
    fn find_for(
        &self,
        read: &Read,
        slot: SlotId,
        key: &[u8],
        storage: &mut dyn Storage,
    ) -> Result<Found, Refusal> {
        let wants_value = read.len_max.is_some();
        let mut found = self.find(slot, key, (wants_value, read.now_ms), storage)?;
        let is_pending = || self.replica(slot).is_none_or(|it| it.pending.newest(key).is_some());
        // An older coordinator would write an expired value back.
        if found.value.is_some() || self.map.level() < Level::ZONES || is_pending() {
            return Ok(found);
        }
        let expires_at_ms = storage.expires_at_ms(slot, key);
        if found.is_live {
            found.expires_at_ms = expires_at_ms;
        } else if wants_value && expires_at_ms.is_some_and(|at_ms| at_ms > read.now_ms) {
            found.value = storage.read(slot, key).ok_or(Refusal::Broken)?.value;
            found.expires_at_ms = expires_at_ms;
        }
        Ok(found)
    }

    /// Returns the newest state of a key. A pending value expires by `now_ms`.
    pub(in crate::server) fn find(
        &self,
        slot: SlotId,
        key: &[u8],
        (wants_value, now_ms): (bool, u64),
        storage: &mut dyn Storage,
    ) -> Result<Found, Refusal> {
        let newest = self.replica(slot).and_then(|it| newest(it, key, storage));
        let version = Entry::version(newest.map(Newest::entry), || storage.horizon(slot));
        let Some(newest) = newest else { return Ok(Found { version, ..Found::default() }) };
        let mut found = Found { version, is_live: newest.is_live, ..Found::default() };
        let mut take = |current: Option<Current<'_>>| {
            found.is_live = current.is_some();
            found.value = current.filter(|_| wants_value).map(|current| current.value.into());
            found.expires_at_ms = current.and_then(|current| current.expires_at_ms);
        };
        if newest.is_live && newest.is_pending {
            let record = storage.read_pending(slot, newest.lsn, key).ok_or(Refusal::Broken)?;
            take(record.current().filter(|it| it.expires_at_ms.is_none_or(|at| at > now_ms)));
        } else if newest.is_live && wants_value && !storage.look_at(slot, key, &mut take) {
            return Err(Refusal::Broken);
        }
        Ok(found)
    }

    /// Returns whether an attempt has its locks in a slot, and no value that it changes has expired since it
    /// was read: readers may have seen it go.
    fn still_holds<'e>(
        &self,
        (slot, name): (SlotId, Name),
        edits: impl Iterator<Item = &'e Edit>,
        storage: &dyn Storage,
    ) -> bool {
        let holder = self.locks.get(&slot).and_then(|table| table.unvoted(name));
        let (Some(holder), Some(replica)) = (holder, self.replica(slot)) else {
            return mutant!("an attempt goes on without its locks");
        };
        let is_live = |key: &[u8]| newest(replica, key, storage).is_some_and(|it| it.is_live);
        let stays = |key: &[u8]| is_live(key) || mutant!("an expired value changed");
        let mut edits = edits.filter(|edit| pages::stands_for_itself(&edit.key));
        edits.all(|it| holder.keys.get(&it.key).is_some_and(|was| !was || stays(&it.key)))
    }

    /// Checks that a slot has a free place, and disk space for a record that must stay.
    fn place_in<T>(
        &self,
        slot: SlotId,
        places: impl Fn(&LockTable) -> &Vec<Option<T>>,
        storage: &dyn Storage,
    ) -> Result<usize, Refusal> {
        self.check_room(slot, true, storage)?;
        let place = self.locks.get(&slot).map_or(0, |table| free_place(places(table)));
        if place < PLACE_COUNT_MAX { Ok(place) } else { Err(Refusal::Busy) }
    }

    fn vote(
        &mut self,
        slot: SlotId,
        (name, home): (Name, SlotId),
        mut edits: Vec<Edit>,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        self.may_write(slot)?;
        let is_paused = cx.now < self.votes_paused_until;
        if is_paused || !self.still_holds((slot, name), edits.iter(), cx.storage) {
            return Ok(Done::Now(Answer::No));
        }
        let place = self.place_in(slot, |table| &table.votes, cx.storage)?;
        edits.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let mut vote = Vote { name, home, read: Vec::new(), edits };
        let holder = self.locks.get(&slot).and_then(|table| table.unvoted(name));
        let keys = holder.into_iter().flat_map(|holder| holder.keys.keys());
        vote.read = keys.filter(|key| !vote.writes(key)).cloned().collect();
        let lsn = self.propose(slot, record(vote_key(place), Some(vote.to_bytes())).into(), cx)?;
        let open = OpenVote { vote, since: cx.now, due_at: cx.now + ASK_EVERY };
        self.locks.entry(slot).or_default().open(place, open);
        self.counts.vote_count += 1;
        Ok(Done::Written(lsn))
    }

    fn commit_attempt(
        &mut self,
        slot: SlotId,
        op: OpId,
        commit: Commit,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        self.may_write(slot)?;
        let Commit { name, request, others, mut edits, reply } = commit;
        if self.locks.get(&slot).is_some_and(|table| table.has_committed(name)) {
            return Ok(Done::Told(Answer::Yes));
        }
        let kept = request.filter(|_| reply.is_some());
        let kept = kept.and_then(|request| self.kept_reply(slot, request, cx.storage));
        let is_known = request.is_some_and(|it| self.known(slot, it, cx.storage).is_some());
        if (kept.is_some() || is_known) && !mutant!("a repeated request committed again") {
            self.release(slot, name);
            return Ok(Done::Told(Answer::Repeated(kept)));
        }
        let here = if self.config.is_standalone { &others[..] } else { &[] };
        let holds = |slot: &SlotId| {
            let from = edits.iter().skip(edits.partition_point(|(of, _)| of < slot));
            let edits = from.take_while(|(of, _)| of == slot).map(|(_, edit)| edit);
            self.still_holds((*slot, name), edits, cx.storage)
        };
        if !holds(&slot) || !here.iter().all(holds) {
            self.release(slot, name);
            return Ok(Done::Told(Answer::No));
        }
        self.check_room(slot, has_put(edits.iter().map(|(_, edit)| edit)), cx.storage)?;
        if let Some((request, (reply, until_ms))) = request.zip(reply) {
            edits.push((slot, ledger::reply_record(request, &reply, until_ms)));
        }
        let done = match self.config.is_standalone {
            true => self.commit_all_slots(op, &edits, cx)?,
            false => self.commit_home(slot, (name, request), others.clone(), edits, cx)?,
        };
        [slot].iter().chain(here).for_each(|slot| _ = self.release(*slot, name));
        self.counts.commit_count += 1;
        Ok(done)
    }

    /// Appends the decision: the home slot's changes, and the record that the other slots may ask for.
    fn commit_home(
        &mut self,
        slot: SlotId,
        (name, request): (Name, Option<(u64, u64)>),
        others: Vec<SlotId>,
        edits: Vec<(SlotId, Edit)>,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        let place = || self.place_in(slot, |table| &table.commits, cx.storage);
        let place = (!others.is_empty()).then(place).transpose()?;
        let value = || Some((name, others.clone()).to_bytes());
        let kept = place.filter(|_| !mutant!("a commit kept in memory only"));
        let kept = kept.map(|place| record(commit_key(place), value()));
        let edits = edits.into_iter().map(|(_, edit)| edit).chain(kept);
        let mut proposals: Vec<_> = edits.map(Proposal::from).collect();
        let Some(first) = proposals.first_mut() else { return Ok(Done::Told(Answer::Yes)) };
        first.request = request.map(|request| Outcome::Replaced.request(request));
        let lsn = self.propose_group(slot, proposals, cx)?;
        if let Some(place) = place {
            let (table, due_at) = (self.locks.entry(slot).or_default(), cx.now + TELL_EVERY);
            fill(&mut table.commits, place, Committed { name, others, lsn, due_at });
            table.tidy_at = due_at;
        }
        Ok(Done::Written(lsn))
    }

    /// Writes the changes of a standalone server, which needs no votes, as one atomic batch.
    fn commit_all_slots(
        &mut self,
        op: OpId,
        edits: &[(SlotId, Edit)],
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        let writes = edits.iter().map(|(slot, Edit { key, value, expires_at_ms })| {
            let (value, expires_at_ms) = (value.as_deref(), *expires_at_ms);
            (*slot, Write { key, value, expires_at_ms, condition: None, request: None })
        });
        let reply = match self.commit_alone(cx.now, &writes.collect::<Vec<_>>(), cx.storage) {
            None => return Err(Refusal::Stopped),
            Some(Err(Refused::Full)) => return Err(Refusal::Full),
            // Some of it may be in the log, and count after a restart (R11).
            Some(Err(Refused::Failed)) => Reply::Unknown,
            Some(Ok(())) => Reply::answered(Answer::Yes, true),
        };
        Self::reply(op, reply, cx);
        Ok(Done::Later)
    }

    fn resolve(
        &mut self,
        slot: SlotId,
        name: Name,
        is_committed: bool,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        let Some(table) = self.locks.get_mut(&slot) else { return Ok(Done::Told(Answer::No)) };
        table.candidates.retain(|(_, of), candidate| {
            if *of == name {
                Self::reply(candidate.op, Reply::Refused(Refusal::Stopped), cx);
            }
            *of != name
        });
        let open = table.holders.get(&name).and_then(|holder| holder.open.as_ref());
        let Some((open, place)) = open.zip(table.votes.iter().position(|it| *it == Some(name)))
        else {
            let had_locks = self.release(slot, name) || mutant!("lost locks called intact");
            return Ok(Done::Told(if had_locks { Answer::Yes } else { Answer::No }));
        };
        // Free places at the end are deleted, and others stay, so that there is no gap.
        let is_used = |(at, vote): (usize, &Option<Name>)| at != place && vote.is_some();
        let count = table.votes.iter().enumerate().rposition(is_used).map_or(0, |last| last + 1);
        let freed = (place < count).then(|| record(vote_key(place), Some(Vec::new())));
        let deleted = (count..table.votes.len()).map(|place| record(vote_key(place), None));
        let edits = open.vote.edits.iter().filter(|_| is_committed).cloned();
        let proposals = edits.chain(freed).chain(deleted).map(Proposal::from).collect();
        let since = open.since;
        let lsn = self.propose_group(slot, proposals, cx)?;
        self.release(slot, name);
        let table = self.locks.entry(slot).or_default();
        table.votes.truncate(count);
        table.votes.get_mut(place).map(Option::take);
        table.resolving.push_back((lsn, since));
        Ok(Done::Written(lsn))
    }

    /// Says whether an attempt is committed. Once its locks are gone here, it can never commit (R41).
    fn decide(&mut self, slot: SlotId, name: Name, cx: &Context<'_>) -> Done {
        let Some(table) = self.locks.get(&slot) else { return Done::Told(Answer::No) };
        if table.has_committed(name) {
            return Done::Told(Answer::Yes);
        }
        if mutant!("a no that leaves the locks standing") {
            return Done::Told(Answer::No);
        }
        if table.holders.get(&name).is_some_and(|holder| !holder.has_expired(cx.now)) {
            return Done::Now(Answer::Undecided);
        }
        self.take_locks(slot, name);
        Done::Told(Answer::No)
    }

    /// Deletes the records of commits that nobody will ask for, as far as that leaves no gap.
    pub(in crate::server) fn delete_forgotten_commits(
        &mut self,
        slot: SlotId,
        cx: &mut Context<'_>,
    ) {
        let places = self.locks.get(&slot).map_or(&[][..], |table| &table.commits);
        let count = places.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
        let deletes = (count..places.len()).map(|at| record(commit_key(at), None).into()).collect();
        if self.may_write(slot).is_ok() && self.propose_group(slot, deletes, cx).is_ok() {
            self.locks.entry(slot).or_default().commits.truncate(count);
        }
    }

    /// Takes over the votes and commits of a slot, before this server serves it (R41). Returns whether it
    /// could read them all.
    pub(in crate::server) fn load_ledger(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        self.replica_mut(slot).into_iter().for_each(|replica| replica.note_votes(cx.storage));
        let (mut table, mut is_whole) = (LockTable::default(), true);
        let mut values = |key: fn(usize) -> Bytes| -> Vec<Bytes> {
            let found = (0..).map(|place| self.find(slot, &key(place), (true, 0), cx.storage));
            let values = found.map_while(|found| {
                is_whole &= found.is_ok();
                found.map_or(Some(Bytes::from([])), |found| found.value)
            });
            values.collect()
        };
        let (votes, commits) = (values(vote_key), values(commit_key));
        table.votes.resize(votes.len(), None);
        for (place, value) in
            votes.iter().enumerate().filter(|_| !mutant!("votes lost at a failover"))
        {
            let Some(vote) = Vote::from_bytes(value) else { continue };
            table.open(place, OpenVote { vote, since: cx.now, due_at: cx.now });
        }
        let commit = |(name, others)| Committed { name, others, lsn: Lsn(0), due_at: cx.now };
        table.commits.extend(commits.iter().map(|it| <(_, _)>::from_bytes(it).map(commit)));
        if !table.is_empty() {
            self.locks.insert(slot, table);
        }
        is_whole
    }
}
