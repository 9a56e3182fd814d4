//! The coordinator of one transaction: its attempts, their phases, and time limits.
//!
//! If an attempt loses its locks, the next one starts at once. A refusal ends the transaction, and
//! the caller retries later. The commit is the only step that is resent here, because only its
//! answer reveals the outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use record_names::token_of;
use records::budget::{Budget, Exit};

use super::committing::Share;
use super::event::{Plan, StepId, TxnAction, TxnEvent, TxnView};
use super::keys::{KeyNeed, Keys};
use super::limits::Setting;
use super::listings::LockedListings;
use super::round::{Piece, Round, RoundTask, Sent};
use super::run::{Ran, Results};
use super::settlement::Settlement;
use super::steps::{Answer, Commit, Found, Grant, LONG_AGE, Name, Step};
use crate::event::{Refusal, Reply};
use crate::router::{Router, TryOutcome};
use crate::types::{Bytes, SlotId, Time};
use crate::update::Purpose;

/// How often the map is checked while steps are under way.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Number of attempts that may read without locks, and that get a fresh *age* (the timestamp that
/// decides priority). Later attempts keep the first attempt's age. They then abort younger
/// transactions, which would soon do the same to others.
const OPTIMISTIC_ATTEMPT_COUNT: u32 = 3;

/// No attempt begins once the transaction has lasted this long.
const ATTEMPTS_FOR: Duration = Duration::from_secs(20);

/// A small value takes this many times its size in memory: as fetched, in the reply, and in the
/// reply's copy.
const VALUE_COST: usize = 3;

/// The coordinator of one transaction.
#[derive(Debug)]
pub struct Transaction {
    pub(super) plan: Plan,
    pub(super) budget: Budget,
    pub(super) setting: Setting,
    pub(super) phase: Phase,
    begun_at: Time,
    pub(super) attempt_count: u32,
    pub(super) is_group: bool,
    /// Whether the request has yielded to blocked clients long enough, and now ignores them (R90).
    ignores_waits: bool,
    /// Whether a short timeout applies when a server does not answer before the votes (R57).
    pub(super) is_brief: bool,
    /// Whether a blocked client's pop takes part. Its element is lost if the outcome stays unknown.
    pub(super) has_blocked_client: bool,
    pub(super) failed_slots: Vec<SlotId>,
    /// The age of the first attempt.
    first_age: u64,
    pub(super) needs_locks: bool,
    /// Whether the transaction has turned out to take tens of milliseconds or more (R61).
    pub(super) is_long: bool,
    /// Bytes of memory that the transaction may use.
    pub(super) claimed_len: usize,
    /// The highest number of times that the request names any one key.
    pub(super) use_count_max: usize,
    /// Undeclared keys that each attempt reads at its start.
    pub(super) early_keys: BTreeSet<Bytes>,
    /// Whether a run has begun and not ended. It may be waiting.
    pub(super) is_running: bool,
    pub(super) interruption: Option<Interruption>,
    pub(super) attempt: TxnAttempt,
    pub(super) round: Round,
}

#[derive(Debug, Default)]
pub(super) struct TxnAttempt {
    /// The attempt's name, if it takes locks.
    pub(super) name: Option<Name>,
    pub(super) age: u64,
    /// The slots in which the attempt may hold locks or a vote.
    pub(super) slots: BTreeSet<SlotId>,
    renewed_at: Time,
    /// Empty while a run borrows the keys.
    pub(super) keys: Keys,
    /// Number of keys that the request declares. They come first in `keys`.
    declared_count: usize,
    pub(super) listings: Option<Box<LockedListings>>,
    /// Whether the listings are checked in a separate round, instead of by the commit (R193).
    pub(super) must_check_listings: bool,
    /// Whether the keys of the group's members have been gathered.
    pub(super) has_members: bool,
    pub(super) run_count: u32,
    /// The wall-clock time of the last run, and whether the clock was read for that run.
    pub(super) run_ms: u64,
    pub(super) has_new_time: bool,
    /// The latest time that primaries have reported with their locks, and the latest time that the
    /// run has shown to its client (R89).
    granted_us: u64,
    pub(super) shown_us: Option<u64>,
    /// The conditions of clients that are blocked on the keys, and whether the last run was unaware
    /// of some of them.
    pub(super) awaited: BTreeMap<Bytes, Vec<Bytes>>,
    pub(super) has_unseen_waits: bool,
    /// The memory that the waiting run holds, and the records fetched for it.
    pub(super) held_len: usize,
    pub(super) supplied: Vec<(Bytes, Found)>,
    /// The results of the run whose guesses are being validated.
    pub(super) results: Option<Box<Results>>,
    /// The reply and the changes of the final run.
    pub(super) reply: Vec<u8>,
    pub(super) shares: BTreeMap<SlotId, Share>,
    pub(super) purpose: Purpose,
    /// Whether the slots vote. Otherwise the commit carries the changes of all slots.
    pub(super) has_votes: bool,
    /// The home slot, if it was locked early because a vote is split into parts.
    pub(super) locked_home: Option<SlotId>,
    pub(super) commit: Option<(SlotId, Commit)>,
    /// When the commit was first sent. The home slot's deduplication window may start then (R24).
    pub(super) commit_sent_at: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    New,
    /// Reading keys: before a run, for a waiting run, or to validate a run's guesses.
    Reading,
    /// Waiting for memory, before reading more.
    Claiming,
    /// Waiting for the keys of the group's members.
    Gathering,
    Running,
    /// Waiting until the values that a run without changes has read are committed.
    Confirming,
    /// Validating that a run without changes saw a consistent snapshot.
    Checking,
    Staging,
    Voting,
    /// Checking that the listings are still locked, after any votes (R193).
    CheckingListings,
    /// `lost_at` is when a try of the commit first got no answer.
    Committing {
        lost_at: Option<Time>,
    },
    /// Resolving the votes, after the commit.
    Resolving,
    Ended,
}

/// What happens when an abandoned run has ended.
#[derive(Debug)]
pub(super) enum Interruption {
    NextAttempt,
    End(TryOutcome),
}

/// The inputs and the output list that `Transaction::step` passes to its helpers.
pub(super) struct TxnContext<'a> {
    pub(super) now: Time,
    pub(super) view: TxnView<'a>,
    pub(super) actions: &'a mut Vec<TxnAction>,
}

impl Transaction {
    /// How often locks are renewed.
    pub const RENEW_EVERY: Duration = Duration::from_millis(300);

    /// Returns a transaction that begins at the first [`TxnEvent::Tick`].
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self::with_budget(plan, Budget::USUAL)
    }

    /// Returns why the last run's keys would not have fitted into a forwarded short write.
    pub(crate) fn exit_by_keys(&self) -> Option<Exit> {
        let all = self.attempt.keys.all();
        let first_slot = all.first()?.slot;
        let undeclared =
            all.iter().skip(self.attempt.declared_count).filter(|key| key.used > KeyNeed::None);
        undeclared
            .map(|key| if key.slot == first_slot { Exit::UndeclaredKey } else { Exit::OtherSlot })
            .max()
    }

    /// Lets the request take elements that blocked clients wait for.
    pub(crate) fn ignore_waits(&mut self) {
        self.ignores_waits = true;
    }

    /// Returns the latest time that earlier writers of the transaction's keys have shown (R89).
    pub(crate) fn granted_us(&self) -> u64 {
        self.attempt.granted_us
    }

    /// Returns whether the last [`TxnAction::Run`] carries the current time, not an earlier run's.
    #[must_use]
    pub fn has_new_time(&self) -> bool {
        self.attempt.has_new_time
    }

    /// Returns the steps that renew the locks. The host sends them itself while it is too busy to
    /// call `step`.
    pub fn renewals(&self) -> impl Iterator<Item = (SlotId, Step)> {
        let step =
            if self.is_long { self.long_renewal() } else { self.attempt.name.map(Step::Renew) };
        self.attempt.slots.iter().filter_map(move |slot| Some((*slot, step.clone()?)))
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(
        &mut self,
        now: Time,
        event: TxnEvent,
        view: TxnView<'_>,
        actions: &mut Vec<TxnAction>,
    ) {
        let cx = &mut TxnContext { now, view, actions };
        match (event, self.phase) {
            (TxnEvent::Tick, Phase::New) => {
                self.begun_at = now;
                self.begin_attempt(cx);
            }
            (TxnEvent::Tick, _) if !self.round.open.is_empty() => self.check_wave(cx),
            (TxnEvent::Tick, Phase::Committing { .. }) => self.repeat_commit(cx),
            (TxnEvent::Replied(id, reply), _) if id.round == self.round.wave => {
                self.take(id.slot, reply, cx);
            }
            (TxnEvent::Claimed, Phase::Claiming) => self.begin_round(Phase::Reading, cx),
            (TxnEvent::NotClaimed, Phase::Claiming) => self.end_without_memory(cx),
            (TxnEvent::Gathered(members), Phase::Gathering) => self.take_members(&members, cx),
            (TxnEvent::Needs(need), Phase::Running) => self.take_need(need, cx),
            (TxnEvent::Ran(Ran(results)), Phase::Running) => self.take_run(results, cx),
            (TxnEvent::ProvedLong, Phase::Running) => self.become_long(cx),
            _ => {}
        }
        self.check_invariants();
    }

    fn check_invariants(&self) {
        let has_steps = !self.round.open.is_empty();
        let TxnAttempt { name, slots, commit, .. } = &self.attempt;
        assert!(name.is_some() || slots.is_empty(), "only an attempt with a name has locks");
        assert!(self.is_running || self.interruption.is_none(), "only a run is interrupted");
        match self.phase {
            Phase::New | Phase::Ended => {
                assert!(slots.is_empty() && !has_steps && !self.is_running, "nothing is left")
            }
            Phase::Running => assert!(self.is_running && !has_steps, "a run has all it asked for"),
            Phase::Claiming | Phase::Gathering => {
                assert!(!has_steps, "it waits for its host alone")
            }
            Phase::Reading => assert!(commit.is_none(), "nothing is read after the votes"),
            Phase::Confirming | Phase::Checking | Phase::Staging => {
                assert!(!self.is_running && commit.is_none(), "the run that counts has ended")
            }
            Phase::CheckingListings => assert!(name.is_some(), "only locks are checked"),
            Phase::Voting | Phase::Committing { .. } | Phase::Resolving => {
                assert!(name.is_some() && commit.is_some(), "votes and commits need locks")
            }
        }
    }

    /// Records the time and the blocked clients that a primary reported with its locks.
    fn take_grant(&mut self, grant: Grant) {
        self.attempt.granted_us = self.attempt.granted_us.max(grant.shown_us);
        if self.ignores_waits {
            return;
        }
        for (key, conditions) in grant.awaited {
            let is_new = self.attempt.awaited.insert(key, conditions).is_none();
            self.attempt.has_unseen_waits |= is_new;
        }
    }

    pub(super) fn begin_attempt(&mut self, cx: &mut TxnContext<'_>) {
        // End the previous attempt.
        self.release(cx);
        if self.is_running {
            return self.abandon_run(Interruption::NextAttempt, cx);
        }
        if cx.now.since(self.begun_at) >= ATTEMPTS_FOR {
            return self.refuse(Refusal::Locked, cx);
        }

        // After a few attempts the transaction keeps its first age and takes locks, so it cannot starve.
        let name = cx.view.names.next();
        if self.attempt_count == 0 {
            self.first_age = name.number;
        }
        let is_optimist = self.attempt_count < OPTIMISTIC_ATTEMPT_COUNT;
        let age = match () {
            () if self.is_long => LONG_AGE,
            () if is_optimist => name.number,
            () => self.first_age,
        };
        let is_starved = !is_optimist && !mutant!("a snapshot that never takes locks");
        self.needs_locks |= self.is_long || is_starved;

        // Begin with the keys that the previous attempt needed.
        let name = if self.needs_locks { Some(name) } else { None };
        let new = TxnAttempt { name, age, renewed_at: cx.now, ..TxnAttempt::default() };
        let last = std::mem::replace(&mut self.attempt, new);
        self.attempt_count += 1;
        self.add_first_keys(&last.keys, cx);
        self.fetch_keys(cx);
    }

    /// Gives a new attempt the keys that it reads before its first run.
    fn add_first_keys(&mut self, last: &Keys, cx: &TxnContext<'_>) {
        let keys = &mut self.attempt.keys;
        keys.has_locks = self.needs_locks;
        keys.has_exact_versions = self.plan.is_standalone;
        let add = |keys: &mut Keys, name: &[u8], used: KeyNeed| {
            let index = keys.add(cx.view.map.ring().slot_of(token_of(name)), name);
            let key = keys.at(index);
            key.used = key.used.max(used);
        };
        for name in &self.plan.keys {
            let used = if self.plan.is_blind {
                KeyNeed::Write
            } else if self.plan.outline_keys.binary_search(name).is_ok() {
                KeyNeed::Outline
            } else {
                KeyNeed::Value
            };
            add(keys, name, used);
        }
        self.attempt.declared_count = keys.all().len();
        for name in &self.early_keys {
            add(keys, name, KeyNeed::Value);
        }
        if self.is_long {
            // Lock the previous attempt's first keys at once. A wrong guess would waste a long run,
            // and the keys that a run uses first are the busy ones.
            for key in last.used().take(self.budget.piece_count) {
                add(keys, &key.name, key.used);
            }
        }
    }

    /// Gives the attempt the highest priority, and tells the primaries that its keys will stay
    /// locked (R61).
    pub(super) fn become_long(&mut self, cx: &mut TxnContext<'_>) {
        if std::mem::replace(&mut self.is_long, true) {
            return;
        }
        self.attempt.age = LONG_AGE;
        self.renew(cx);
    }

    /// Sends the steps that have been queued.
    pub(super) fn begin_round(&mut self, phase: Phase, cx: &mut TxnContext<'_>) {
        self.phase = phase;
        self.send_wave(cx);
    }

    /// Sends the round's next wave of steps, or ends the round if no steps are left.
    fn send_wave(&mut self, cx: &mut TxnContext<'_>) {
        let map = cx.view.map;
        if self.phase == Phase::Reading && !self.may_read_on(cx) {
            return;
        }
        let wave = self.round.take_wave(&self.budget);
        if wave.is_empty() {
            return self.end_round(cx);
        }

        // Each slot of the wave needs a primary.
        let primaries = wave.iter().map(|(slot, _)| map.slot(*slot).primary_id());
        let Some(primaries) = primaries.collect::<Option<Vec<_>>>() else {
            let slots = wave.iter().map(|(slot, _)| *slot);
            self.failed_slots = slots.filter(|slot| map.slot(*slot).primary.is_none()).collect();
            return self.fail(Reply::Refused(Refusal::Stopped), cx);
        };
        if !self.round.queue.is_empty() {
            self.become_long(cx);
        }

        // Send one step to each slot, and wait for all the replies.
        self.round.wave += 1;
        self.round.sent_at = cx.now;
        let step_count = wave.len();
        cx.actions.reserve(step_count + 1);
        for ((slot, task), to) in wave.into_iter().zip(primaries) {
            let (step, piece) = match task {
                RoundTask::Read(piece) => (self.read_step(slot, &piece, step_count, cx), piece),
                RoundTask::Step(step, _) => (step, Piece::default()),
            };
            let is_first_lock = step.as_lock().is_some_and(|lock| lock.is_first);
            self.round.open.insert(slot, Sent { to, piece, is_first_lock });
            cx.actions.push(TxnAction::Send(StepId { slot, round: self.round.wave }, to, step));
        }
        self.wait(cx);
    }

    fn renew(&mut self, cx: &mut TxnContext<'_>) {
        self.attempt.renewed_at = cx.now;
        cx.actions.extend(self.renewals().map(|(slot, step)| TxnAction::Tell(slot, step)));
    }

    /// Waits for the wave, and keeps the locks meanwhile.
    fn wait(&mut self, cx: &mut TxnContext<'_>) {
        if cx.now.since(self.attempt.renewed_at) >= Self::RENEW_EVERY {
            self.renew(cx);
        }
        cx.actions.push(TxnAction::WakeAt(cx.now + CHECK_EVERY));
    }

    /// Fails the wave if one of its primaries was replaced, or if it has timed out.
    fn check_wave(&mut self, cx: &mut TxnContext<'_>) {
        let TxnView { map, well_at, .. } = cx.view;
        let is_replaced = self
            .round
            .open
            .iter()
            .any(|(slot, sent)| map.slot(*slot).primary_id() != Some(sent.to));
        let is_brief = self.is_brief && self.phase == Phase::Reading;
        let limit = if is_brief { Router::BRIEF_RETRY_MAX } else { Router::RETRY_MAX };
        if is_replaced || Router::has_timed_out(cx.now, self.round.sent_at, well_at, limit) {
            self.failed_slots = self.round.open.keys().copied().collect();
            return self.fail(Reply::Unknown, cx);
        }
        self.wait(cx);
    }

    /// Handles the reply to a step of the current wave.
    fn take(&mut self, slot: SlotId, reply: Reply, cx: &mut TxnContext<'_>) {
        let Some(sent) = self.round.open.remove(&slot) else { return };
        let Reply::Answered { answer, .. } = reply else {
            self.failed_slots = vec![slot];
            return self.fail(reply, cx);
        };
        let key_count = sent.piece.keys.len();
        let answer = match *answer {
            Answer::Granted(found, age, grant) => {
                self.take_grant(grant);
                Answer::Found(found, age)
            }
            answer => answer,
        };
        match (answer, self.phase) {
            (Answer::Found(found, age), Phase::Reading) if found.len() == key_count => {
                cx.view.names.see(age);
                self.take_found(slot, sent.piece, found);
            }
            (Answer::Found(found, _), Phase::Checking) if found.len() == key_count => {
                let is_same = |(name, found): (&Bytes, &Found)| {
                    self.attempt.keys.get(name).is_some_and(|key| key.found.is_same(found))
                };
                if !sent.piece.keys.iter().zip(&found).all(is_same) {
                    return self.begin_attempt(cx);
                }
            }
            (Answer::Large(len), Phase::Reading) => {
                self.take_large(slot, sent, usize::try_from(len).unwrap_or(usize::MAX));
            }
            // The home slot has granted its lock, or a vote has more parts (R69).
            (Answer::Found(..), Phase::Staging | Phase::Voting)
                if self.attempt.locked_home == Some(slot) => {}
            (Answer::Undecided, Phase::Resolving) => {}
            // The slot holds no more locks or votes of the attempt.
            (Answer::Yes, Phase::Checking) | (_, Phase::Resolving) => {
                self.attempt.slots.remove(&slot);
            }
            (Answer::Yes, _) if key_count == 0 => {}
            (Answer::No, _) => return self.begin_attempt(cx),
            (Answer::Repeated(kept), Phase::Committing { .. }) => {
                return self.end_repeated(kept, cx);
            }
            _ => return self.fail(Reply::Unknown, cx),
        }
        if self.round.open.is_empty() {
            self.send_wave(cx);
        }
    }

    /// Handles a step that was refused or lost.
    fn fail(&mut self, reply: Reply, cx: &mut TxnContext<'_>) {
        let lost_at = match (self.phase, reply) {
            (Phase::Resolving, _) if !mutant!("a commit aborted for a lost resolution") => {
                return self.end_committed(cx);
            }
            (Phase::Committing { lost_at: Some(at) }, _) if !mutant!("a lost commit given up") => {
                at
            }
            (_, Reply::Refused(refusal)) => return self.refuse(refusal, cx),
            (Phase::Committing { .. }, _) => cx.now,
            _ => return self.refuse(Refusal::Stopped, cx),
        };
        self.round.clear();
        let is_late = !self.has_blocked_client && cx.now.since(lost_at) >= Router::RETRY_MAX;
        if is_late || self.plan.request.is_none() {
            return self.give_up_commit(cx);
        }
        self.phase = Phase::Committing { lost_at: Some(lost_at) };
        cx.actions.push(TxnAction::WakeAt(cx.now + Router::RETRY_PAUSE));
    }

    /// Resends a lost commit, unless the home slot may have forgotten it (R24). That is checked
    /// just before sending, because this server may have been paused since the loss.
    fn repeat_commit(&mut self, cx: &mut TxnContext<'_>) {
        if Router::may_be_forgotten(cx.now, self.attempt.commit_sent_at) {
            return self.give_up_commit(cx);
        }
        self.send_commit(cx);
    }

    /// Ends without an outcome. The slots that have voted will ask the home slot.
    fn give_up_commit(&mut self, cx: &mut TxnContext<'_>) {
        self.attempt.slots.clear();
        self.end(TryOutcome::Replied(Reply::Unknown), cx);
    }

    /// Starts the next phase, after all steps of the round have succeeded.
    fn end_round(&mut self, cx: &mut TxnContext<'_>) {
        match self.phase {
            Phase::Reading => self.end_reading(cx),
            Phase::Staging => self.ask_for_votes(cx),
            Phase::Confirming | Phase::Voting => self.check_listings(cx),
            Phase::CheckingListings if self.attempt.commit.is_some() => self.send_commit(cx),
            Phase::CheckingListings => self.check_locks(cx),
            Phase::Checking => self.end_with_run(cx),
            Phase::Committing { .. } => self.resolve_votes(cx),
            Phase::Resolving => self.end_committed(cx),
            Phase::New | Phase::Claiming | Phase::Gathering | Phase::Running | Phase::Ended => {}
        }
    }

    /// Aborts the waiting run. `then` takes effect only after the run has ended.
    fn abandon_run(&mut self, then: Interruption, cx: &mut TxnContext<'_>) {
        self.interruption = Some(then);
        self.phase = Phase::Running;
        cx.actions.push(TxnAction::Resume(None));
    }

    pub(super) fn refuse(&mut self, refusal: Refusal, cx: &mut TxnContext<'_>) {
        self.end(TryOutcome::Replied(Reply::Refused(refusal)), cx);
    }

    pub(super) fn end(&mut self, outcome: TryOutcome, cx: &mut TxnContext<'_>) {
        self.release(cx);
        if self.is_running {
            return self.abandon_run(Interruption::End(outcome), cx);
        }
        self.phase = Phase::Ended;
        cx.actions.push(TxnAction::End(outcome));
    }

    /// Releases the locks and aborts the votes in the attempt's remaining slots. The attempt must
    /// not be committed in these slots.
    fn release(&mut self, cx: &mut TxnContext<'_>) {
        self.round.clear();
        let slots: Vec<_> = std::mem::take(&mut self.attempt.slots).into_iter().collect();
        if let Some(name) = self.attempt.name
            && !slots.is_empty()
        {
            let settlement = Settlement::Resolve { name, slots, is_committed: false, home: None };
            cx.actions.push(TxnAction::Settle(settlement));
        }
    }
}

impl Transaction {
    /// Creates a transaction with the thresholds of `budget`.
    #[must_use]
    pub fn with_budget(plan: Plan, budget: Budget) -> Self {
        let mut keys: Vec<_> = plan.keys.iter().collect();
        keys.sort_unstable();
        let claimed_len = match plan.small_len_max {
            Some(len) => len.saturating_mul(VALUE_COST),
            // The host does not count memory, so there is no limit.
            None if plan.claimed_len == 0 => usize::MAX,
            None => plan.claimed_len,
        };
        Self {
            use_count_max: keys.chunk_by(|a, b| a == b).map(<[_]>::len).max().unwrap_or(1),
            needs_locks: plan.is_write,
            setting: if plan.is_standalone { Setting::Standalone } else { Setting::Cluster },
            plan,
            budget,
            phase: Phase::New,
            begun_at: Time(0),
            attempt_count: 0,
            is_group: false,
            ignores_waits: false,
            is_brief: false,
            has_blocked_client: false,
            failed_slots: Vec::new(),
            first_age: 0,
            is_long: false,
            claimed_len,
            early_keys: BTreeSet::new(),
            is_running: false,
            interruption: None,
            attempt: TxnAttempt::default(),
            round: Round::default(),
        }
    }

    /// Makes each attempt read these keys at its start, as if the request declared them.
    pub fn lock_early(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        self.early_keys.extend(keys);
    }

    /// Returns the keys whose values the last run has read although the request does not declare
    /// them.
    pub fn undeclared_keys(&self) -> impl Iterator<Item = &Bytes> {
        let undeclared = self.attempt.keys.all().iter().skip(self.attempt.declared_count);
        undeclared.filter(|key| key.used == KeyNeed::Value).map(|key| &key.name)
    }

    /// Applies the time limits of a blocked client's try: a short one for reads and locks, and a
    /// long one for a commit that may have succeeded (R57).
    pub fn mark_blocked(&mut self) {
        self.is_brief = true;
        self.has_blocked_client = true;
    }

    /// Returns the step that renews the locks of a long transaction.
    #[must_use]
    pub fn long_renewal(&self) -> Option<Step> {
        self.attempt.name.map(Step::Prolong)
    }
}
