//! The connections on which commands are passed on, and who waits for replies.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::ServerId;
use net::Sender;

/// How often it is asked whether replies may still come.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The replies to commands that were passed on together.
#[derive(Debug, Default)]
pub(super) struct Answer {
    state: Mutex<AnswerState>,
    changed: Condvar,
}

/// The state of an answer.
#[derive(Debug, Default)]
pub(super) struct AnswerState {
    replies: Vec<Vec<u8>>,
    /// Replies that have come, those among them that nobody waited for any more.
    came_count: usize,
    pub(super) count: usize,
    is_lost: bool,
    /// Whether the commands were never sent.
    is_unsent: bool,
}

impl Answer {
    pub(super) fn lock(&self) -> MutexGuard<'_, AnswerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the replies that come in time, in the order of the commands. It ends early when `is_hopeless`, which is asked now and then: a
    /// machine that has lost its power does not even close its connections.
    pub(super) fn wait(
        &self,
        left: impl Fn() -> Duration,
        is_hopeless: impl Fn() -> bool,
    ) -> Vec<Vec<u8>> {
        let mut state = self.lock();
        while state.came_count < state.count && !state.is_lost {
            let left = left();
            if left.is_zero() {
                break;
            }
            let waited = self.changed.wait_timeout(state, left.min(LOOK_EVERY));
            let (now, is_over) = waited.unwrap_or_else(PoisonError::into_inner);
            state = now;
            if is_over.timed_out() {
                drop(state);
                let is_hopeless = is_hopeless();
                state = self.lock();
                if is_hopeless {
                    break;
                }
            }
        }
        std::mem::take(&mut state.replies)
    }

    /// Adds a reply. Returns whether it was the last one.
    pub(super) fn add(&self, reply: &[u8]) -> bool {
        let mut state = self.lock();
        state.replies.push(reply.to_vec());
        state.came_count += 1;
        let is_last = state.came_count >= state.count;
        if is_last {
            self.changed.notify_all();
        }
        is_last
    }

    /// Ends the wait: no more replies come.
    pub(super) fn lose(&self, was_sent: bool) {
        let mut state = self.lock();
        (state.is_lost, state.is_unsent) = (true, !was_sent);
        self.changed.notify_all();
    }

    /// Returns whether a command without a reply may have been carried out.
    pub(super) fn may_be_done(&self) -> bool {
        !self.lock().is_unsent
    }
}

/// A connection to another server.
#[derive(Debug, Default)]
pub(super) struct Link(Mutex<LinkState>);

/// The state of a connection.
#[derive(Debug, Default)]
pub(super) struct LinkState {
    /// It is there when the other server has accepted the connection. Before, nothing is sent.
    pub(super) sender: Option<Sender>,
    /// Requests from before that.
    pub(super) queued: Vec<u8>,
    /// Who waits for replies, in the order of the requests.
    pub(super) waiting: VecDeque<Arc<Answer>>,
    /// It has ended, and no other one is tried before this time.
    pub(super) ended_until: Option<Instant>,
}

impl Link {
    pub(super) fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends a connection, and the next one's time comes after `pause` at the earliest.
    pub(super) fn end(&self, pause: Duration) {
        let (waiting, was_sent) = {
            let mut state = self.lock();
            state.ended_until = state.ended_until.max(Some(Instant::now() + pause));
            let was_sent = state.sender.take().is_some();
            (std::mem::take(&mut state.waiting), was_sent)
        };
        waiting.into_iter().for_each(|answer| answer.lose(was_sent));
    }
}

/// The connections of a server, by the other server and the lane.
#[derive(Debug, Default)]
pub(in crate::node) struct RedisLinks(pub(super) Mutex<BTreeMap<(ServerId, usize), Arc<Link>>>);
