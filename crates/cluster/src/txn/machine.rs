//! The coordinator of one transaction.
//!
//! An attempt that loses its locks is followed by another at once. One that meets a refusal ends the
//! transaction, and the caller tries again later. Only a commit is sent again here, because only its
//! answer says what has happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use names::token_of;

use super::event::{Action, Event, Plan, StepId, View};
use super::fetched::{self, Fetched, Ran};
use crate::event::{Refusal, Reply};
use crate::map::Map;
use crate::router::{Outcome, Router};
use crate::rules::pages::{needs_second_look, stands_for_itself};
use crate::txn::settlement::Settlement;
use crate::txn::steps::{
    Answer, CHANGES_LEN_MAX, Commit, Edit, Found, KEY_COUNT_MAX, LONG_AGE, Lock, Name,
    READ_LEN_MAX, Read, Step,
};
use crate::types::{Bytes, ServerId, SlotId, Time, millis};
use crate::update::Compute;

/// How long locks outlast a coordinator that is gone.
const LOCK_LIFETIME: Duration = Duration::from_millis(800);

/// How often the map is checked while steps are under way.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Attempts that read without locks, and attempts that have an age of their own. An attempt with the age
/// of the first takes the locks of others, who would do the same in turn.
const OPTIMIST_COUNT: u32 = 3;

/// No attempt begins after this time.
const ATTEMPTS_FOR: Duration = Duration::from_secs(20);

/// A run that misses keys may ask for others than the next. Together they may be this many times the limit.
const GUESS_FACTOR: usize = 4;

/// Bytes of values that each slot may return without a claim, however many slots there are.
const SLOT_LEN_MIN: usize = 4096;

/// Most pages that are fetched in one round, so that no step holds up its server.
const ROUND_PAGE_COUNT: usize = 1024;

/// A page takes up to this many times its bytes: as it was fetched, and in the reply and its copy.
const PAGE_COST: usize = 3;

/// The coordinator of one transaction.
#[derive(Debug)]
pub struct Transaction {
    plan: Plan,
    phase: Phase,
    begun_at: Time,
    attempt_count: u32,
    /// The age of the first attempt.
    first_age: u64,
    is_long: bool,
    /// How often it names one key at most. Its reply may have that key's value as often.
    use_count_max: usize,
    /// Undeclared keys whose expiry has ended an attempt. Later ones read them at their start.
    early_keys: BTreeSet<Bytes>,
    attempt: Attempt,
    /// The steps of the present round that are not answered: where each went, and the keys that it reads.
    open: BTreeMap<SlotId, (ServerId, Vec<Bytes>)>,
    round: u64,
    round_since: Time,
}

#[derive(Debug, Default)]
struct Attempt {
    /// Its name and age, if it takes locks.
    locks: Option<(Name, u64)>,
    /// The slots in which it may have locks.
    slots: BTreeSet<SlotId>,
    renewed_at: Time,
    fetched: Fetched,
    /// The bytes of the values, and whether some were too large to be sent.
    len: usize,
    is_large: bool,
    /// The pages that wait for their round, how many were missed in all, and the bytes of those it has.
    wanted: Vec<Bytes>,
    page_count: usize,
    pages_len: usize,
    /// The time of its runs, from when it has read its first keys.
    now_ms: Option<u64>,
    has_new_time: bool,
    /// The keys whose values were live at that time, and had expired when they were read.
    expired: BTreeSet<Bytes>,
    /// The run that counts.
    ran: Option<Ran>,
    commit: Option<(SlotId, Commit)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    New,
    Reading,
    Running,
    /// It waits until what a run without changes has read is committed.
    Confirming,
    /// It makes sure that a run without changes saw one moment.
    Checking,
    Voting,
    /// `lost_at` is when a try of the commit first got no answer.
    Committing {
        lost_at: Option<Time>,
    },
    Ended,
}

/// The environment of a step.
struct Context<'a> {
    now: Time,
    view: View<'a>,
    actions: &'a mut Vec<Action>,
}

/// Sorts keys by their slots.
fn by_slot(keys: impl Iterator<Item = (SlotId, Bytes)>) -> BTreeMap<SlotId, Vec<Bytes>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    keys.for_each(|(slot, key)| all.entry(slot).or_default().push(key));
    all
}

impl Transaction {
    /// How often locks are renewed.
    pub const RENEW_EVERY: Duration = Duration::from_millis(300);

    /// Returns a transaction that begins at the first [`Event::Tick`].
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        let mut keys: Vec<_> = plan.keys.iter().collect();
        keys.sort_unstable();
        Self {
            use_count_max: keys.chunk_by(|a, b| a == b).map(<[_]>::len).max().unwrap_or(1),
            plan,
            phase: Phase::New,
            begun_at: Time(0),
            attempt_count: 0,
            first_age: 0,
            is_long: false,
            early_keys: BTreeSet::new(),
            attempt: Attempt::default(),
            open: BTreeMap::new(),
            round: 0,
            round_since: Time(0),
        }
    }

    /// Runs the update on the keys that the present attempt has read.
    #[must_use]
    pub fn run(&self, compute: &dyn Compute, map: &Map) -> Ran {
        let first = self.plan.keys.first().map_or(&[][..], |key| key);
        let limits = (self.key_count_max(), self.is_long);
        fetched::run(compute, (&self.attempt.fetched, map.ring()), first, limits)
    }

    /// Returns whether the last [`Action::Run`] has the present time, and not an earlier run's.
    #[must_use]
    pub fn has_new_time(&self) -> bool {
        self.attempt.has_new_time
    }

    /// Returns the steps that renew its locks. During a long run the host sends them by itself.
    pub fn renewals(&self) -> impl Iterator<Item = (SlotId, Step)> {
        let Attempt { locks, slots, .. } = &self.attempt;
        locks.iter().flat_map(|(name, _)| slots.iter().map(|slot| (*slot, Step::Renew(*name))))
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(&mut self, now: Time, event: Event, view: View<'_>, actions: &mut Vec<Action>) {
        let cx = &mut Context { now, view, actions };
        match (event, self.phase) {
            (Event::Tick, Phase::New) => {
                self.begun_at = now;
                self.begin_attempt(cx);
            }
            (Event::Tick, Phase::Committing { .. }) if self.open.is_empty() => self.send_commit(cx),
            (Event::Tick, _) if !self.open.is_empty() => self.check_round(cx),
            (Event::Replied(id, reply), _) if id.round == self.round => {
                self.take(id.slot, reply, cx)
            }
            (Event::Ran(ran), Phase::Running) => self.take_run(ran, cx),
            _ => {}
        }
    }

    fn key_count_max(&self) -> usize {
        if self.plan.is_standalone { usize::MAX } else { KEY_COUNT_MAX }
    }

    fn begin_attempt(&mut self, cx: &mut Context<'_>) {
        self.release(cx);
        if cx.now.since(self.begun_at) >= ATTEMPTS_FOR {
            return self.refuse(Refusal::Locked, cx);
        }
        let name = cx.view.names.next();
        if self.attempt_count == 0 {
            self.first_age = name.number;
        }
        let is_optimist = self.attempt_count < OPTIMIST_COUNT;
        let age = match () {
            () if self.is_long => LONG_AGE,
            () if is_optimist => name.number,
            () => self.first_age,
        };
        let is_starved = !is_optimist && !mutant!("a snapshot that never takes locks");
        let needs_locks = self.plan.is_write || self.is_long || is_starved;
        let locks = needs_locks.then_some((name, age));
        self.attempt = Attempt { locks, renewed_at: cx.now, ..Attempt::default() };
        self.attempt_count += 1;
        let mut keys: BTreeSet<_> = self.plan.keys.iter().cloned().collect();
        if keys.len() > self.key_count_max() {
            return self.refuse(Refusal::TooManyKeys, cx);
        }
        keys.extend(self.early_keys.iter().cloned());
        self.fetch(keys, !self.plan.is_blind, cx);
    }

    /// Reads keys, and locks them if the attempt takes locks.
    fn fetch(&mut self, keys: BTreeSet<Bytes>, wants_values: bool, cx: &mut Context<'_>) {
        if !keys.is_empty() && !cx.view.map.has_transactions() {
            // A server that has just started may not have its cluster's map yet.
            let has_map = cx.view.map.slots().any(|(_, slot)| slot.primary.is_some());
            return self.refuse(if has_map { Refusal::CrossSlot } else { Refusal::Stopped }, cx);
        }
        let slot_of = |key: &[u8]| cx.view.map.ring().slot_of(token_of(key));
        let keys = by_slot(keys.into_iter().map(|key| (slot_of(&key), key)));
        let share = |len: usize| (len / self.use_count_max / keys.len().max(1)).max(SLOT_LEN_MIN);
        let len_max = self.plan.small_len_max.map_or(self.read_len_max(), share);
        let lifetime_ms = millis(LOCK_LIFETIME);
        let now_ms = self.attempt.now_ms.unwrap_or(cx.view.now_ms);
        let step = |(slot, keys)| {
            let len_max = wants_values.then_some(len_max as u64);
            let read = Read { keys, len_max, now_ms };
            let Some((name, age)) = self.attempt.locks else { return (slot, Step::Look(read)) };
            let is_first = self.attempt.slots.insert(slot);
            (slot, Step::Lock(Lock { name, age, lifetime_ms, is_first, read }))
        };
        let steps = keys.into_iter().map(step).collect();
        self.begin_round(Phase::Reading, steps, cx);
    }

    fn read_len_max(&self) -> usize {
        if self.plan.is_standalone { usize::MAX } else { READ_LEN_MAX }
    }

    fn begin_round(&mut self, phase: Phase, steps: Vec<(SlotId, Step)>, cx: &mut Context<'_>) {
        (self.phase, self.round, self.round_since) = (phase, self.round + 1, cx.now);
        self.open.clear();
        let primary = |(slot, _): &(SlotId, Step)| cx.view.map.slot(*slot).primary_id();
        let Some(primaries) = steps.iter().map(primary).collect::<Option<Vec<_>>>() else {
            return self.fail(Reply::Refused(Refusal::Stopped), cx);
        };
        for ((slot, step), to) in steps.into_iter().zip(primaries) {
            let keys = match &step {
                Step::Look(read) | Step::Lock(Lock { read, .. }) => read.keys.clone(),
                _ => Vec::new(),
            };
            self.open.insert(slot, (to, keys));
            cx.actions.push(Action::Send(StepId { slot, round: self.round }, to, step));
        }
        match self.open.is_empty() {
            true => self.end_round(cx),
            false => self.wait(cx),
        }
    }

    /// Waits for the round, and keeps the locks meanwhile.
    fn wait(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.attempt.renewed_at) >= Self::RENEW_EVERY {
            self.attempt.renewed_at = cx.now;
            cx.actions.extend(self.renewals().map(|(slot, step)| Action::Tell(slot, step)));
        }
        cx.actions.push(Action::WakeAt(cx.now + CHECK_EVERY));
    }

    /// Stops waiting for a server that has been replaced, and for all when the time is over.
    fn check_round(&mut self, cx: &mut Context<'_>) {
        let View { map, well_at, .. } = cx.view;
        let is_replaced =
            self.open.iter().any(|(slot, it)| map.slot(*slot).primary_id() != Some(it.0));
        if is_replaced
            || Router::has_timed_out(cx.now, self.round_since, well_at, Router::RETRY_MAX)
        {
            return self.fail(Reply::Unknown, cx);
        }
        self.wait(cx);
    }

    /// Takes the reply to a step of the present round.
    fn take(&mut self, slot: SlotId, reply: Reply, cx: &mut Context<'_>) {
        let Some((_, keys)) = self.open.remove(&slot) else { return };
        let Reply::Answered { answer, .. } = reply else { return self.fail(reply, cx) };
        match (*answer, self.phase) {
            (Answer::Found(found, age), Phase::Reading) if found.len() == keys.len() => {
                cx.view.names.see(age);
                let values = found.iter().filter_map(|found| found.value.as_ref());
                self.attempt.len += values.map(|value| value.len()).sum::<usize>();
                let pages = keys.iter().zip(&found).filter(|(key, _)| !stands_for_itself(key));
                let values = pages.filter_map(|(_, found)| found.value.as_ref());
                self.attempt.pages_len += values.map(|value| value.len()).sum::<usize>();
                for (key, found) in keys.into_iter().zip(found) {
                    self.attempt.keep(slot, key, found);
                }
            }
            (Answer::Found(found, _), Phase::Checking) if found.len() == keys.len() => {
                if !keys.iter().zip(&found).all(|(key, found)| self.attempt.is_same(key, found)) {
                    return self.begin_attempt(cx);
                }
            }
            (Answer::Large(len), Phase::Reading) => {
                let len = usize::try_from(len).unwrap_or(usize::MAX);
                (self.attempt.len, self.attempt.is_large) =
                    (self.attempt.len.saturating_add(len), true);
            }
            (Answer::Yes, _) => {}
            (Answer::No, _) => return self.begin_attempt(cx),
            (Answer::Repeated(kept), Phase::Committing { .. }) => {
                return self.end_repeated(kept, cx);
            }
            _ => return self.fail(Reply::Unknown, cx),
        }
        if self.open.is_empty() {
            self.end_round(cx);
        }
    }

    /// Handles a step that was refused or lost.
    fn fail(&mut self, reply: Reply, cx: &mut Context<'_>) {
        let lost_at = match (self.phase, reply) {
            (Phase::Committing { lost_at: Some(at) }, _) if !mutant!("a lost commit given up") => {
                at
            }
            (_, Reply::Refused(refusal)) => return self.refuse(refusal, cx),
            (Phase::Committing { .. }, _) => cx.now,
            _ => return self.refuse(Refusal::Stopped, cx),
        };
        self.open.clear();
        let is_late = cx.now.since(lost_at) >= Router::RETRY_MAX;
        if is_late || self.plan.request.is_none() {
            // The slots that have voted will ask the home slot.
            self.attempt.slots.clear();
            return self.end(Outcome::Replied(Reply::Unknown), cx);
        }
        self.phase = Phase::Committing { lost_at: Some(lost_at) };
        cx.actions.push(Action::WakeAt(cx.now + Router::RETRY_PAUSE));
    }

    /// Goes on, since all steps of the round have succeeded.
    fn end_round(&mut self, cx: &mut Context<'_>) {
        let Attempt { len, is_large, pages_len, page_count, .. } = self.attempt;
        let claimed_len =
            self.plan.small_len_max.map_or(self.plan.claimed_len, |len| len * PAGE_COST);
        match self.phase {
            // Pages come in many rounds, and with a claim.
            Phase::Reading if len - pages_len > self.read_len_max() => {
                self.refuse(Refusal::TooLarge, cx)
            }
            Phase::Reading if is_large => {
                self.end(Outcome::Large(len.saturating_mul(self.use_count_max)), cx);
            }
            // Nobody knows how many will follow. With four times the memory, few tries are in vain.
            Phase::Reading if pages_len * PAGE_COST > claimed_len => {
                self.end(Outcome::Large(4 * pages_len * PAGE_COST), cx);
            }
            Phase::Reading if !self.attempt.wanted.is_empty() => {
                self.fetch_wanted(BTreeSet::new(), cx)
            }
            Phase::Reading if self.attempt.ran.is_some() => self.conclude(cx),
            Phase::Reading => {
                self.phase = Phase::Running;
                let now_ms = self.attempt.time_of_run(cx.view.now_ms);
                let is_long = self.is_long || page_count > ROUND_PAGE_COUNT;
                cx.actions.push(Action::Run { now_ms, is_long });
            }
            Phase::Confirming => self.conclude(cx),
            Phase::Checking => self.end_with_run(false, cx),
            Phase::Voting => self.send_commit(cx),
            Phase::Committing { .. } => {
                let Some((home, Commit { name, others, .. })) = self.attempt.commit.take() else {
                    unreachable!("it was sent")
                };
                self.attempt
                    .slots
                    .retain(|slot| *slot != home && others.binary_search(slot).is_err());
                if !others.is_empty() && !self.plan.is_standalone {
                    let (slots, home) = (others, Some(home));
                    let settlement = Settlement::Resolve { name, slots, is_committed: true, home };
                    cx.actions.push(Action::Settle(settlement));
                }
                self.end_with_run(true, cx);
            }
            Phase::New | Phase::Running | Phase::Ended => {}
        }
    }

    fn take_run(&mut self, ran: Ran, cx: &mut Context<'_>) {
        let fetched = &self.attempt.fetched;
        if !ran.missed.is_empty() {
            let count_max = self.key_count_max().saturating_mul(GUESS_FACTOR);
            let missed_count = ran.missed.len();
            let (keys, pages) = ran.missed.into_iter().partition(|key| stands_for_itself(key));
            self.attempt.wanted.extend::<BTreeSet<_>>(pages);
            self.attempt.page_count += self.attempt.wanted.len();
            return match (fetched.len() + missed_count).saturating_sub(self.attempt.page_count)
                > count_max
            {
                true => self.refuse(Refusal::TooManyKeys, cx),
                false => self.fetch_wanted(keys, cx),
            };
        }
        let len: usize = ran.edits.iter().map(|(_, edit)| edit.byte_len()).sum();
        // One change may be as large as any value, unless the record of the reply shares its batch.
        let is_batch = ran.used.len() > 1 || self.plan.reply_until_ms.is_some();
        if ran.wants_time {
            self.is_long = true;
            self.begin_attempt(cx);
        } else if ran.edits.iter().any(|(_, edit)| self.attempt.expired.contains(&edit.key)) {
            // Readers may have seen that value go, so it must not come back (R40).
            self.early_keys.append(&mut self.attempt.expired);
            self.begin_attempt(cx);
        } else if ran.is_over {
            self.refuse(Refusal::TooManyKeys, cx);
        } else if len > CHANGES_LEN_MAX && is_batch && !self.plan.is_standalone {
            self.refuse(Refusal::TooManyBytes, cx);
        } else {
            // What it writes without reading needs a lock, and no other run.
            let unlocked = ran.used.keys().filter(|key| !fetched.contains_key(*key));
            let unlocked = unlocked.filter(|key| stands_for_itself(key)).cloned().collect();
            self.attempt.ran = Some(ran);
            self.fetch(unlocked, false, cx);
        }
    }

    /// Fetches keys, and the next of the pages that a run has missed.
    fn fetch_wanted(&mut self, mut keys: BTreeSet<Bytes>, cx: &mut Context<'_>) {
        let wanted = &mut self.attempt.wanted;
        keys.extend(wanted.drain(wanted.len().saturating_sub(ROUND_PAGE_COUNT)..));
        self.fetch(keys, true, cx);
    }

    /// Has the run that counts checked, or voted on.
    fn conclude(&mut self, cx: &mut Context<'_>) {
        let Attempt { locks, slots, ran: Some(ran), .. } = &mut self.attempt else {
            unreachable!("it has run")
        };
        let keys = ran.used.iter().filter(|(key, _)| stands_for_itself(key));
        let used = by_slot(keys.map(|(key, slot)| (*slot, key.clone())));
        let Some((name, _)) = *locks else {
            let is_checked = needs_second_look(ran.used.keys().map(|key| &**key))
                && !mutant!("a snapshot of one round");
            let look = |keys| Step::Look(Read { keys, len_max: None, now_ms: cx.view.now_ms });
            let steps =
                used.into_iter().filter(|_| is_checked).map(|(slot, keys)| (slot, look(keys)));
            return self.begin_round(Phase::Checking, steps.collect(), cx);
        };
        let mut edits = BTreeMap::<_, Vec<_>>::new();
        ran.edits.drain(..).for_each(|(slot, edit)| edits.entry(slot).or_default().push(edit));
        // The home's changes are written once, and those of a vote twice. A home at this server saves
        // two messages.
        let merit = |(slot, edits): &(&SlotId, &Vec<Edit>)| {
            let len: usize = edits.iter().map(Edit::byte_len).sum();
            (len / SLOT_LEN_MIN, cx.view.map.slot(**slot).primary_id() == self.plan.own)
        };
        let first = self.plan.keys.first().filter(|_| self.plan.reply_until_ms.is_some());
        let first = first.filter(|_| !mutant!("a repetition with another home"));
        let first = first.map(|key| cx.view.map.ring().slot_of(token_of(key)));
        let Some(home) = first.or(edits.iter().max_by_key(merit).map(|(slot, _)| *slot)) else {
            // Until a pending value is committed, others read the one before it. So no lock may end sooner.
            let may_be_pending = used.len() > 1 && !self.plan.is_standalone;
            let is_confirmed = self.phase == Phase::Confirming;
            if may_be_pending && !is_confirmed && !mutant!("locks ended while a read is pending") {
                let steps = used.into_keys().map(|slot| (slot, Step::Renew(name)));
                return self.begin_round(Phase::Confirming, steps.collect(), cx);
            }
            slots.retain(|slot| !used.contains_key(slot));
            let steps = used.into_keys().map(|slot| (slot, Step::Resolve(name, false)));
            return self.begin_round(Phase::Checking, steps.collect(), cx);
        };
        let takes_part =
            |slot: &SlotId| edits.contains_key(slot) || !mutant!("no vote for what was read");
        let others: Vec<_> =
            used.into_keys().filter(|slot| *slot != home).filter(takes_part).collect();
        let voters = others.iter().filter(|_| !self.plan.is_standalone);
        let vote =
            |slot: &SlotId| (*slot, Step::Vote(name, home, edits.remove(slot).unwrap_or_default()));
        let votes = voters.map(vote).collect();
        let edits =
            edits.into_iter().flat_map(|(slot, all)| all.into_iter().map(move |it| (slot, it)));
        let reply = self.plan.reply_until_ms.map(|until_ms| (ran.reply[..].into(), until_ms));
        let (request, edits) = (self.plan.request, edits.collect());
        self.attempt.commit = Some((home, Commit { name, request, others, edits, reply }));
        self.begin_round(Phase::Voting, votes, cx);
    }

    fn send_commit(&mut self, cx: &mut Context<'_>) {
        let lost_at = if let Phase::Committing { lost_at } = self.phase { lost_at } else { None };
        let steps = self.attempt.commit.iter().map(|(home, it)| (*home, Step::Commit(it.clone())));
        self.begin_round(Phase::Committing { lost_at }, steps.collect(), cx);
    }

    /// Ends a request that the home slot has executed before, and of which it keeps no commit record. So
    /// either this attempt is resolved everywhere, or it was another, and this one never commits.
    fn end_repeated(&mut self, kept: Option<Bytes>, cx: &mut Context<'_>) {
        let reply = match kept {
            Some(reply) => Reply::Updated { reply: reply[..].into(), has_written: true },
            None if self.plan.reply_until_ms.is_some() => Reply::Unknown,
            None => return self.end_with_run(true, cx),
        };
        self.end(Outcome::Replied(reply), cx);
    }

    fn end_with_run(&mut self, has_written: bool, cx: &mut Context<'_>) {
        let reply = self.attempt.ran.take().map(|ran| ran.reply).unwrap_or_default();
        self.end(Outcome::Replied(Reply::Updated { reply: reply.into(), has_written }), cx);
    }

    fn refuse(&mut self, refusal: Refusal, cx: &mut Context<'_>) {
        self.end(Outcome::Replied(Reply::Refused(refusal)), cx);
    }

    fn end(&mut self, outcome: Outcome, cx: &mut Context<'_>) {
        self.release(cx);
        self.open.clear();
        self.phase = Phase::Ended;
        cx.actions.push(Action::End(outcome));
    }

    /// Ends the locks and votes that the attempt may still have. It must not be committed in their slots.
    fn release(&mut self, cx: &mut Context<'_>) {
        let slots: Vec<_> = std::mem::take(&mut self.attempt.slots).into_iter().collect();
        if let Some((name, _)) = self.attempt.locks.filter(|_| !slots.is_empty()) {
            let settlement = Settlement::Resolve { name, slots, is_committed: false, home: None };
            cx.actions.push(Action::Settle(settlement));
        }
    }
}

impl Attempt {
    /// Returns the time for a run. It is fixed after the first locks, so that requests for one key
    /// get their times in the order of their commits.
    fn time_of_run(&mut self, now_ms: u64) -> u64 {
        self.has_new_time = self.now_ms.is_none();
        if self.fetched.is_empty() { now_ms } else { *self.now_ms.get_or_insert(now_ms) }
    }

    /// Keeps the state of a key as it was at the time of the runs.
    fn keep(&mut self, slot: SlotId, key: Bytes, mut found: Found) {
        if !found.is_live && found.value.is_some() {
            if self.now_ms.is_some() {
                found.is_live = true;
                self.expired.insert(key.clone());
            } else {
                // That time is still to come.
                found.value = None;
            }
        }
        self.fetched.insert(key, (slot, found));
    }

    /// Returns whether a key is as it was when it was first read.
    fn is_same(&self, key: &Bytes, found: &Found) -> bool {
        let state = |found: &Found| (found.version, found.is_live);
        self.fetched.get(key).is_none_or(|(_, first)| state(first) == state(found))
    }
}
