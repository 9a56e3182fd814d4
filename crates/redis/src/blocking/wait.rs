//! Runs the wait of a blocking command. A client waits at its own server, on its connection's
//! thread. It tries its command as an ordinary request whenever
//! [`Waiters`](crate::waiters::queues::Waiters) tells it to (R57).
//!
//! ```text
//! join the queues ─▶ is the client there? ─▶ try ─ something ─▶ leave the queues, reply
//!                          ▲                  │ nothing
//!                          └─ hint or poll ─ sleep ─ time-out ─▶ leave the queues, reply null
//! ```

use std::sync::Arc;
use std::time::{Duration, Instant};

use resp::Writer;

use crate::base::failure::Outcome;
use crate::base::memory_limits::Claim;
use crate::blocking::tries::{Tried, is_transient};
use crate::call::Call;
use crate::command::Wait;
use crate::connection::permissions;
use crate::connection::session::Session;
use crate::host::{Connection, OnEnd};
use crate::shared::Shared;
use crate::waiters::clients::{Alarm, BlockedClients};
use crate::waiters::queues::{End, Leaving, WaitStep};

/// Bytes of memory that one awaited key uses in the queues, in the reports to its primary, and in
/// that primary's list of waits. The copies of the key's name are not included.
const AWAITED_KEY_LEN: usize = 768;
const NAME_COPY_COUNT: usize = 6;

/// Input up to this length is covered by each connection's base allowance of memory, so a blocked
/// client is not charged for it.
const ORDINARY_INPUT_LEN: usize = 16 << 10;

impl Shared {
    /// Closes the connections of all clients that are blocked now or block later. Called when the
    /// server stops.
    pub fn end_waits(&self) {
        self.blocked.wake(|state| {
            state.is_stopping = true;
            state.alarms.keys().copied().collect()
        });
    }

    /// Returns whether a blocking pop is under way, or a worker may still be recording its job.
    pub fn has_open_pops(&self, now: Instant) -> bool {
        // A client records its pop before it leaves the queues, so one of the two checks sees every
        // pop.
        let has_waiters = !self.blocked.lock().alarms.is_empty();
        has_waiters || self.clients.has_any(|client| client.last_pop.may_be_unrecorded(now))
    }
}

/// Why a client left its queues.
enum Waited {
    Served,
    Ended(End),
    /// A database's placement has changed, so the client must wait under new key names (R106).
    Renamed,
}

/// A client's place in the queues. Dropping it removes the client from the queues.
struct QueuePlace<'b> {
    blocked: &'b BlockedClients,
    client: i64,
    alarm: Arc<Alarm>,
    leaving: Leaving,
}

impl<'b> QueuePlace<'b> {
    fn take(
        blocked: &'b BlockedClients,
        client: i64,
        call: &Call<'_>,
        times: (Instant, Option<Instant>),
    ) -> Self {
        let names = call.awaited_keys().map(|key| call.cx.name(key).into_owned()).collect();
        let alarm = Arc::<Alarm>::default();
        let mut state = blocked.lock();
        state.waiters.add(client, (call.wanted(), names), times);
        state.alarms.insert(client, Arc::clone(&alarm));
        Self { blocked, client, alarm, leaving: Leaving::Unserved }
    }

    /// Resolves the arguments that refer to the current state, such as `$` in `XREAD`, waiting for
    /// their slots if necessary. If the client's wait ends first, returns the reason.
    fn pin(&self, call: &mut Call<'_>, connection: &mut dyn Connection) -> Outcome<Option<End>> {
        let pins = call.command.pins.filter(|_| !mutant!("a stream's end taken anew by each try"));
        let Some(pins) = pins else { return Ok(None) };
        let arrived_at_ms = call.cx.now_ms;
        // Retry without sleeping: each try already pauses, and a sleep between two tries would only
        // miss new entries.
        while let Err(failure) = pins(call, arrived_at_ms, connection) {
            if !is_transient(failure.0.as_bytes()) {
                return Err(failure);
            }
            call.cx.now_ms = connection.wait(&mut || {});
            if connection.has_client_ended() {
                return Ok(Some(End::Closed));
            }
            let mut steps = std::iter::repeat_with(|| self.step(connection.now()));
            if let Some(WaitStep::End(end)) = steps.find(|step| !matches!(step, WaitStep::Try(_))) {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Returns the next step of the wait, and resets the alarm so that any later event rings it.
    fn step(&self, now: Instant) -> WaitStep {
        let mut state = self.blocked.lock();
        *self.alarm.has_rung() = false;
        match state.must_end(self.client) {
            true => WaitStep::End(End::Closed),
            false => state.waiters.step(now, self.client),
        }
    }
}

impl Drop for QueuePlace<'_> {
    fn drop(&mut self) {
        self.blocked.wake(|state| {
            state.alarms.remove(&self.client);
            state.waiters.remove(self.client, self.leaving)
        });
    }
}

impl Session {
    /// Executes a blocking command, and appends its reply unless the connection is to be closed.
    pub(crate) fn block(
        &mut self,
        (call, wait): (&Call<'_>, Wait),
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) -> Outcome<()> {
        connection.settle();
        self.registration.info.last_pop.note_next_wait();
        if self.shared.blocked.lock().must_end(self.registration.info.id) {
            return self.end_wait(End::Closed, out);
        }
        // Claim the wait's memory from the connections' budget, or fail. A client may block
        // forever, so nothing else may wait for this memory.
        let mut claim = Claim::default();
        let keys_len = call.awaited_keys().map(|key| AWAITED_KEY_LEN + NAME_COPY_COUNT * key.len());
        let input_len = self.input_len.saturating_sub(ORDINARY_INPUT_LEN);
        claim.grow(keys_len.sum::<usize>() + input_len, &self.client_budget())?;
        // Send the earlier replies before joining the queues, so that a client that does not read
        // them cannot hold up a queue.
        self.cx.now_ms = connection.wait(&mut || {});
        let mut call = Call { cx: self.cx, ..call.clone() };
        let now = connection.now();
        let ends_at = if let Wait::For(limit) = wait { now.checked_add(limit) } else { None };
        loop {
            match self.wait_in_queues(&mut call, ends_at, connection, out)? {
                Waited::Served => return Ok(()),
                Waited::Ended(end) => return self.end_wait(end, out),
                Waited::Renamed => call.cx.pinned = connection.servers().pinned(),
            }
        }
    }

    /// Joins the queues of a command's keys, and tries the command whenever the client is woken.
    /// Appends the reply if the client is served.
    fn wait_in_queues(
        &mut self,
        call: &mut Call<'_>,
        ends_at: Option<Instant>,
        connection: &mut dyn Connection,
        out: &mut Vec<u8>,
    ) -> Outcome<Waited> {
        let shared = Arc::clone(&self.shared);
        let early = mutant!("a first try before its client queues")
            .then(|| self.try_first(call, None, connection));
        // Join the queues before the first try, so that no hint is lost in between.
        let times = (connection.now(), ends_at);
        let mut place = QueuePlace::take(&shared.blocked, self.registration.info.id, call, times);
        if let Some(end) = place.pin(call, connection)? {
            return Ok(Waited::Ended(end));
        }
        let mut tried = early.unwrap_or_else(|| self.try_first(call, ends_at, connection));
        let mut reported = None;
        let end = loop {
            match tried {
                _ if mutant!("a time-out that abandons a try")
                    && ends_at.is_some_and(|at| at <= connection.now()) =>
                {
                    break End::TimedOut;
                }
                Tried::Reply(mut reply, leaving) => {
                    place.leaving = leaving;
                    if call.is_removal() {
                        self.registration.info.last_pop.note_pop(connection.now());
                    }
                    out.append(&mut reply);
                    return Ok(Waited::Served);
                }
                Tried::Gone => break End::Closed,
                Tried::Nothing | Tried::Refused => {}
            }
            // Report the wait to the keys' primaries only after a failed try, so a worker that
            // always finds a job sends no report.
            reported.get_or_insert_with(|| connection.report_waits(call.waits(), self.on_end()));
            let step = place.step(connection.now());
            let limit = if let WaitStep::Sleep(limit) = step { limit } else { Duration::ZERO };
            call.cx.now_ms = connection.await_alarm(&place.alarm, limit);
            self.cx.now_ms = call.cx.now_ms;
            tried = match step {
                WaitStep::End(end) => break end,
                _ if connection.servers().pinned() != call.cx.pinned
                    && !mutant!("a blocked client that keeps its old name") =>
                {
                    return Ok(Waited::Renamed);
                }
                WaitStep::Sleep(_) if connection.has_client_ended() => Tried::Gone,
                WaitStep::Sleep(_) => Tried::Nothing,
                WaitStep::Try(indexes) => {
                    self.login.refresh();
                    permissions::check(&self.login, call)?;
                    self.try_again(call, &indexes, ends_at, connection)
                }
            };
        };
        Ok(Waited::Ended(end))
    }

    /// Returns a callback that ends the client's wait as soon as the client disconnects.
    fn on_end(&self) -> OnEnd {
        let (shared, client) = (Arc::clone(&self.shared), self.registration.info.id);
        Box::new(move || _ = shared.blocked.end(client, End::Closed))
    }

    /// Ends a wait that has no result.
    fn end_wait(&mut self, end: End, out: &mut Vec<u8>) -> Outcome<()> {
        match end {
            End::TimedOut => Writer::new(out, self.cx.protocol).null_array(),
            End::Unblocked => return Err("UNBLOCKED client unblocked via CLIENT UNBLOCK".into()),
            End::Closed => self.is_closing = true,
        }
        Ok(())
    }
}
