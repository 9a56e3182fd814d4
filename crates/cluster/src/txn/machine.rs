//! The coordinator of one transaction: its attempts, their phases, and time limits.
//!
//! An attempt that loses its locks is followed by another at once. One that meets a refusal ends the
//! transaction, and the caller tries again later. Only a commit is sent again here, because only its
//! answer says what has happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use budget::{Budget, Exit};
use names::token_of;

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

/// Attempts that read without locks, and attempts that have an age of their own. An attempt with the age
/// of the first takes the locks of others, who would do the same in turn.
const OPTIMIST_COUNT: u32 = 3;

/// No attempt begins after this time.
const ATTEMPTS_FOR: Duration = Duration::from_secs(20);

/// A small value takes this many times its bytes: as it was fetched, and in the reply and its copy.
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
    /// Whether its request has waited long enough for blocked clients (R90).
    ignores_waits: bool,
    /// Whether it gives up soon if a server does not answer before the votes (R57).
    pub(super) is_brief: bool,
    /// Whether it has a blocked client's pop, whose element is lost if the outcome stays unknown.
    pub(super) has_blocked_client: bool,
    pub(super) failed_slots: Vec<SlotId>,
    /// The age of the first attempt.
    first_age: u64,
    pub(super) needs_locks: bool,
    /// Whether it has proved to take tens of milliseconds or more (R61).
    pub(super) is_long: bool,
    /// The bytes of memory that it may use.
    pub(super) claimed_len: usize,
    /// How often it names one key at most.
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
    /// Its name, if it takes locks.
    pub(super) name: Option<Name>,
    pub(super) age: u64,
    /// The slots in which it may have locks or a vote.
    pub(super) slots: BTreeSet<SlotId>,
    renewed_at: Time,
    /// Empty while a run has them.
    pub(super) keys: Keys,
    /// How many of them, the first ones, the request names.
    declared_count: usize,
    pub(super) listings: Option<Box<LockedListings>>,
    /// Whether the listings are checked in a round of their own, and not by the commit (R193).
    pub(super) must_check_listings: bool,
    /// Whether it has been told the keys of its group's members.
    pub(super) has_members: bool,
    pub(super) run_count: u32,
    /// The time of day of the last run, and whether that was taken for it.
    pub(super) run_ms: u64,
    pub(super) has_new_time: bool,
    /// The latest time in its grants, and the latest that its own run has shown (R89).
    granted_us: u64,
    pub(super) shown_us: Option<u64>,
    /// What blocked clients want of its keys, and whether the last run has lacked some of that.
    pub(super) awaited: BTreeMap<Bytes, Vec<Bytes>>,
    pub(super) has_unseen_waits: bool,
    /// The memory of the run that waits, and what has been read for it.
    pub(super) held_len: usize,
    pub(super) supplied: Vec<(Bytes, Found)>,
    /// The run whose guesses are being validated.
    pub(super) results: Option<Box<Results>>,
    /// The reply and the changes of the run that counts.
    pub(super) reply: Vec<u8>,
    pub(super) shares: BTreeMap<SlotId, Share>,
    pub(super) purpose: Purpose,
    /// Whether the slots vote. Otherwise the commit has the changes of all.
    pub(super) has_votes: bool,
    /// Its home slot, if that was locked early because a vote has parts.
    pub(super) locked_home: Option<SlotId>,
    pub(super) commit: Option<(SlotId, Commit)>,
    /// When the commit was first sent. The home slot's memory of it may count from then (R24).
    pub(super) commit_sent_at: Time,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    New,
    /// It reads keys before a run, for a run that waits, or to validate a run's guesses.
    Reading,
    /// It needs more memory before it reads on.
    Claiming,
    /// It waits for the keys of its group's members.
    Gathering,
    Running,
    /// It waits until what a run without changes has read is committed.
    Confirming,
    /// It makes sure that a run without changes saw one moment.
    Checking,
    Staging,
    Voting,
    /// It makes sure that its listings are still locked, after its votes if it has any (R193).
    CheckingListings,
    /// `lost_at` is when a try of the commit first got no answer.
    Committing {
        lost_at: Option<Time>,
    },
    /// It is committed, and resolves its votes.
    Resolving,
    Ended,
}

/// What happens when an abandoned run has ended.
#[derive(Debug)]
pub(super) enum Interruption {
    NextAttempt,
    End(TryOutcome),
}

/// The environment of a step.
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

    /// Lets the request take what blocked clients wait for.
    pub(crate) fn ignore_waits(&mut self) {
        self.ignores_waits = true;
    }

    /// Returns the latest time that earlier writers of its keys have shown (R89).
    pub(crate) fn granted_us(&self) -> u64 {
        self.attempt.granted_us
    }

    /// Returns whether the last [`TxnAction::Run`] has the present time, and not an earlier run's.
    #[must_use]
    pub fn has_new_time(&self) -> bool {
        self.attempt.has_new_time
    }

    /// Returns the steps that renew its locks. While the host is too busy to step it, the host
    /// sends them by itself.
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

    /// Keeps what a primary has told with its locks.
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
        // End the last attempt.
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
        let is_optimist = self.attempt_count < OPTIMIST_COUNT;
        let age = match () {
            () if self.is_long => LONG_AGE,
            () if is_optimist => name.number,
            () => self.first_age,
        };
        let is_starved = !is_optimist && !mutant!("a snapshot that never takes locks");
        self.needs_locks |= self.is_long || is_starved;

        // Begin with the keys that the last attempt has found to be needed.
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
            // A wrong guess would cost a long run, and the keys that are met first are the busy ones.
            for key in last.used().take(self.budget.piece_count) {
                add(keys, &key.name, key.used);
            }
        }
    }

    /// Makes it the oldest attempt, and tells the primaries that its keys will stay locked (R61).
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

    /// Sends the round's next steps, or ends it if it has no more.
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

        // Send one step to each, and wait for all.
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

    /// Stops waiting for a server that has been replaced, and for all when the time is over.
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

    /// Takes the reply to a step of the present wave.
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
            // It has the lock of its home, or a vote has more parts (R69).
            (Answer::Found(..), Phase::Staging | Phase::Voting)
                if self.attempt.locked_home == Some(slot) => {}
            (Answer::Undecided, Phase::Resolving) => {}
            // The slot has nothing of the attempt any more.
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

    /// Sends a lost commit again, unless the home slot may have forgotten it (R24). That is checked
    /// here, because this server may have stood still since the loss.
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

    /// Goes on, since all steps of the round have succeeded.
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

    /// Makes the run that waits fail. It must have ended before anything else can begin.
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

    /// Ends the locks and votes that the attempt may still have. It must not be committed in their slots.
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
    /// Returns one with other thresholds.
    #[must_use]
    pub fn with_budget(plan: Plan, budget: Budget) -> Self {
        let mut keys: Vec<_> = plan.keys.iter().collect();
        keys.sort_unstable();
        let claimed_len = match plan.small_len_max {
            Some(len) => len.saturating_mul(VALUE_COST),
            // Its host does not count memory.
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

    /// Has these keys read at the start of each attempt, as if the request named them.
    pub fn lock_early(&mut self, keys: impl IntoIterator<Item = Bytes>) {
        self.early_keys.extend(keys);
    }

    /// Returns the keys whose values the last run has read although the request does not name them.
    pub fn undeclared_keys(&self) -> impl Iterator<Item = &Bytes> {
        let undeclared = self.attempt.keys.all().iter().skip(self.attempt.declared_count);
        undeclared.filter(|key| key.used == KeyNeed::Value).map(|key| &key.name)
    }

    /// Gives it the time limits of a blocked client's try: a short one for reads and locks, and a
    /// long one for a commit that may have been done (R57).
    pub fn mark_blocked(&mut self) {
        self.is_brief = true;
        self.has_blocked_client = true;
    }

    /// Returns the step that renews its locks once it is long.
    #[must_use]
    pub fn long_renewal(&self) -> Option<Step> {
        self.attempt.name.map(Step::Prolong)
    }
}
