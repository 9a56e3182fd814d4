//! Checks the passwords of a process's connections, one hash at a time.
//!
//! The module `login_queue` decides the order. Each connection's thread waits here until it is
//! either given the verdict, or told to compute the hash itself.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use protocol::Credentials;

use crate::login_queue::{Action, Attempt, Event, LoginQueue, Ticket};
use crate::password::{Password, digest_of};

/// Maximum number of distinct attempts that may wait. Hashing that many takes some seconds, and
/// clients give up if they must wait longer.
const WAITING_COUNT_MAX: usize = 256;

/// At least this many attempts may wait, however few connections are allowed. It covers a handful
/// of applications that start together.
const WAITING_COUNT_MIN: usize = 8;

/// Waiting logins may occupy at most the connection limit divided by this number.
const CONNECTION_SHARE: usize = 4;

/// How often a waiting connection checks whether its client has gone.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Minimum interval between two warnings about logins that were refused without a hash.
const WARNING_EVERY: Duration = Duration::from_secs(10);

/// The outcome of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Right,
    Wrong,
    /// The same attempt was found wrong before.
    WrongAgain,
    /// The password was not checked, because too many logins are waiting or the client has gone.
    Unchecked,
}

/// Checks passwords, and queues the logins that wait for a hash.
pub(crate) struct Checker {
    state: Mutex<State>,
}

struct State {
    queue: LoginQueue,
    /// The channels to the connections that are still waiting for an action.
    waiting: HashMap<Ticket, Sender<Action>>,
    next_ticket: u64,
    warned_at: Option<Instant>,
    /// Number of refusals without a hash since the last warning.
    unlogged_count: u64,
}

impl Checker {
    pub(crate) fn new() -> Self {
        let (queue, waiting) = (LoginQueue::new(WAITING_COUNT_MAX), HashMap::new());
        let state = State { queue, waiting, next_ticket: 0, warned_at: None, unlogged_count: 0 };
        Self { state: Mutex::new(state) }
    }

    /// Limits the number of waiting logins, so that most of the `connection_count_max` connections
    /// stay available to other clients.
    pub(crate) fn share_connections(&self, connection_count_max: usize) {
        let count = connection_count_max / CONNECTION_SHARE;
        self.lock().queue.limit_waiting(count.clamp(WAITING_COUNT_MIN, WAITING_COUNT_MAX));
    }

    /// Checks `credentials` from `remote` against `password`. `has_ended` tells whether the client
    /// has ended its side of the connection.
    pub(crate) fn check(
        &self,
        password: &Password,
        credentials: &Credentials,
        remote: SocketAddr,
        has_ended: &dyn Fn() -> bool,
    ) -> Verdict {
        if password.is_known(&credentials.password) {
            return Verdict::Right;
        }
        let name = digest_of(&[credentials.user.as_bytes()]);
        let digest = password.digest_of_attempt(&name, &credentials.password);
        let (ticket, actions) = self.arrive(Attempt { digest, name, address: remote.ip() });
        let is_gone = || has_ended() && self.lock().queue.is_suspect(Instant::now(), remote.ip());
        loop {
            match actions.recv_timeout(CHECK_INTERVAL).ok() {
                Some(Action::Accept) => return Verdict::Right,
                Some(Action::Refuse) => return Verdict::WrongAgain,
                Some(Action::TurnAway) => return Verdict::Unchecked,
                Some(Action::Hash) | None if is_gone() => {
                    self.lock().leave(ticket);
                    return Verdict::Unchecked;
                }
                Some(Action::Hash) => {
                    let is_right = password.matches(&credentials.password);
                    self.lock().step(Event::Hashed { is_right });
                    return if is_right { Verdict::Right } else { Verdict::Wrong };
                }
                None => {}
            }
        }
    }

    /// Counts a refusal that needed no hash. If a warning is due, returns the number of such
    /// refusals since the last warning.
    pub(crate) fn count_cheap_refusal(&self) -> Option<u64> {
        let mut state = self.lock();
        state.unlogged_count += 1;
        if state.warned_at.is_some_and(|at| at.elapsed() < WARNING_EVERY) {
            return None;
        }
        state.warned_at = Some(Instant::now());
        Some(std::mem::take(&mut state.unlogged_count))
    }

    fn arrive(&self, attempt: Attempt) -> (Ticket, Receiver<Action>) {
        let (mut state, (sender, actions)) = (self.lock(), channel());
        state.next_ticket += 1;
        let ticket = Ticket(state.next_ticket);
        state.waiting.insert(ticket, sender);
        state.step(Event::Arrived(ticket, attempt));
        (ticket, actions)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn step(&mut self, event: Event) {
        for (ticket, action) in self.queue.step(Instant::now(), event) {
            if let Some(sender) = self.waiting.remove(&ticket) {
                // The send cannot fail: a connection listens until it has left the queue.
                sender.send(action).unwrap_or_default();
            }
        }
    }

    fn leave(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
        self.step(Event::Left(ticket));
    }
}

impl fmt::Debug for Checker {
    /// Omits the digests, from which passwords could be guessed quickly.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Checker")
    }
}
