//! Lets any thread send lines on a connection at any time, as servers do among themselves.
//!
//! Replies are ordered by their requests, but the lines of a [`Sender`] answer no request. All
//! threads append to *one* buffer under a short lock, so lines are sent in the order of the calls.
//! One thread at a time writes: it takes the whole buffer, releases the lock, sends the buffer in
//! one non-blocking system call, and checks for more.
//!
//! ```text
//!   queue ──┐                                            socket takes all
//!   queue ──┼──▶ [ buffer ] ──flush──▶ [ being sent ] ──────────────────▶ gone
//!   queue ──┘                               │ socket is full
//!                                           └──▶ the send thread goes on, under the write time-out
//! ```
//!
//! | state | `queue` | queued lines |
//! |---|---|---|
//! | open | appends | are sent |
//! | closing (the session has ended the connection) | refuses | are sent, then the connection closes |
//! | dead (the socket failed, the reader took nothing, too much was queued, or `close`) | refuses | are discarded |
//!
//! The send thread starts the first time that the socket is full. When done, it waits
//! [`SEND_THREAD_KEPT`] for more work, because such a socket is often full again soon. Neither
//! `queue` nor `flush` ever waits for the reader. A caller that needs backpressure checks
//! [`Sender::queued_len`].

use std::fmt;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tls::Socket;

use crate::config::STACK_LEN;
use crate::counters::{Counters, count};
use crate::send::{send_all, send_ready};
use crate::threads::start_or_use_reserved;

/// How long the send thread waits for more work: longer than the gaps within a burst.
const SEND_THREAD_KEPT: Duration = Duration::from_secs(1);

/// Buffer memory that is kept between two writes. More than that is freed after a burst.
const KEPT_LEN: usize = 256 * 1024;

/// Lets any thread send whole lines on a connection. Clones send on the same connection.
#[derive(Clone)]
pub struct Sender {
    line: Arc<Line>,
}

struct Line {
    socket: Arc<Socket>,
    counters: Arc<Counters>,
    queue_len_max: usize,
    state: Mutex<State>,
    /// Wakes the send thread when there is work, and the connection's thread when everything is sent.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    buffer: Vec<u8>,
    /// An empty buffer for new lines while the other one is being sent.
    spare: Vec<u8>,
    /// Bytes taken from `buffer` that are not sent yet.
    sending_len: usize,
    is_writing: bool,
    is_closing: bool,
    is_dead: bool,
    has_send_thread: bool,
    /// Work for the send thread: a batch, and how many of its bytes are sent.
    handed: Option<(Vec<u8>, usize)>,
}

impl Sender {
    /// Returns the sender of `socket`, whose write time-out must already be set.
    pub(crate) fn new(socket: Arc<Socket>, counters: Arc<Counters>, queue_len_max: usize) -> Self {
        let (state, changed) = (Mutex::default(), Condvar::new());
        Self { line: Arc::new(Line { socket, counters, queue_len_max, state, changed }) }
    }

    /// Queues the complete lines that `write` appends, without sending them yet.
    ///
    /// Returns `false` if the connection has ended. Queuing more than `Config::queue_len_max` bytes
    /// ends it. `write` runs under the sender's lock, so it must neither block nor use this sender.
    pub fn queue(&self, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        let mut state = self.line.lock();
        if state.is_dead || state.is_closing {
            return false;
        }
        write(&mut state.buffer);
        if state.waiting_len() > self.line.queue_len_max {
            count(&self.line.counters.too_slow);
            self.line.kill(&mut state);
            return false;
        }
        true
    }

    /// Sends all queued lines in one write, without waiting for the reader.
    ///
    /// If another thread is writing, that thread sends them.
    pub fn flush(&self) {
        let mut state = self.line.lock();
        if state.is_writing {
            return;
        }
        while let Some(batch) = state.take_batch() {
            drop(state);
            match send_ready(&self.line.socket, &mut [IoSlice::new(&batch)]) {
                Ok(sent) if sent < batch.len() => return self.give_to_send_thread(batch, sent),
                Ok(_) => {}
                Err(error) => self.line.fail(&error),
            }
            state = self.line.lock();
            state.keep(batch);
        }
        self.line.end_writing(&mut state);
    }

    /// Ends the connection at once and discards queued lines. Its session is dropped soon after.
    pub fn close(&self) {
        self.line.kill(&mut self.line.lock());
    }

    /// Returns whether two senders send on the same connection.
    #[inline]
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.line, &other.line)
    }

    /// Returns whether lines may still be queued.
    #[must_use]
    pub fn is_open(&self) -> bool {
        let state = self.line.lock();
        !state.is_dead && !state.is_closing
    }

    /// Returns the bytes that are queued or being sent: how far the reader is behind.
    #[must_use]
    pub fn queued_len(&self) -> usize {
        self.line.lock().waiting_len()
    }

    /// Accepts no more lines, sends the queued ones, and waits until that is done or has failed.
    pub(crate) fn finish(&self) {
        self.line.lock().is_closing = true;
        self.flush();
        let mut state = self.line.lock();
        while state.is_writing && !state.is_dead {
            state = self.line.wait(state, None);
        }
    }

    /// Gives `batch` to the send thread, to be sent from byte `sent` on. Only that thread may write until it is done.
    fn give_to_send_thread(&self, batch: Vec<u8>, sent: usize) {
        let mut state = self.line.lock();
        state.sending_len = batch.len() - sent;
        state.handed = Some((batch, sent));
        if state.has_send_thread {
            return self.line.changed.notify_all();
        }
        state.has_send_thread = true;
        drop(state);
        let line = Arc::clone(&self.line);
        let work = Box::new(move |_| line.run_send_thread());
        if let Err(error) = start_or_use_reserved("sender", STACK_LEN, work) {
            log::warn!(
                "closing the connection of a slow reader, no thread can be started for it: {error}"
            );
            let mut state = self.line.lock();
            state.has_send_thread = false;
            state.handed = None;
            self.line.kill(&mut state);
            self.line.end_writing(&mut state);
        }
    }
}

impl Line {
    /// The loop of the send thread: sends its batch and all lines queued meanwhile, and waits for the reader.
    fn run_send_thread(&self) {
        let mut state = self.lock();
        let mut until = Instant::now() + SEND_THREAD_KEPT;
        loop {
            if let Some((batch, sent)) = state.handed.take() {
                drop(state);
                self.send_whole(batch, sent);
                state = self.lock();
                while let Some(batch) = state.take_batch() {
                    drop(state);
                    self.send_whole(batch, 0);
                    state = self.lock();
                }
                self.end_writing(&mut state);
                until = Instant::now() + SEND_THREAD_KEPT;
            }
            if state.is_dead || state.is_closing || Instant::now() >= until {
                state.has_send_thread = false;
                return;
            }
            state = self.wait(state, Some(until));
        }
    }

    fn send_whole(&self, batch: Vec<u8>, sent: usize) {
        let rest = batch.get(sent..).unwrap_or_default();
        if let Err(error) = send_all(&self.socket, &mut [IoSlice::new(rest)]) {
            self.fail(&error);
        }
        self.lock().keep(batch);
    }

    /// Ends the connection because its socket failed.
    fn fail(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut {
            count(&self.counters.too_slow);
        }
        log::debug!("closing a connection that cannot be written to: {error}");
        self.kill(&mut self.lock());
    }

    fn kill(&self, state: &mut State) {
        state.is_dead = true;
        state.buffer = Vec::new();
        // Ignore errors: the socket may be closed already.
        self.socket.shutdown(Shutdown::Both).unwrap_or_default();
        self.changed.notify_all();
    }

    fn end_writing(&self, state: &mut State) {
        state.is_writing = false;
        if state.is_closing || state.is_dead {
            self.changed.notify_all();
        }
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, State>,
        until: Option<Instant>,
    ) -> MutexGuard<'a, State> {
        let Some(until) = until else {
            return self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        };
        let left = until.saturating_duration_since(Instant::now());
        self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0
    }

    /// Locks the state. A panic in a caller's `write` may leave an incomplete line, so a poisoned
    /// lock ends the connection.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| {
            let mut state = poisoned.into_inner();
            self.state.clear_poison();
            self.kill(&mut state);
            state
        })
    }
}

impl State {
    fn waiting_len(&self) -> usize {
        self.buffer.len() + self.sending_len
    }

    /// Takes all queued lines, and makes this thread the writer. Returns `None` if there are no
    /// lines.
    fn take_batch(&mut self) -> Option<Vec<u8>> {
        if self.buffer.is_empty() {
            return None;
        }
        self.is_writing = true;
        let spare = std::mem::take(&mut self.spare);
        let batch = std::mem::replace(&mut self.buffer, spare);
        self.sending_len = batch.len();
        Some(batch)
    }

    /// Keeps the buffer of a sent or discarded batch for reuse.
    fn keep(&mut self, mut batch: Vec<u8>) {
        self.sending_len = 0;
        batch.clear();
        if batch.capacity() <= KEPT_LEN {
            self.spare = batch;
        }
    }
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").field("socket", &self.line.socket).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[path = "tests/sender.rs"]
mod tests;
