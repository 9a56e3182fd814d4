//! Blocking commands. A client waits at its own server, on its connection's thread, and tries its
//! command as an ordinary request whenever [`Waiters`] says so (R57).
//!
//! ```text
//! join the queues ─▶ is the client there? ─▶ try ─ something ─▶ leave the queues, reply
//!                          ▲                  │ nothing
//!                          └─ hint or poll ─ sleep ─ time-out ─▶ leave the queues, reply null
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use resp::{Arg, Writer};

use crate::blocking::waiters::{End, Step, Waiters, Wanted};
use crate::call::{Call, Failure, NOT_EXECUTED, Outcome};
use crate::command::Wait;
use crate::connection::permissions;
use crate::connection::session::Session;
use crate::flag::Group;
use crate::server::{Server, Shared};

/// The blocked clients of a server.
#[derive(Debug, Default)]
pub(crate) struct Blocked(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    waiters: Waiters,
    alarms: BTreeMap<i64, Arc<Alarm>>,
    is_stopping: bool,
}

/// Wakes a blocked client.
#[derive(Debug, Default)]
pub struct Alarm {
    has_rung: Mutex<bool>,
    bell: Condvar,
}

impl Alarm {
    fn has_rung(&self) -> MutexGuard<'_, bool> {
        self.has_rung.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) {
        *self.has_rung() = true;
        self.bell.notify_one();
    }

    /// Waits until it has rung, at most for `limit`. Returns whether it has.
    pub fn wait(&self, limit: Duration) -> bool {
        let mut has_rung = self.has_rung();
        if !*has_rung && !limit.is_zero() {
            let woken = self.bell.wait_timeout(has_rung, limit);
            has_rung = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        *has_rung
    }
}

impl Blocked {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and wakes the clients that `change` returns.
    fn wake(&self, change: impl FnOnce(&mut State) -> Vec<i64>) -> usize {
        let mut state = self.lock();
        let clients = change(&mut state);
        let alarms: Vec<_> =
            clients.iter().filter_map(|it| state.alarms.get(it).cloned()).collect();
        drop(state);
        alarms.iter().for_each(|alarm| alarm.ring());
        alarms.len()
    }

    /// Says that the key of this name may have something.
    pub(crate) fn hint(&self, name: &[u8]) {
        self.wake(|state| state.waiters.hint(name));
    }

    /// Ends a client's wait, after the try that may be under way. Returns whether it waits.
    pub(crate) fn end(&self, client: i64, end: End) -> bool {
        self.wake(|state| Vec::from_iter(state.waiters.end(client, end).then_some(client))) > 0
    }

    pub(crate) fn contains(&self, client: i64) -> bool {
        self.lock().waiters.is_blocked(client)
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().waiters.blocked_count()
    }
}

impl Shared {
    /// Closes the connections of all clients that block, now or later, because the server stops.
    pub fn end_waits(&self) {
        self.blocked.wake(|state| {
            state.is_stopping = true;
            state.alarms.keys().copied().collect()
        });
    }
}

/// A client's place in the queues, which it leaves when this is dropped.
struct Place<'b> {
    blocked: &'b Blocked,
    client: i64,
    alarm: Arc<Alarm>,
}

impl<'b> Place<'b> {
    fn take(
        blocked: &'b Blocked,
        client: i64,
        call: &Call<'_>,
        times: (Instant, Option<Instant>),
    ) -> Self {
        let names = call.awaited_keys().map(|key| call.cx.name(key).into_owned()).collect();
        let alarm = Arc::<Alarm>::default();
        let mut state = blocked.lock();
        state.waiters.add(client, (call.wanted(), names), times);
        state.alarms.insert(client, Arc::clone(&alarm));
        Self { blocked, client, alarm }
    }

    /// Replaces the arguments that stand for the present state, and waits for their slots if it
    /// must. Returns why the wait has ended before that, if it has.
    fn pin(&self, call: &mut Call<'_>, server: &mut dyn Server) -> Outcome<Option<End>> {
        let pins = call.command.pins.filter(|_| !mutant!("a stream's end taken anew by each try"));
        let Some(pins) = pins else { return Ok(None) };
        let arrived_at_ms = call.cx.now_ms;
        // Each try waits for seconds itself. A sleep between two would only miss new entries.
        while let Err(failure) = pins(call, arrived_at_ms, server) {
            if !is_transient(failure.0.as_bytes()) {
                return Err(failure);
            }
            call.cx.now_ms = server.wait(&mut || {});
            if server.has_client_ended() {
                return Ok(Some(End::Closed));
            }
            let mut steps = std::iter::repeat_with(|| self.step(server.now()));
            if let Some(Step::End(end)) = steps.find(|step| !matches!(step, Step::Try(_))) {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Returns the next step. Whatever happens after it rings the alarm.
    fn step(&self, now: Instant) -> Step {
        let mut state = self.blocked.lock();
        *self.alarm.has_rung() = false;
        match state.is_stopping {
            true => Step::End(End::Closed),
            false => state.waiters.step(now, self.client),
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.blocked.wake(|state| {
            state.alarms.remove(&self.client);
            state.waiters.remove(self.client)
        });
    }
}

impl Call<'_> {
    fn wanted(&self) -> Wanted {
        match self.command.origin.group {
            Group::List => Wanted::List,
            Group::Stream => Wanted::Stream,
            _ => Wanted::SortedSet,
        }
    }

    /// Returns whether it moves an element from its first key to its second.
    fn is_move(&self) -> bool {
        self.command.keys == (1, 2, 1)
    }

    fn awaited_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.named_keys().take(if self.is_move() { 1 } else { usize::MAX })
    }

    /// Returns a pop from the first key that has something as a pop from one of these keys. They
    /// follow its name, or their number.
    fn for_key<'c>(&'c self, key: &'c [u8]) -> Call<'c> {
        let (start, end, words) = match self.command.more_keys.map(|more_keys| more_keys(self)) {
            Some(keys) => (keys.start - 1, keys.end, &[b"1", key][..]),
            None => (1, self.args.len() - 1, &[key][..]),
        };
        let (before, after) = ((0..start).map(|at| self.arg(at)), self.args_from(end));
        let args = before.chain(words.iter().copied()).chain(after.iter().map(|arg| &**arg));
        Call {
            command: self.command,
            args: args.map(Arg::from).collect(),
            cx: self.cx,
            script: None,
        }
    }
}

/// What has come of trying.
enum Tried {
    Reply(Vec<u8>),
    Nothing,
    Gone,
}

impl Session {
    /// Executes a blocking command, and appends its reply unless the connection is to be closed.
    pub(crate) fn block(
        &mut self,
        (call, wait): (&Call<'_>, Wait),
        server: &mut dyn Server,
        out: &mut Vec<u8>,
    ) -> Outcome<()> {
        server.settle();
        // A client that does not read its earlier replies must not hold up a queue.
        self.cx.now_ms = server.wait(&mut || {});
        let mut call = Call { cx: self.cx, ..call.clone() };
        let shared = Arc::clone(&self.shared);
        let early = mutant!("a first try before its client queues")
            .then(|| self.try_keys(&call, None, server));
        let now = server.now();
        let ends_at = if let Wait::For(limit) = wait { now.checked_add(limit) } else { None };
        // It joins before its first try, so that no hint falls between the two.
        let place = Place::take(&shared.blocked, self.registration.info.id, &call, (now, ends_at));
        if let Some(end) = place.pin(&mut call, server)? {
            return self.end_wait(end, out);
        }
        let mut tried = early.unwrap_or_else(|| self.try_keys(&call, None, server));
        let end = loop {
            match tried {
                _ if mutant!("a time-out that abandons a try")
                    && ends_at.is_some_and(|at| at <= server.now()) =>
                {
                    break End::TimedOut;
                }
                Tried::Reply(mut reply) => {
                    out.append(&mut reply);
                    return Ok(());
                }
                Tried::Gone => break End::Closed,
                Tried::Nothing => {}
            }
            let step = place.step(server.now());
            let limit = if let Step::Sleep(limit) = step { limit } else { Duration::ZERO };
            call.cx.now_ms = server.await_alarm(&place.alarm, limit);
            self.cx.now_ms = call.cx.now_ms;
            tried = match step {
                Step::End(end) => break end,
                Step::Sleep(_) if server.has_client_ended() => Tried::Gone,
                Step::Sleep(_) => Tried::Nothing,
                Step::Try(indexes) => {
                    self.login.refresh();
                    permissions::check(&self.login, &call)?;
                    self.try_keys(&call, Some(&indexes), server)
                }
            };
        };
        self.end_wait(end, out)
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

    /// Tries the keys at these positions, or all in the first try. A pop goes key by key, because
    /// keys of several slots would need a transaction.
    fn try_keys(
        &self,
        call: &Call<'_>,
        due: Option<&BTreeSet<usize>>,
        server: &mut dyn Server,
    ) -> Tried {
        let is_pop = call.wanted() != Wanted::Stream && !call.is_move();
        let keys: Vec<_> = call.awaited_keys().collect();
        if !is_pop || due.is_none() && (keys.len() == 1 || !server.facts().is_cluster) {
            return self.try_once(call.clone(), server);
        }
        let is_due = |(index, _): &(usize, &[u8])| due.is_none_or(|due| due.contains(index));
        let Failure(wrong_type) = Failure::WRONG_TYPE;
        for (_, key) in keys.into_iter().enumerate().filter(is_due) {
            match self.try_once(call.for_key(key), server) {
                Tried::Nothing => {}
                // As in Redis, a key that gets another type does not end a wait.
                Tried::Reply(reply) if due.is_some() && is_error(&reply, &wrong_type) => {}
                tried => return tried,
            }
        }
        Tried::Nothing
    }

    fn try_once(&self, call: Call<'_>, server: &mut dyn Server) -> Tried {
        if server.has_client_ended() && !mutant!("a pop for a client that has gone") {
            return Tried::Gone;
        }
        let reply = server.execute(vec![self.request_of(call, None)]).concat();
        match &reply[..] {
            b"*-1\r\n" | b"$-1\r\n" | b"_\r\n" => Tried::Nothing,
            [b'-', error @ ..] if is_transient(error) => {
                // Nothing was done, and the client is willing to wait. Its other keys may be served.
                server.wait(&mut || {});
                Tried::Nothing
            }
            _ => Tried::Reply(reply),
        }
    }
}

/// Returns whether an error says that nothing was done, and that a later try may succeed.
fn is_transient(error: &[u8]) -> bool {
    error.starts_with(b"TRYAGAIN ") || error.starts_with(NOT_EXECUTED.as_bytes())
}

fn is_error(reply: &[u8], beginning: &str) -> bool {
    reply.strip_prefix(b"-").is_some_and(|text| text.starts_with(beginning.as_bytes()))
}
