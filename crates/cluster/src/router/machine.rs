//! The router's state machine. It sends a connection's commands in *rounds*, with one *try* for
//! each command, and manages request ids and time limits. A write is *lost* if a try may have
//! executed it, but no reply has arrived.
//!
//! When a time limit expires, a write's outcome becomes *unknown*. That is right when a server has
//! failed and no other server replaces it. It is wrong when the cluster is only slow, because the
//! outcome will arrive. So the limit counts from the last time at which this server and its peers
//! made progress.
//!
//! A try that asks for a batch or for memory has not failed, so its time limit restarts.

use std::time::Duration;

use records::budget::ExecutionPath;

use super::event::{
    Access, Grouping, Order, Place, Route, RouterAction, RouterEvent, RouterView, Settings, Try,
    TryId, TryOutcome,
};
use super::grouping::{self, Grouped, Rest};
use super::halt::Halt;
use super::key_order;
use super::routed::{NextRound, RouteState, Routed};
use super::series::Series;
use crate::event::{Refusal, Reply};
use crate::request_id::RequestId;
use crate::rules::pipelines;
use crate::txn::ledger::REPLY_COUNT;
use crate::types::Time;
use crate::write::Durability;

/// How long commands wait for keys that long transactions hold (R61). Without this limit, an
/// endless succession of long transactions could keep the commands of a client that left long ago.
const OCCUPIED_MAX: Duration = Duration::from_secs(60);

/// How long a write lets blocked clients go first (R90). Even a blocked client that has missed its
/// wake-up has polled by then.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// How often the map is checked for replaced primaries while tries are in flight. Waiting for a
/// connection to end is not enough: a computer that has lost its power does not close its
/// connections.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// A script whose try fails after this time is not retried. The script may be what stalled its
/// server, and would stall each successor too. A try at a server that was killed or frozen fails
/// sooner, and so is retried.
const SCRIPT_TRY_MAX: Duration = Duration::from_millis(2500);

/// The router of one connection.
#[derive(Debug)]
pub struct Router {
    settings: Settings,
    /// The id of the router's last write. All its writes have the same client id (R24).
    last_request: RequestId,
    series: Series,
    commands: Vec<Routed>,
    /// How many of `commands` are answered.
    answered_count: usize,
    phase: RouterPhase,
    round: u64,
    /// Since when the first open series has waited, and since when its tries have failed.
    waiting_since: Time,
    failing_since: Option<Time>,
    /// Since when the first open series has waited for long transactions.
    occupied_since: Option<Time>,
    /// Whether any write of this pipeline was or may have been executed.
    has_written: bool,
    /// Whether the pipeline has timed out. Its remaining commands are refused.
    is_late: bool,
    /// When the host first reported that no further try can be executed. The connection then ends.
    shut_out_since: Option<Time>,
    /// Whether the commands are the tries of a blocked client.
    is_brief: bool,
    order: Order,
    /// Which writes the rest of the pipeline refuses (R183), and since when.
    halt: Halt,
    halted_since: Option<Time>,
    /// The halt that the parts of the current command have caused. The command itself may still
    /// succeed.
    halt_of_parts: Halt,
    /// The time at which all commands end, even if the cluster is making progress.
    deadline: Option<Time>,
}

/// Memory for a router's commands. Routers can share it, because an idle router needs none.
#[derive(Debug, Default)]
pub struct Memory(Vec<Routed>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RouterPhase {
    Idle,
    /// A round is in flight. `has_progress` says whether the next round may follow without a pause.
    Trying {
        since: Time,
        left_count: usize,
        has_progress: bool,
    },
    /// The last round made no progress, so the router pauses.
    Paused {
        until: Time,
    },
    /// The host is claiming memory for a large reply.
    Claiming,
    /// The next `count` commands may be running in a group.
    Grouping {
        count: usize,
    },
}

impl Router {
    /// How long commands are retried: longer than a failover takes, and shorter than clients wait.
    pub const RETRY_MAX: Duration = Duration::from_secs(4);

    /// The time limit of a blocked client's try. It is short enough that the client's wait ends
    /// within a second of its timeout, even after a check of the map and a second try (R57).
    pub(crate) const BRIEF_RETRY_MAX: Duration = Duration::from_millis(400);

    /// The overall limit on a wait, in case a server that is not a peer of this server has failed.
    /// Hardly any client waits longer, unless it is blocked.
    const WAIT_MAX: Duration = Duration::from_secs(30);

    /// How long after its first try a write may be repeated. A slot remembers a request and its
    /// reply for two minutes (R24, R47). The rest of those two minutes allows for the last try's
    /// transit time, and for clock differences. The router seeks the outcome of a blocked client's
    /// pop for all of this time, because only the reply contains the element (R57).
    const REPEAT_MAX: Duration = Duration::from_secs(110);

    /// The pause after a round that made no progress.
    pub const RETRY_PAUSE: Duration = Duration::from_millis(10);

    /// Returns a router. `ids` holds the client id for its writes, and the last request number used
    /// under that id.
    #[must_use]
    pub fn new(settings: Settings, ids: (u64, u64)) -> Self {
        Self {
            settings,
            last_request: ids.into(),
            series: Series::default(),
            commands: Vec::new(),
            answered_count: 0,
            phase: RouterPhase::Idle,
            round: 0,
            waiting_since: Time(0),
            failing_since: None,
            occupied_since: None,
            has_written: false,
            is_late: false,
            shut_out_since: None,
            is_brief: false,
            order: Order::Total,
            halt: Halt::None,
            halted_since: None,
            halt_of_parts: Halt::None,
            deadline: None,
        }
    }

    /// Returns the router's client id and last request number, with which another router can
    /// continue.
    #[must_use]
    pub fn ids(&self) -> (u64, u64) {
        self.last_request.into()
    }

    /// Returns whether all commands are answered.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.commands.is_empty()
    }

    /// Swaps the router's memory with `memory`.
    ///
    /// # Panics
    /// If the router is not idle.
    pub fn swap_memory(&mut self, memory: &mut Memory) {
        assert!(self.is_idle(), "a router keeps its commands");
        std::mem::swap(&mut self.commands, &mut memory.0);
    }

    /// Returns whether the router has timed out, and so refuses all commands until the pipeline has
    /// ended.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.is_late
    }

    /// Gives the commands that are submitted next a short time limit, because their client retries
    /// by itself. A write that may have been executed is still pursued until its outcome is known.
    pub fn shorten_time_limit(&mut self) {
        self.is_brief = true;
    }

    /// Times the pipeline out now, because no further try can be executed (R177). A write that may
    /// have been executed before is still repeated for up to `search_max`, to find its reply.
    pub fn give_up(&mut self, now: Time, search_max: Duration) {
        let has_lost_write = self.commands.iter().any(|it| it.is_lost && !it.is_ended());
        let is_overdue = now.since(*self.shut_out_since.get_or_insert(now)) >= search_max;
        self.is_late |= !has_lost_write || is_overdue;
    }

    /// Treats the commands that are submitted next as the parts of one command. Parts for different
    /// slots may then overlap.
    pub fn order_by_slot(&mut self) {
        self.order = Order::BySlot;
    }

    /// Makes a standalone server try the commands that are submitted next one by one, unless they
    /// are parts of one command.
    pub fn order_one_by_one(&mut self) {
        if self.order == Order::Total {
            self.order = Order::OneByOne;
        }
    }

    /// Gives up all further commands at this time, unless they run as transactions.
    pub fn set_deadline(&mut self, deadline: Time) {
        self.deadline = Some(deadline);
    }

    /// Returns which writes the router refuses until the pipeline has ended (R183).
    #[must_use]
    pub fn halt(&self) -> Halt {
        self.halt
    }

    /// Replaces the halt, for a host that executes some of the pipeline's commands outside the
    /// router.
    pub fn set_halt(&mut self, halt: Halt) {
        self.halt = halt;
    }

    /// Notes the end of a command that may have had parts. If the command has failed, the failures
    /// of its parts halt the pipeline.
    pub fn end_command(&mut self, has_failed: bool) {
        let halt_of_parts = std::mem::take(&mut self.halt_of_parts);
        if has_failed {
            self.halt.widen(halt_of_parts);
        }
    }

    /// Restarts the pipeline's time limit, for a client that is willing to wait. A halt stays in
    /// force.
    pub fn resume(&mut self) {
        self.is_late = false;
        self.halted_since = None;
    }

    /// Handles [`RouterEvent::PipelineEnded`], which needs neither the time nor a map.
    pub fn end_pipeline(&mut self) {
        if matches!(self.phase, RouterPhase::Idle) {
            self.has_written = false;
            self.halt = Halt::None;
            self.halt_of_parts = Halt::None;
            self.resume();
        }
    }

    /// Returns a blocked client's pop, if it may have been executed.
    fn open_pop(&self) -> Option<&Routed> {
        if !self.is_brief {
            return None;
        }
        self.commands.iter().find(|routed| {
            routed.is_lost || routed.is_write() && matches!(routed.state, RouteState::Trying(_))
        })
    }

    /// Returns how long the current commands are retried. This limit does not apply to a pop that
    /// may have been executed.
    fn time_limit(&self) -> Duration {
        if self.is_brief { Self::BRIEF_RETRY_MAX } else { Self::RETRY_MAX }
    }

    /// Returns whether the current commands have timed out.
    fn is_time_over(&self, now: Time, view: RouterView<'_>) -> bool {
        if let Some(pop) = self.open_pop() {
            return Self::may_be_forgotten(now, pop.sent_at);
        }
        self.deadline.is_some_and(|deadline| now >= deadline)
            || Self::has_timed_out(now, self.waiting_since, view.well_at, self.time_limit())
    }

    /// Returns whether a write must not be sent again, because its slot may soon forget a try from
    /// `sent_at`.
    pub(crate) fn may_be_forgotten(now: Time, sent_at: Time) -> bool {
        let limit = if mutant!("a pop given up after half a minute") {
            Self::WAIT_MAX
        } else {
            Self::REPEAT_MAX
        };
        now.since(sent_at) >= limit && !mutant!("a pop repeated after it is forgotten")
    }

    /// Returns whether a wait that began at `since` has lasted too long.
    #[must_use]
    pub fn has_timed_out(now: Time, since: Time, well_at: Time, limit: Duration) -> bool {
        now.since(since.max(well_at)) >= limit || now.since(since) >= Self::WAIT_MAX
    }

    /// Handles one event and appends the actions that follow from it.
    pub fn step(
        &mut self,
        now: Time,
        event: RouterEvent,
        view: RouterView<'_>,
        actions: &mut Vec<RouterAction>,
    ) {
        match (event, self.phase) {
            // Requests arrive.
            (RouterEvent::Enqueue(route, grouping, durability), _) => {
                self.enqueue(route, grouping, durability)
            }

            // The host reports on what it was asked to do.
            (RouterEvent::Grouped(grouped), RouterPhase::Grouping { count }) => {
                self.end_grouping(now, count, grouped, view, actions);
            }
            (RouterEvent::Reroute(index, route), RouterPhase::Paused { .. }) => {
                self.reroute(index, route);
            }
            (RouterEvent::ClaimRefused, RouterPhase::Claiming) => {
                if let Some(first) = self.commands.get_mut(self.answered_count) {
                    first.state = RouteState::Open(Refusal::NoMemory);
                    first.give_up();
                }
                self.restart_timeout(now);
                self.begin_round(now, view, actions);
            }
            (RouterEvent::PipelineEnded, _) => self.end_pipeline(),
            (RouterEvent::Tried(id, outcome), RouterPhase::Trying { .. })
                if id.round == self.round =>
            {
                self.end_try(id.index, outcome);
                self.end_round_if_complete(now, view, actions);
            }

            // Time passes: tries time out, a pause ends, or the first round begins.
            (RouterEvent::Tick, RouterPhase::Trying { .. }) => {
                self.abandon_tries(now, view);
                self.await_round(now, view, actions);
            }
            (RouterEvent::Tick, RouterPhase::Paused { until }) if now < until => {
                actions.push(RouterAction::WakeAt(until))
            }
            (RouterEvent::Tick, RouterPhase::Paused { .. }) => self.end_pause(now, view, actions),
            (RouterEvent::Tick, RouterPhase::Idle)
            | (RouterEvent::Claimed, RouterPhase::Claiming) => {
                self.restart_timeout(now);
                self.begin_round(now, view, actions);
            }
            _ => {}
        }
    }

    /// Adds the next command to its series.
    fn enqueue(&mut self, route: Route, grouping: Grouping, durability: Durability) {
        // Limit the length of a series, so that a round has no more writes than a slot keeps
        // replies for one client (R47).
        if (self.commands.len() as u64).is_multiple_of(REPLY_COUNT) {
            self.series.end();
        }
        let series = self.series.add(&route, self.order, self.settings);
        self.commands.push(Routed::new(route, series, grouping, durability));
    }

    /// Gives a command its new route, in a series of its own, because the old series were formed by
    /// the commands' old slots.
    fn reroute(&mut self, index: usize, route: Route) {
        let Some(routed) = self.commands.get_mut(index) else { return };
        self.series.end();
        routed.series = self.series.add(&route, self.order, self.settings);
        if !routed.is_lost {
            routed.route = route;
        } else if routed.is_open() && route.slot != routed.route.slot {
            // Give the write up. Only its old slot could tell whether it was executed (R24).
            routed.give_up();
        }
    }

    /// Returns whether the router is pausing before a retry.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        matches!(self.phase, RouterPhase::Paused { .. })
    }

    fn restart_timeout(&mut self, now: Time) {
        self.waiting_since = now;
        self.failing_since = None;
        self.occupied_since = None;
    }

    /// Returns the pause before the next round. While a long transaction holds a key, the pause
    /// grows and the time limit does not run.
    fn begin_pause(&mut self, now: Time) -> Duration {
        let series = first_series(&mut self.commands, self.answered_count);
        let is_occupied =
            series.iter().any(|routed| routed.state == RouteState::Open(Refusal::Occupied));
        if !is_occupied || self.is_brief || mutant!("a client refused for a long transaction") {
            return Self::RETRY_PAUSE;
        }
        let waited = now.since(*self.occupied_since.get_or_insert(now));
        if waited < OCCUPIED_MAX {
            self.waiting_since = now;
            self.failing_since = None;
        }
        (waited / 8).clamp(Self::RETRY_PAUSE, CHECK_EVERY)
    }

    /// Begins the next round. Times the pipeline out first if a lost write is too old to repeat:
    /// this server's process may have been paused for minutes, and the write could now be executed
    /// twice (R24).
    fn end_pause(&mut self, now: Time, view: RouterView<'_>, actions: &mut Vec<RouterAction>) {
        let series = first_series(&mut self.commands, self.answered_count);
        let mut lost = series.iter().filter(|routed| routed.is_lost && !routed.is_ended());
        self.is_late |= lost.any(|routed| Self::may_be_forgotten(now, routed.sent_at));
        self.begin_round(now, view, actions);
    }

    /// Handles the outcome of a command's try, if the command has a try in flight.
    fn end_try(&mut self, index: usize, outcome: TryOutcome) {
        let RouterPhase::Trying { left_count, has_progress, .. } = &mut self.phase else { return };
        let Some(routed) = self.commands.get_mut(index) else { return };
        if !matches!(routed.state, RouteState::Trying(_)) {
            return;
        }
        let outcome = match outcome {
            // A refusal does not end the search for a pop's outcome, because the first try may
            // still commit.
            TryOutcome::Replied(Reply::Refused(refusal))
                if self.is_brief && routed.is_lost && !refusal.needs_batch() =>
            {
                TryOutcome::Replied(Reply::Unknown)
            }
            outcome => outcome,
        };
        let next_round = routed.end_try(outcome, self.settings);
        *has_progress |= next_round == NextRound::AtOnce;
        *left_count -= 1;
        self.has_written |= routed.may_have_written();
        let Route { path, may_run_long, shape, .. } = routed.route;
        if path == ExecutionPath::Batch && may_run_long {
            // Later calls of the same script will probably need a transaction too, and finding that
            // out would cost each a round.
            for later in self.commands.iter_mut().skip(index) {
                if later.route.shape == shape && later.is_open() && !later.is_lost {
                    later.route.path = ExecutionPath::Batch;
                }
            }
        }
    }

    /// Stops waiting for a server that has been replaced, or for all servers if the commands have
    /// timed out.
    fn abandon_tries(&mut self, now: Time, view: RouterView<'_>) {
        // A transaction has time limits of its own.
        let has_transaction = self
            .commands
            .iter()
            .any(|routed| routed.state == RouteState::Trying(Place::Coordinator));
        let is_over = !has_transaction && self.is_time_over(now, view);
        let awaited_server = |routed: &Routed| match routed.state {
            RouteState::Trying(Place::Primary(id)) => Some(id),
            _ => None,
        };
        // A server that still leads the slot of one try will answer its other tries too.
        let mut leading = vec![self.settings.own];
        for routed in &self.commands {
            if let Some(id) = awaited_server(routed)
                && view.map.slot(routed.route.slot).primary_id() == Some(id)
                && !leading.contains(&id)
            {
                leading.push(id);
            }
        }
        for index in self.answered_count..self.commands.len() {
            let server = self.commands.get(index).and_then(awaited_server);
            let is_replaced = server.is_some_and(|id| !leading.contains(&id));
            if is_over || is_replaced {
                self.end_try(index, TryOutcome::Replied(Reply::Unknown));
            }
        }
    }

    /// Ends the round if all tries have ended, and otherwise schedules another check.
    fn await_round(&mut self, now: Time, view: RouterView<'_>, actions: &mut Vec<RouterAction>) {
        if let RouterPhase::Trying { left_count: 0, .. } = self.phase {
            self.end_round_if_complete(now, view, actions);
        } else {
            let deadline = self.deadline.filter(|deadline| *deadline > now);
            let check_at = (now + CHECK_EVERY).min(deadline.unwrap_or(Time::FOR_EVER));
            actions.push(RouterAction::WakeAt(check_at));
        }
    }

    /// If all tries have ended, begins the next round or the pause before it.
    fn end_round_if_complete(
        &mut self,
        now: Time,
        view: RouterView<'_>,
        actions: &mut Vec<RouterAction>,
    ) {
        let RouterPhase::Trying { since, left_count: 0, has_progress } = self.phase else { return };
        let transaction = self.commands.get(self.answered_count).filter(|first| first.is_batch());
        let has_transaction_ended = transaction.is_some_and(Routed::is_ended);
        // Find out how long the round may have stalled a server. That counts only for scripts at a
        // primary: a transaction stalls no server however long it takes, and a blocked pop is not a
        // script.
        let may_stall = transaction.is_none() && !self.is_brief;
        let stalled_for = if may_stall { now.since(since) } else { Duration::ZERO };
        let has_run_ended = self.settle_failures(stalled_for);
        // A try that has found out that its command needs a batch or more memory has not failed. So
        // the time limit restarts, however long that try took.
        let has_advanced = self.commands.get(self.answered_count).is_some_and(|it| it.has_advanced);
        if has_run_ended || has_transaction_ended || has_advanced {
            self.restart_timeout(now);
            return self.begin_round(now, view, actions);
        }
        let next_round = if has_progress { NextRound::AtOnce } else { NextRound::AfterPause };
        self.retry(now, next_round, view, actions);
    }

    /// Continues after tries have failed, and checks the pipeline's time limit.
    fn retry(
        &mut self,
        now: Time,
        when: NextRound,
        view: RouterView<'_>,
        actions: &mut Vec<RouterAction>,
    ) {
        let pause = self.begin_pause(now);
        // Also count from the first failure, because a try may take long before it fails, for
        // example at a server whose disk hangs.
        let failing_since = *self.failing_since.get_or_insert(now);
        let fails_too_long =
            now.since(failing_since) >= self.time_limit() && self.open_pop().is_none();
        self.is_late |= fails_too_long || self.is_time_over(now, view);
        if when == NextRound::AtOnce || self.is_late {
            return self.begin_round(now, view, actions);
        }
        let until = now + pause;
        self.phase = RouterPhase::Paused { until };
        actions.push(RouterAction::WakeAt(until));
    }

    /// Handles the outcome of the `count` commands that were candidates for a group.
    fn end_grouping(
        &mut self,
        now: Time,
        count: usize,
        grouped: Grouped,
        view: RouterView<'_>,
        actions: &mut Vec<RouterAction>,
    ) {
        if grouped.rest == Rest::Ungrouped {
            return self.begin_tries(now, view, actions);
        }
        if !grouped.replies.is_empty() {
            self.restart_timeout(now);
        }
        let indexes = self.answered_count..self.answered_count + count;
        let candidates = self.commands.get_mut(indexes).unwrap_or_default();
        let is_refused = grouping::apply(candidates, grouped);
        self.has_written |= candidates.iter().any(Routed::may_have_written)
            && !mutant!("TRYAGAIN after a group has written");
        if is_refused {
            self.retry(now, NextRound::AfterPause, view, actions);
        } else {
            self.begin_round(now, view, actions);
        }
    }

    /// Gives up the failed commands that cannot be tried again, and repeats reads that came too
    /// early. `stalled_for` is how long the round may have held up a server. Returns whether the
    /// series has ended.
    fn settle_failures(&mut self, stalled_for: Duration) -> bool {
        let series = first_series(&mut self.commands, self.answered_count);
        // Go from the last command to the first. A write that is given up may have been executed,
        // and then the commands before it must not be retried.
        for index in (0..series.len()).rev() {
            let (earlier, [routed, later @ ..]) = series.split_at_mut(index) else { continue };
            if routed.is_ended() {
                continue;
            }
            let is_overtaken = key_order::is_overtaken(routed, later, self.settings);
            let is_forgotten =
                key_order::is_forgotten(routed, earlier) || key_order::is_forgotten(routed, later);
            // A script that may have stalled its server times the pipeline out, like any other time
            // limit (R31).
            let is_late =
                routed.route.may_run_long && !routed.has_advanced && stalled_for >= SCRIPT_TRY_MAX;
            self.is_late |= is_late;
            if pipelines::is_given_up(is_overtaken) || is_forgotten || is_late {
                routed.give_up();
            } else {
                key_order::repeat_early_reads(&routed.route, later, self.settings);
            }
        }
        series.iter().all(Routed::is_ended)
    }

    /// Answers the leading commands that have ended.
    fn answer(&mut self, actions: &mut Vec<RouterAction>) {
        let may_repeat = self.is_late && pipelines::may_repeat(self.has_written);
        for routed in self.commands.iter_mut().skip(self.answered_count) {
            if self.is_late && !routed.is_ended() {
                routed.give_up();
            }
            self.halt.apply_to(routed);
            let RouteState::Ended(reply) = &mut routed.state else { return };
            if self.order == Order::BySlot {
                self.halt_of_parts.note(&routed.route, reply);
            } else {
                self.halt.note(&routed.route, reply);
            }
            actions.push(RouterAction::Reply {
                reply: std::mem::replace(reply, Reply::Unknown),
                may_repeat,
            });
            self.answered_count += 1;
        }
        self.commands.clear();
        self.series.end();
        self.answered_count = 0;
        self.phase = RouterPhase::Idle;
        self.is_brief = false;
        self.order = Order::Total;
    }

    /// Times out a halted pipeline that continues for too long. A halt normally ends with the
    /// pipeline. But a connection that many threads share may never run out of input while its
    /// reads are served, and could then never write again.
    fn limit_halt(&mut self, now: Time) {
        let is_halted = self.halt != Halt::None && self.order != Order::BySlot;
        if !is_halted || now.since(*self.halted_since.get_or_insert(now)) < Self::RETRY_MAX {
            return;
        }
        self.is_late = true;
        // Nothing is wrong with the slots of the remaining commands, so their error names the halt.
        for routed in self.commands.iter_mut().skip(self.answered_count) {
            if let RouteState::Open(refusal @ Refusal::Stopped) = &mut routed.state {
                *refusal = Refusal::AfterFailure;
            }
        }
    }

    /// Refuses the writes that a failed write has halted, before the next round could send them.
    fn refuse_halted_writes(&mut self) {
        if self.halt == Halt::None {
            // Only the first series has had tries. The parts of one command do not halt each other.
            if self.order != Order::BySlot {
                self.halt.apply_in_order(first_series(&mut self.commands, self.answered_count));
            }
        } else {
            let open = self.commands.get_mut(self.answered_count..).unwrap_or_default();
            self.halt.apply_in_order(open);
        }
    }

    /// Answers the commands that have ended, and tries the next ones.
    fn begin_round(&mut self, now: Time, view: RouterView<'_>, actions: &mut Vec<RouterAction>) {
        self.limit_halt(now);
        self.answer(actions);
        self.refuse_halted_writes();
        let Some(first) = self.commands.get_mut(self.answered_count) else { return };
        if let RouteState::Large(len) = first.state {
            first.reopen();
            first.claimed_len = Some(len);
            self.phase = RouterPhase::Claiming;
            actions.push(RouterAction::Claim(len));
            return;
        }
        let chosen =
            grouping::candidates(&self.commands, self.answered_count, view.map, self.settings);
        let Some(mut candidates) = chosen else { return self.begin_tries(now, view, actions) };
        candidates.is_blocked = self.is_brief;
        if !self.settings.is_standalone && !candidates.is_snapshot {
            // The group's commit is numbered like a round of one write.
            self.last_request.number = (self.last_request.number + 1) | (REPLY_COUNT - 1);
            candidates.request = Some(self.last_request.into());
        }
        self.phase = RouterPhase::Grouping { count: candidates.indexes.len() };
        actions.push(RouterAction::Group(candidates));
    }

    fn begin_tries(&mut self, now: Time, view: RouterView<'_>, actions: &mut Vec<RouterAction>) {
        self.round += 1;
        // Reset the flag now. A command without a primary gets no try, and would otherwise count as
        // advancing forever.
        if let Some(first) = self.commands.get_mut(self.answered_count) {
            first.has_advanced = false;
        }
        let left_count = self.send_tries(now, view, actions);
        self.phase = RouterPhase::Trying { since: now, left_count, has_progress: false };
        self.await_round(now, view, actions);
    }

    /// Sends a try for each open command of the round whose slot has a primary. Returns how many
    /// tries were sent.
    fn send_tries(
        &mut self,
        now: Time,
        view: RouterView<'_>,
        actions: &mut Vec<RouterAction>,
    ) -> usize {
        let round = first_round(first_series(&mut self.commands, self.answered_count));
        // Reads go with the round's writes, so that they keep their order.
        let is_update =
            round.iter().any(|routed| routed.is_open() && routed.route.access != Access::Read);
        let has_write = round.iter().any(|routed| routed.is_open() && routed.is_write());
        if !has_write && !mutant!("reads of one key tried at two places") {
            key_order::keep_reads_together(round);
        }
        // Choose the request numbers. A number modulo `REPLY_COUNT` gives the write's position
        // among the round's writes to its slot, and so identifies its stored reply (R47).
        let last_number = (self.last_request.number + round.len() as u64) | (REPLY_COUNT - 1);
        let mut sent_count = 0;
        for position in 0..round.len() {
            let Some([routed, later @ ..]) = round.get_mut(position..) else { break };
            if !routed.is_open() {
                continue;
            }
            let place = if has_write {
                routed.place_for_update(view.map, self.settings)
            } else {
                routed.choose_place_for_read(view.map, self.settings)
            };
            let Some(place) = place else { continue };
            let needs_number = routed.is_write() && !self.settings.is_standalone;
            if needs_number && !pipelines::keeps_its_number(routed.is_lost) {
                let is_behind =
                    |other: &&Routed| other.route.slot == routed.route.slot && other.is_write();
                let number = last_number - later.iter().filter(is_behind).count() as u64;
                routed.request = Some(RequestId { number, ..self.last_request });
                self.last_request.number = last_number;
            }
            if !routed.is_lost {
                routed.sent_at = now;
            }
            routed.state = RouteState::Trying(place);
            sent_count += 1;
            actions.push(RouterAction::Try(Try {
                id: TryId { index: self.answered_count + position, round: self.round },
                place,
                is_update: is_update && place != Place::Replica,
                request: routed.request.map(RequestId::into),
                is_retry: routed.is_lost,
                may_be_large: routed.claimed_len.is_some_and(|len| len > 0),
                claimed_len: routed.claimed_len.unwrap_or(0),
                ignores_waits: self.occupied_since.is_some_and(|at| now.since(at) >= HOLD_MAX)
                    && !mutant!("a hold without a limit"),
                is_brief: self.is_brief,
                exit: routed.route.exit,
            }));
        }
        sent_count
    }
}

/// Returns the commands of the first series that is not answered yet.
fn first_series(commands: &mut [Routed], answered_count: usize) -> &mut [Routed] {
    let rest = commands.get_mut(answered_count..).unwrap_or_default();
    rest.chunk_by_mut(|a, b| a.series == b.series).next().unwrap_or_default()
}

/// Returns the first commands of a series that can be tried together. A transaction gets a round of
/// its own. So does a large value, so that at most one large value is in memory.
fn first_round(series: &mut [Routed]) -> &mut [Routed] {
    let is_apart =
        |routed: &Routed| matches!(routed.state, RouteState::Large(_)) || routed.is_batch();
    let count = match series.first() {
        Some(first) if first.claimed_len.is_some() || first.is_batch() => 1,
        _ => series.iter().position(is_apart).unwrap_or(series.len()),
    };
    series.get_mut(..count).unwrap_or_default()
}
