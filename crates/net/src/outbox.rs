//! The outbox of a connection sends replies in the order of their requests, whichever thread completes them.
//!
//! ```text
//!   front                                          back
//!   [ ready ] [ ready ] [ awaited #7 ] [ ready ] [ awaited #9 ]
//!   └── goes out now ─┘  └── its ticket is with a committer ...
//! ```
//!
//! Only the connection's own thread adds places. While the outbox is *idle* (no place taken, no thread writing), no
//! other thread can touch it, so the connection's thread writes straight to the socket, at the cost of one atomic
//! load. Otherwise replies are queued and *one* thread at a time writes: the one that found the front ready. It takes
//! all ready places, releases the lock, sends without waiting, and looks again. If the socket is full, a new thread
//! continues under the write time-out. So no other thread ever waits for a slow reader. There is at most one such
//! thread for each connection.
//!
//! If a ticket is dropped without a reply (after a panic, for example), the connection ends, because a later reply
//! must never take its place. Replies that are completed after that are discarded.
//!
//! The outbox itself has no limit. The connection's thread stops reading (`wait_for_room`) while too many bytes or
//! tickets are outstanding. The module `reply_budget` limits the memory of all connections together.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use tls::Socket;

use crate::config::STACK_LEN;
use crate::counters::{Counters, count};
use crate::reply_budget::{ReplyAccount, ReplyBudget, ReplyClaim};
use crate::send::{send_all, send_ready};

/// The outstanding replies of a connection, in order.
#[derive(Debug)]
pub(crate) struct Outbox {
    socket: Arc<Socket>,
    counters: Arc<Counters>,
    /// Whether no place is taken and no thread is writing. Changed under the lock, read without it.
    is_idle: AtomicBool,
    state: Mutex<State>,
    /// This connection's part in the common limits.
    account: ReplyAccount,
    /// Wakes the connection's thread when less is outstanding; see `waiter_count`.
    less: Condvar,
}

#[derive(Debug, Default)]
struct State {
    places: VecDeque<Place>,
    front_number: u64,
    awaited_count: usize,
    /// Bytes of ready replies, including those being written.
    ready_len: usize,
    is_writing: bool,
    is_dead: bool,
    /// How much of `ready_len` is counted in the common limit.
    noted_len: usize,
    /// Threads that wait on `less`. Without any, the wake-up and its system call are skipped.
    waiter_count: usize,
}

#[derive(Debug)]
enum Place {
    Ready(Ready),
    /// With the memory that was claimed for it, if it is a large reply.
    Awaited(Option<ReplyClaim>),
    /// No reply: it is called when all replies before it are complete.
    Call(Call),
}

/// Work for the thread that completes a reply.
struct Call(Box<dyn FnOnce() + Send>);

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Call")
    }
}

/// One or more replies. Dropping them frees their claim, whether or not they were sent.
#[derive(Debug, Default)]
struct Ready {
    bytes: Vec<u8>,
    _room: Option<ReplyClaim>,
}

/// The place of a later reply. Any thread can complete it, once.
#[derive(Debug)]
#[must_use = "a ticket that is dropped ends its connection"]
pub struct Ticket {
    outbox: Arc<Outbox>,
    number: u64,
    is_complete: bool,
}

impl Ticket {
    /// Completes this reply and sends all replies whose turn has come, without waiting for the reader.
    pub fn complete(mut self, reply: Vec<u8>) {
        self.is_complete = true;
        self.outbox.complete(self.number, reply);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if !self.is_complete {
            self.outbox.kill();
        }
    }
}

impl Outbox {
    /// Returns an empty outbox for `socket`, which has its write time-out already.
    pub(crate) fn new(
        socket: Arc<Socket>,
        counters: Arc<Counters>,
        reply_budget: &Arc<ReplyBudget>,
    ) -> Arc<Self> {
        Arc::new(Self {
            account: reply_budget.account(Arc::clone(&socket)),
            socket,
            counters,
            is_idle: AtomicBool::new(true),
            state: Mutex::default(),
            less: Condvar::new(),
        })
    }

    /// Returns whether everything was sent. Only the connection's thread may rely on this, because only it adds places.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle.load(Ordering::Acquire)
    }

    /// Sends `pieces` at once and waits for the reader. The outbox must be idle.
    pub(crate) fn send_direct(&self, pieces: &mut [IoSlice<'_>]) {
        debug_assert!(self.is_idle(), "replies would overtake each other");
        if let Err(error) = send_all(&self.socket, pieces) {
            self.fail(&error);
        }
    }

    /// Appends a ready reply with its claim. [`Outbox::write`] sends it.
    pub(crate) fn push(&self, bytes: Vec<u8>, room: Option<ReplyClaim>) {
        let mut state = self.lock();
        if !state.is_dead {
            self.is_idle.store(false, Ordering::Release);
            state.ready_len += bytes.len();
            state.places.push_back(Place::Ready(Ready { bytes, _room: room }));
            self.update_ready_len(&mut state);
        }
    }

    /// Has `call` called when all replies so far are complete, by the thread that sends them. [`Outbox::write`] must follow.
    pub(crate) fn call_when_complete(&self, call: Box<dyn FnOnce() + Send>) {
        let mut state = self.lock();
        if !state.is_dead {
            self.is_idle.store(false, Ordering::Release);
            state.places.push_back(Place::Call(Call(call)));
        }
    }

    /// Reserves the next place for a later reply, with its claim.
    pub(crate) fn reserve(self: &Arc<Self>, room: Option<ReplyClaim>) -> Ticket {
        let mut state = self.lock();
        let number = state.front_number + state.places.len() as u64;
        if !state.is_dead {
            self.is_idle.store(false, Ordering::Release);
            state.awaited_count += 1;
            state.places.push_back(Place::Awaited(room));
        }
        drop(state);
        Ticket { outbox: Arc::clone(self), number, is_complete: false }
    }

    /// Sends the ready replies at the front, unless another thread is writing.
    pub(crate) fn write(self: &Arc<Self>) {
        self.write_ready(self.lock());
    }

    /// Waits until at most `len_max` bytes and fewer than `awaited_max` tickets are outstanding.
    pub(crate) fn wait_for_room(&self, len_max: usize, awaited_max: usize) {
        let is_too_much = |state: &State| {
            state.ready_len > self.account.ready_len_max(len_max)
                || state.awaited_count >= awaited_max
        };
        self.wait_while(is_too_much);
    }

    pub(crate) fn wait_completed(&self) {
        self.wait_while(|state| state.awaited_count > 0);
    }

    /// Waits until everything is sent.
    pub(crate) fn wait_idle(&self) {
        self.wait_while(|_| !self.is_idle());
    }

    /// Returns whether the connection has ended, so that further replies are discarded.
    pub(crate) fn is_dead(&self) -> bool {
        self.lock().is_dead
    }

    /// Ends the connection, closes its socket and discards outstanding replies.
    pub(crate) fn kill(&self) {
        let mut state = self.lock();
        state.is_dead = true;
        state.front_number += state.places.len() as u64;
        state.places.clear();
        state.awaited_count = 0;
        state.ready_len = 0;
        // The socket may be closed already.
        self.socket.shutdown(Shutdown::Both).unwrap_or_default();
        self.settle(&mut state);
    }

    fn complete(self: &Arc<Self>, number: u64, bytes: Vec<u8>) {
        let mut state = self.lock();
        if state.is_dead {
            return;
        }
        let index = usize::try_from(number - state.front_number).unwrap_or(usize::MAX);
        let len = bytes.len();
        if let Some(place) = state.places.get_mut(index) {
            let room = if let Place::Awaited(room) = place { room.take() } else { None };
            *place = Place::Ready(Ready { bytes, _room: room });
            state.ready_len += len;
            state.awaited_count -= 1;
        }
        if index == 0 {
            self.write_ready(state);
        } else {
            self.settle(&mut state);
        }
    }

    /// Writes ready replies until none is left, the socket is full, or another thread is writing.
    fn write_ready<'a>(self: &'a Arc<Self>, mut state: MutexGuard<'a, State>) {
        if state.is_writing {
            return;
        }
        loop {
            let batch = state.take_ready();
            if batch.is_empty() {
                return self.settle(&mut state);
            }
            state.is_writing = true;
            drop(state);
            let len = len_of(&batch);
            match send_ready(&self.socket, &mut slices_of(&batch)) {
                Ok(sent) if sent < len => {
                    self.update_ready_len(&mut self.lock());
                    return self.start_flush_thread(batch, sent);
                }
                Ok(_) => {}
                Err(error) => self.fail(&error),
            }
            drop(batch);
            state = self.lock();
            state.end_writing(len);
        }
    }

    /// Starts a thread that waits for a slow reader. Only that thread may write until it ends.
    fn start_flush_thread(self: &Arc<Self>, batch: Vec<Ready>, sent: usize) {
        let outbox = Arc::clone(self);
        let flush = move || outbox.flush(batch, sent);
        let builder = thread::Builder::new().name("flush".into()).stack_size(STACK_LEN);
        if let Err(error) = builder.spawn(flush) {
            log::warn!(
                "closing the connection of a slow reader, no thread can be started for it: {error}"
            );
            let mut state = self.lock();
            state.is_writing = false;
            drop(state);
            self.kill();
        }
    }

    /// Sends `batch` from byte `sent` on, then all that became ready meanwhile. Waits for the reader.
    fn flush(self: &Arc<Self>, mut batch: Vec<Ready>, mut sent: usize) {
        loop {
            let len = len_of(&batch);
            let mut slices = slices_of(&batch);
            let mut rest = slices.as_mut_slice();
            IoSlice::advance_slices(&mut rest, sent);
            if let Err(error) = send_all(&self.socket, rest) {
                self.fail(&error);
            }
            // Free the claims before the outbox becomes idle.
            batch.clear();
            let mut state = self.lock();
            state.end_writing(len);
            batch = state.take_ready();
            sent = 0;
            if batch.is_empty() {
                return self.settle(&mut state);
            }
            state.is_writing = true;
            self.update_ready_len(&mut state);
            self.wake(&state);
        }
    }

    /// Ends the connection because its socket failed.
    fn fail(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut {
            count(&self.counters.too_slow);
        }
        log::debug!("closing a connection that cannot be written to: {error}");
        self.kill();
    }

    /// Updates whether the outbox is idle, and wakes waiting threads.
    fn settle(&self, state: &mut State) {
        self.update_ready_len(state);
        if state.places.is_empty() && !state.is_writing {
            self.is_idle.store(true, Ordering::Release);
        }
        self.wake(state);
    }

    /// Claims memory for a large reply if it need not wait for it.
    ///
    /// It claims nothing while an earlier reply is outstanding: that may take long, and others may need the memory.
    pub(crate) fn try_claim(&self, len: usize) -> Option<ReplyClaim> {
        let is_next = self.is_idle() || self.lock().awaited_count == 0;
        if is_next { self.account.try_claim(len) } else { None }
    }

    /// Waits for memory for a large reply; `None` if the connection has ended. Open tickets must be with other
    /// threads. It first sends all earlier replies, which frees their claims, so connections cannot wait for each other.
    pub(crate) fn claim(&self, len: usize) -> Option<ReplyClaim> {
        self.wait_idle();
        if self.is_dead() {
            return None;
        }
        let room = self.account.claim(len);
        if room.is_none() {
            self.kill();
        }
        room
    }

    /// Updates this connection's ready bytes in the common limit.
    fn update_ready_len(&self, state: &mut State) {
        if state.noted_len != state.ready_len {
            self.account.note(state.noted_len, state.ready_len);
            state.noted_len = state.ready_len;
        }
    }

    fn wake(&self, state: &State) {
        if state.waiter_count > 0 {
            self.less.notify_all();
        }
    }

    fn wait_while(&self, is_too_much: impl Fn(&State) -> bool) {
        let mut state = self.lock();
        while is_too_much(&state) && !state.is_dead {
            state.waiter_count += 1;
            state = self.less.wait(state).unwrap_or_else(PoisonError::into_inner);
            state.waiter_count -= 1;
        }
    }

    /// The state is valid after a panic elsewhere, because the code that changes it cannot panic.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        self.account.note(state.noted_len, 0);
    }
}

impl State {
    /// Takes the ready places at the front, and makes the calls among them.
    fn take_ready(&mut self) -> Vec<Ready> {
        let mut batch = Vec::new();
        while !matches!(self.places.front(), Some(Place::Awaited(_)) | None) {
            self.front_number += 1;
            match self.places.pop_front() {
                Some(Place::Ready(reply)) => batch.push(reply),
                Some(Place::Call(Call(call))) => call(),
                Some(Place::Awaited(_)) | None => {}
            }
        }
        batch
    }

    /// Notes that `len` bytes were written, or thrown away with the connection.
    fn end_writing(&mut self, len: usize) {
        self.is_writing = false;
        self.ready_len = self.ready_len.saturating_sub(len);
    }
}

fn slices_of(batch: &[Ready]) -> Vec<IoSlice<'_>> {
    batch.iter().map(|reply| IoSlice::new(&reply.bytes)).collect()
}

fn len_of(batch: &[Ready]) -> usize {
    batch.iter().map(|reply| reply.bytes.len()).sum()
}

#[cfg(test)]
#[path = "outbox_tests.rs"]
mod tests;
