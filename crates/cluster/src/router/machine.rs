//! The router's state machine: rounds of tries, request ids, and time limits.
//!
//! A time limit that is over makes a write's outcome *unknown*. That is right when a server has
//! failed and nobody replaces it. It is wrong when the cluster is only slow, because the outcome will
//! come. So the limit counts from the last moment at which this server and its peers made progress.

use std::time::Duration;

use super::event::{Access, Action, Command, Event, Outcome, Place, Settings, Try, TryId, View};
use super::runs::Runs;
use crate::event::{Refusal, Reply};
use crate::rules::pipelines;
use crate::txn::ledger::REPLY_COUNT;
use crate::types::Time;

/// The longest wait of all, in case a server that is no peer has failed. Hardly any client waits longer.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// How often the map is checked while tries are under way. A machine that has lost its power does
/// not even close its connections.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// A script whose try fails after this time is not tried again. It may be what has stalled its
/// server, and would stall each successor too. A killed or frozen server is replaced sooner.
const SCRIPT_TRY_MAX: Duration = Duration::from_millis(2500);

/// The router of one connection.
#[derive(Debug)]
pub struct Router {
    settings: Settings,
    /// The id under which its writes are known, and the number of the last one (R24).
    ids: (u64, u64),
    runs: Runs,
    commands: Vec<Routed>,
    /// How many of them are answered.
    answered_count: usize,
    phase: Phase,
    round: u64,
    /// Since when the first open run has waited, and since when its tries have failed.
    waiting_since: Time,
    failing_since: Option<Time>,
    /// Whether any write of this pipeline was or may have been executed.
    has_written: bool,
    /// Whether the pipeline's time is over. The rest of it is refused.
    is_late: bool,
}

/// Memory for a router's commands. Routers can share it, because an idle one needs none.
#[derive(Debug, Default)]
pub struct Memory(Vec<Routed>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Trying { since: Time, left_count: usize, has_progress: bool },
    Paused { until: Time },
    Claiming,
}

/// A command on its way.
#[derive(Debug)]
struct Routed {
    command: Command,
    run: u64,
    state: State,
    request: Option<(u64, u64)>,
    /// Whether it is a write that an earlier try may have executed.
    is_lost: bool,
    /// Whether this server's replica could not answer it.
    has_missed: bool,
    claimed_len: Option<usize>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// It needs a try. This is the reply if it gets none.
    Open(Refusal),
    Trying(Place),
    Large(usize),
    Ended(Reply),
}

impl Routed {
    fn is_ended(&self) -> bool {
        matches!(self.state, State::Ended(_))
    }

    fn may_have_written(&self) -> bool {
        match &self.state {
            State::Ended(reply) => !reply.is_reading() && !matches!(reply, Reply::Refused(_)),
            State::Open(_) | State::Trying(_) | State::Large(_) => self.is_lost,
        }
    }

    fn give_up(&mut self) {
        let refusal =
            if let State::Open(refusal) = self.state { refusal } else { Refusal::Stopped };
        // A write that may have reached a log is never refused (R11).
        self.state =
            State::Ended(if self.is_lost { Reply::Unknown } else { Reply::Refused(refusal) });
    }

    /// Takes the outcome of its try. Returns whether another round may follow at once.
    fn take(&mut self, outcome: Outcome, is_standalone: bool) -> bool {
        let was_at_replica = self.state == State::Trying(Place::Replica);
        let was_coordinated = self.state == State::Trying(Place::Coordinator);
        self.state = State::Open(Refusal::Stopped);
        match outcome {
            Outcome::Replied(Reply::Refused(Refusal::NeedsLocks)) if !was_coordinated => {
                (self.command.is_spanning, self.is_lost) = (true, false);
            }
            // A transaction finds the pages that it needs one by one, and may need more again.
            Outcome::Large(len)
                if self.claimed_len.is_none_or(|it| was_coordinated && len > it) =>
            {
                self.state = State::Large(len);
            }
            Outcome::Replied(Reply::Refused(_)) if was_at_replica => self.has_missed = true,
            Outcome::Replied(Reply::Refused(refusal)) => {
                self.state = State::Open(refusal);
                if refusal.is_transient() {
                    return false;
                }
                self.give_up();
            }
            Outcome::Large(_) => return false,
            Outcome::Replied(Reply::Unknown) => {
                self.is_lost |= self.command.access == Access::Write;
                // Without a request id, nothing would recognize a second try.
                if !is_standalone && !was_coordinated {
                    return false;
                }
                self.give_up();
            }
            Outcome::Replied(reply) => (self.state, self.is_lost) = (State::Ended(reply), false),
        }
        true
    }
}

impl Router {
    /// How long commands are tried again: longer than a failover takes, shorter than clients wait.
    pub const RETRY_MAX: Duration = Duration::from_secs(4);

    /// The pause after a round that has brought nothing.
    pub const RETRY_PAUSE: Duration = Duration::from_millis(10);

    /// Returns a router whose writes have this client id, and numbers above this one.
    #[must_use]
    pub fn new(settings: Settings, ids: (u64, u64)) -> Self {
        Self {
            settings,
            ids,
            runs: Runs::default(),
            commands: Vec::new(),
            answered_count: 0,
            phase: Phase::Idle,
            round: 0,
            waiting_since: Time(0),
            failing_since: None,
            has_written: false,
            is_late: false,
        }
    }

    /// Returns its client id and last number, with which another router can go on.
    #[must_use]
    pub fn ids(&self) -> (u64, u64) {
        self.ids
    }

    /// Returns whether all commands are answered.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.commands.is_empty()
    }

    /// Exchanges its memory for `memory`.
    ///
    /// # Panics
    /// If it is not idle.
    pub fn swap_memory(&mut self, memory: &mut Memory) {
        assert!(self.is_idle(), "a router keeps its commands");
        std::mem::swap(&mut self.commands, &mut memory.0);
    }

    /// Returns whether it refuses all commands until the pipeline has ended.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.is_late
    }

    /// Returns whether a wait that began at `since` has lasted too long.
    #[must_use]
    pub fn has_timed_out(now: Time, since: Time, well_at: Time, limit: Duration) -> bool {
        now.since(since.max(well_at)) >= limit || now.since(since) >= WAIT_MAX
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(&mut self, now: Time, event: Event, view: View<'_>, actions: &mut Vec<Action>) {
        match (event, self.phase) {
            (Event::Submit(command), _) => self.submit(command),
            (Event::PipelineEnded, Phase::Idle) => {
                (self.has_written, self.is_late) = (false, false)
            }
            (Event::Tried(id, outcome), Phase::Trying { .. }) if id.round == self.round => {
                self.end_try(id.index, outcome);
                self.end_round_if_complete(now, view, actions);
            }
            (Event::Tick, Phase::Trying { .. }) => {
                self.abandon_tries(now, view);
                if !self.end_round_if_complete(now, view, actions) {
                    actions.push(Action::WakeAt(now + CHECK_EVERY));
                }
            }
            (Event::Tick, Phase::Paused { until }) if now < until => {
                actions.push(Action::WakeAt(until))
            }
            (Event::Tick, Phase::Paused { .. }) => self.begin_round(now, view, actions),
            (Event::Tick, Phase::Idle) | (Event::Claimed, Phase::Claiming) => {
                (self.waiting_since, self.failing_since) = (now, None);
                self.begin_round(now, view, actions);
            }
            _ => {}
        }
    }

    fn submit(&mut self, command: Command) {
        let (run, state) = (self.runs.add(&command, self.settings), State::Open(Refusal::Stopped));
        let (request, is_lost, has_missed, claimed_len) = (None, false, false, None);
        self.commands.push(Routed {
            command,
            run,
            state,
            request,
            is_lost,
            has_missed,
            claimed_len,
        });
    }

    fn end_try(&mut self, index: usize, outcome: Outcome) {
        let routed = self.commands.get_mut(index).filter(|it| matches!(it.state, State::Trying(_)));
        if let (Some(routed), Phase::Trying { left_count, has_progress, .. }) =
            (routed, &mut self.phase)
        {
            *has_progress |= routed.take(outcome, self.settings.is_standalone);
            *left_count -= 1;
            self.has_written |= routed.may_have_written();
            let Command { is_spanning, is_script, shape, .. } = routed.command;
            // The same script will probably need a transaction again, and each would cost a round.
            let later = self.commands.iter_mut().skip(index).filter(|_| is_spanning && is_script);
            let same = later.filter(|it| it.command.shape == shape && !it.is_lost);
            let is_waiting = |it: &&mut Routed| matches!(it.state, State::Open(_));
            same.filter(is_waiting).for_each(|it| it.command.is_spanning = true);
        }
    }

    /// Stops waiting for a server that has been replaced, and for all when the time is over.
    fn abandon_tries(&mut self, now: Time, view: View<'_>) {
        let is_over = Self::has_timed_out(now, self.waiting_since, view.well_at, Self::RETRY_MAX);
        let awaited = |routed: &Routed| match routed.state {
            State::Trying(Place::Primary(id)) => Some(id),
            _ => None,
        };
        let primary = |routed: &Routed| view.map.slot(routed.command.slot).primary_id();
        let leading =
            self.commands.iter().filter_map(|it| awaited(it).filter(|id| primary(it) == Some(*id)));
        let leading: Vec<_> = leading.chain([self.settings.own]).collect();
        let is_coordinated = |it: &Routed| it.state == State::Trying(Place::Coordinator);
        let is_over = is_over && !self.commands.iter().any(is_coordinated);
        for index in self.answered_count..self.commands.len() {
            let id = self.commands.get(index).and_then(awaited);
            if is_over || id.is_some_and(|id| !leading.contains(&id)) {
                self.end_try(index, Outcome::Replied(Reply::Unknown));
            }
        }
    }

    /// Goes on if all tries have ended. Returns whether they have.
    fn end_round_if_complete(
        &mut self,
        now: Time,
        view: View<'_>,
        actions: &mut Vec<Action>,
    ) -> bool {
        let Phase::Trying { since, left_count: 0, has_progress } = self.phase else { return false };
        let transaction =
            self.commands.get(self.answered_count).filter(|it| it.command.is_spanning);
        // A transaction stalls no server, however long it takes.
        let has_stalled = now.since(since) >= SCRIPT_TRY_MAX && transaction.is_none();
        let has_moved = transaction.is_some_and(Routed::is_ended);
        if self.settle_order(has_stalled) || has_moved {
            (self.waiting_since, self.failing_since) = (now, None);
        } else {
            // A try may take long and then fail, such as one at a server whose disk hangs.
            let failing_for = now.since(*self.failing_since.get_or_insert(now));
            let is_over =
                Self::has_timed_out(now, self.waiting_since, view.well_at, Self::RETRY_MAX);
            self.is_late |= is_over || failing_for >= Self::RETRY_MAX;
            if !has_progress && !self.is_late {
                self.phase = Phase::Paused { until: now + Self::RETRY_PAUSE };
                actions.push(Action::WakeAt(now + Self::RETRY_PAUSE));
                return true;
            }
        }
        self.begin_round(now, view, actions);
        true
    }

    /// Keeps the order of each key's commands after a round in which some have failed: it gives up
    /// those that a write has overtaken, and repeats reads that came too early. Returns whether the
    /// run has ended.
    fn settle_order(&mut self, has_stalled: bool) -> bool {
        let is_standalone = self.settings.is_standalone;
        let run = first_run(&mut self.commands, self.answered_count);
        for index in (0..run.len()).rev() {
            let (earlier, [routed, later @ ..]) = run.split_at_mut(index) else { continue };
            if routed.is_ended() {
                continue;
            }
            let own = routed.command;
            let shares_key = |it: &Command| is_standalone || have_one_key(it, &own);
            // Two lost writes keep their order, because a slot takes no lower number after a higher one.
            let is_overtaken = later
                .iter()
                .filter(|it| shares_key(&it.command))
                .any(|it| it.may_have_written() && (it.is_ended() || !routed.is_lost));
            let is_forgotten = earlier.iter().chain(&*later).any(|it| {
                routed.is_lost
                    && it.is_ended()
                    && it.command.slot == own.slot
                    && it.request > routed.request
            });
            // This ends the pipeline like any other time limit (R31).
            let is_late = has_stalled && own.is_script;
            self.is_late |= is_late;
            if pipelines::is_given_up(is_overtaken) || is_forgotten || is_late {
                routed.give_up();
                continue;
            }
            let mut rest = later;
            while let [read, behind @ ..] = rest {
                if shares_key(&read.command)
                    && matches!(&read.state, State::Ended(it) if it.is_reading())
                {
                    // It came too early. A second try may come too late.
                    read.state = State::Open(Refusal::Stopped);
                    let overtakes = |it: &Routed| {
                        it.may_have_written() && have_one_key(&it.command, &read.command)
                    };
                    if pipelines::is_given_up(behind.iter().any(overtakes)) {
                        read.give_up();
                    }
                }
                rest = behind;
            }
        }
        run.iter().all(Routed::is_ended)
    }

    /// Answers the first commands as far as they have ended.
    fn answer(&mut self, actions: &mut Vec<Action>) {
        let may_repeat = self.is_late && pipelines::may_repeat(self.has_written);
        for routed in self.commands.iter_mut().skip(self.answered_count) {
            if self.is_late && !routed.is_ended() {
                routed.give_up();
            }
            let State::Ended(reply) = &mut routed.state else { return };
            actions.push(Action::Reply {
                reply: std::mem::replace(reply, Reply::Unknown),
                may_repeat,
            });
            self.answered_count += 1;
        }
        self.commands.clear();
        self.runs.end();
        (self.answered_count, self.phase) = (0, Phase::Idle);
    }

    fn begin_round(&mut self, now: Time, view: View<'_>, actions: &mut Vec<Action>) {
        self.answer(actions);
        let run = first_run(&mut self.commands, self.answered_count);
        let count = match run.first_mut() {
            None => return,
            Some(first @ &mut Routed { state: State::Large(len), .. }) => {
                (first.state, first.claimed_len) = (State::Open(Refusal::Stopped), Some(len));
                self.phase = Phase::Claiming;
                return actions.push(Action::Claim(len));
            }
            // One large value at most is in memory.
            Some(first) if first.claimed_len.is_some() || first.command.is_spanning => 1,
            Some(_) => {
                let is_apart =
                    |it: &Routed| matches!(it.state, State::Large(_)) || it.command.is_spanning;
                run.iter().take_while(|it| !is_apart(it)).count()
            }
        };
        let is_open = |routed: &Routed| matches!(routed.state, State::Open(_));
        let is_update =
            run.iter().take(count).any(|it| is_open(it) && it.command.access != Access::Read);
        let Settings { own, is_standalone, .. } = self.settings;
        let mut left_count = 0;
        self.round += 1;
        // A number's remainder is its place among the round's writes to its slot, and names its reply (R47).
        let last_number = (self.ids.1 + count as u64) | (REPLY_COUNT - 1);
        for (index, position) in (self.answered_count..).zip(0..count) {
            let Some([routed, later @ ..]) = run.get_mut(position..count) else { break };
            if !is_open(routed) {
                continue;
            }
            let slot = view.map.slot(routed.command.slot);
            let has_copy =
                !is_update && !std::mem::take(&mut routed.has_missed) && slot.is_member(own);
            // The map is too large for the processor's cache.
            let place = match if is_standalone { Some(own) } else { slot.primary_id() } {
                _ if routed.command.is_spanning => Place::Coordinator,
                Some(id) if id != own && has_copy => Place::Replica,
                Some(id) => Place::Primary(id),
                None => continue,
            };
            let needs_number = routed.command.access == Access::Write && !is_standalone;
            if needs_number && !pipelines::keeps_its_number(routed.is_lost) {
                let is_behind = |it: &&Routed| {
                    it.command.slot == routed.command.slot && it.command.access == Access::Write
                };
                let number = last_number - later.iter().filter(is_behind).count() as u64;
                (routed.request, self.ids.1) = (Some((self.ids.0, number)), last_number);
            }
            (routed.state, left_count) = (State::Trying(place), left_count + 1);
            let Routed { request, is_lost: is_retry, claimed_len, .. } = *routed;
            let id = TryId { index, round: self.round };
            actions.push(Action::Try(Try {
                id,
                place,
                is_update,
                request,
                is_retry,
                may_be_large: claimed_len.is_some(),
                claimed_len: claimed_len.unwrap_or(0),
            }));
        }
        self.phase = Phase::Trying { since: now, left_count, has_progress: false };
        if !self.end_round_if_complete(now, view, actions) {
            actions.push(Action::WakeAt(now + CHECK_EVERY));
        }
    }
}

/// Returns whether two commands may use the same key.
fn have_one_key(a: &Command, b: &Command) -> bool {
    a.slot == b.slot && a.key.zip(b.key).is_none_or(|(a, b)| a == b)
}

/// Returns the commands of the first run that is not answered yet.
fn first_run(commands: &mut [Routed], answered_count: usize) -> &mut [Routed] {
    let rest = commands.get_mut(answered_count..).unwrap_or_default();
    rest.chunk_by_mut(|a, b| a.run == b.run).next().unwrap_or_default()
}
