//! The outbox of a connection sends replies in the order of their requests, whichever thread completes them.
//!
//! ```text
//!   front                                          back
//!   [ ready ] [ ready ] [ awaited #7 ] [ ready ] [ awaited #9 ]
//!   └── goes out now ─┘  └── its ticket is with a committer ...
//! ```
//!
//! A *place* is one entry of this queue: ready replies, a reservation for a later reply, or a
//! callback. Normally only the connection's own thread adds places.
//!
//! The outbox is *idle* while the queue is empty and no thread is writing. No other thread can
//! touch an idle outbox, so the connection's thread writes straight to the socket, at the cost of
//! one atomic load.
//!
//! Otherwise replies are queued and *one* thread at a time writes: the thread that found the front
//! ready. That thread takes all ready places, releases the lock, sends without blocking, and checks
//! the queue again. If the socket is full, a new *flush thread* continues under the write time-out,
//! so no other thread ever waits for a slow reader. Each connection has at most one flush thread.
//!
//! A [`Pusher`] lets other threads add places too, for messages (*pushes*) that are not replies. A
//! connection that has a pusher always queues its replies.
//!
//! If a ticket is dropped without a reply (after a panic, for example), the connection ends,
//! because a later reply must never take the missing reply's place. Replies that are completed
//! after that are discarded.
//!
//! The outbox itself has no limit. The connection's thread stops reading (`wait_for_room`) while too many bytes or
//! tickets are outstanding. The module `reply_budget` limits the memory of all connections together.
//!
//! A thread that sends to a *client* waits for the socket in steps (module `pause`), and decides
//! after each step whether to keep the connection. While the connection's thread waits for a
//! client, it reads the client's further requests ahead (module `read_ahead`). A send to any other
//! peer blocks in the kernel, under the write time-out.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, IoSlice};
use std::net::Shutdown;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::PollFlags;
use tls::Socket;

use crate::config::{Config, STACK_LEN};
use crate::counters::{Counters, count};
use crate::pause::{Pause, TooSlow, next_wait, wait_for};
use crate::peer_ends::PeerEndWatch;
use crate::push_backlog::Push;
use crate::read_ahead::{READ_AHEAD_AFTER, ReadAhead};
use crate::reply_budget::{ReplyAccount, ReplyBudget, ReplyClaim};
use crate::send::{self, send_all, send_ready};
use crate::socket_options::allow_pauses;
use crate::tenant_quotas::{Tenant, TenantBacklog};

/// When the socket is writable again, the connection's thread gives the flush thread this long to
/// write. Then it checks whether the client is still paused.
const FLUSH_TIME: Duration = Duration::from_millis(1);

/// A push ends the connection if more than this many bytes are unsent. This equals Redis's limit
/// for subscribers.
const PUSHED_LEN_MAX: usize = 32 << 20;

/// How long a client may stop reading while other connections wait for the memory of its replies.
/// After that, the next push ends the client's connection.
const PUSHED_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The outstanding replies of a connection, in order.
#[derive(Debug)]
pub(crate) struct Outbox {
    socket: Arc<Socket>,
    counters: Arc<Counters>,
    /// Whether no place is taken and no thread is writing. Changed under the lock, read without it.
    is_idle: AtomicBool,
    /// Whether the connection has ended. Changed under the lock, read without it.
    is_dead: AtomicBool,
    /// Whether the peer is a client that is logged in or needs no login.
    is_client: AtomicBool,
    write_timeout: Duration,
    keeps_paused_clients: bool,
    state: Mutex<State>,
    /// This connection's usage of the shared memory limits.
    account: ReplyAccount,
    /// Wakes the connection's thread when fewer bytes or tickets are outstanding; see
    /// `waiter_count`.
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
    /// How much of `ready_len` is counted against the shared limit.
    noted_len: usize,
    /// Threads that wait on `less`. Without any, the wake-up and its system call are skipped.
    waiter_count: usize,
    /// Since when the client has read nothing, while the flush thread waits for it.
    paused_since: Option<Instant>,
    /// Pushes that wait for the end of a reply that is sent in parts.
    deferred: Option<Vec<Ready>>,
    deferred_len: usize,
}

#[derive(Debug)]
enum Place {
    Ready(Ready),
    /// A reply that is not complete yet, with its memory claim if it is a large one.
    Awaited(Option<ReplyClaim>),
    /// A callback instead of a reply. The callback runs when all earlier replies are complete.
    Call(Call),
}

/// A callback that runs on the thread that completes a reply.
struct Call(Box<dyn FnOnce() + Send>);

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Call")
    }
}

/// One or more replies that are ready to be sent. Dropping them frees their memory claim, whether
/// or not they were sent.
#[derive(Debug)]
enum Ready {
    Own {
        bytes: Vec<u8>,
        _room: Option<ReplyClaim>,
    },
    /// A push, which many connections may share.
    Pushed(Push),
}

impl Ready {
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Own { bytes, .. } => bytes,
            Self::Pushed(push) => &push.message,
        }
    }
}

/// Lets any thread send messages to a client between its replies. It never waits for the client.
#[derive(Clone, Debug)]
pub struct Pusher(pub(crate) Arc<Outbox>);

impl Pusher {
    /// Queues a message without a system call. If the client is too far behind, ends the connection
    /// instead.
    pub fn queue(&self, message: Arc<[u8]>) {
        let (outbox, mut state) = (&self.0, self.0.lock());
        if outbox.is_dead() {
            return;
        }
        let len = state.ready_len + state.deferred_len;
        let has_paused = state.paused_since.is_some_and(|at| at.elapsed() >= PUSHED_PAUSE_MAX);
        let why = match len > PUSHED_LEN_MAX {
            true => TooSlow::TooManyPushes { limit: PUSHED_LEN_MAX },
            false if has_paused && outbox.account.holds_up_others(len) => TooSlow::OthersWait,
            false => match outbox.account.count_push(message, len) {
                Some(push) => return outbox.add_pushed(&mut state, Ready::Pushed(push)),
                None => TooSlow::OthersWait,
            },
        };
        drop(state);
        outbox.fail(&why.report(&outbox.socket));
    }

    /// Queues a reply to the client's own request, in order with the messages. Unlike a message, a
    /// reply never ends the connection of a slow client. The connection's thread must [wait for the
    /// reader](crate::Replies::wait_for_room) instead.
    pub fn queue_reply(&self, bytes: Vec<u8>) {
        let mut state = self.0.lock();
        if !self.0.is_dead() {
            self.0.add_pushed(&mut state, Ready::Own { bytes, _room: None });
        }
    }

    /// Sends as much of the queue as the socket accepts. Another thread sends the rest.
    pub fn flush(&self) {
        self.0.write();
    }

    /// Ends the connection.
    pub fn close(&self) {
        self.0.kill();
    }
}

/// A reservation for a later reply. Any thread can complete it, once.
#[derive(Debug)]
#[must_use = "a ticket that is dropped ends its connection"]
pub struct Ticket {
    outbox: Arc<Outbox>,
    number: u64,
    is_complete: bool,
}

impl Ticket {
    /// Completes this reply and sends all replies that are next in order, without waiting for the
    /// reader.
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
    /// Returns an empty outbox for `socket`, whose write time-out must already be set.
    pub(crate) fn new(
        socket: Arc<Socket>,
        counters: Arc<Counters>,
        reply_budget: &Arc<ReplyBudget>,
        config: &Config,
    ) -> Arc<Self> {
        Arc::new(Self {
            account: reply_budget.account(Arc::clone(&socket)),
            socket,
            counters,
            is_idle: AtomicBool::new(true),
            is_dead: AtomicBool::new(false),
            is_client: AtomicBool::new(false),
            write_timeout: config.write_timeout,
            keeps_paused_clients: config.keeps_paused_clients,
            state: Mutex::default(),
            less: Condvar::new(),
        })
    }

    pub(crate) fn counters(&self) -> Arc<Counters> {
        Arc::clone(&self.counters)
    }

    /// Returns whether everything was sent. Only the connection's thread may rely on the answer,
    /// because no other thread adds places.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_idle.load(Ordering::Acquire)
    }

    /// Sets whether the peer is treated as a client from now on.
    pub(crate) fn set_client(&self, is_client: bool) {
        if is_client == self.is_client.load(Ordering::Relaxed) {
            return;
        }
        self.is_client.store(is_client, Ordering::Relaxed);
        if is_client && self.keeps_paused_clients {
            // Ignore errors: if the socket has failed, the next read reports it.
            allow_pauses(self.socket.tcp()).unwrap_or_default();
        }
    }

    /// Returns whether the peer has closed the connection, or at least its sending side.
    pub(crate) fn has_peer_ended(&self) -> bool {
        #[cfg(target_os = "linux")]
        let ended = PollFlags::RDHUP;
        #[cfg(not(target_os = "linux"))]
        let ended = PollFlags::HUP;
        wait_for(&self.socket, ended, Duration::ZERO).is_ok_and(|found| !found.is_empty())
    }

    pub(crate) fn watch_peer_end(&self, callback: Box<dyn FnOnce() + Send>) -> PeerEndWatch {
        PeerEndWatch::begin(self.socket.tcp(), callback)
    }

    pub(crate) fn count_received(&self, len: usize) {
        self.counters.traffic.received_len.fetch_add(len as u64, Ordering::Relaxed);
    }

    fn count_sent(&self, len: usize) {
        if self.is_client.load(Ordering::Relaxed) {
            self.counters.traffic.sent_len.fetch_add(len as u64, Ordering::Relaxed);
        }
    }

    /// Returns whether the socket has bytes to read.
    pub(crate) fn has_input(&self) -> bool {
        rustix::io::ioctl_fionread(self.socket.tcp()).is_ok_and(|len| len > 0)
    }

    /// Sends `pieces` at once and waits for the reader. The outbox must be idle.
    pub(crate) fn send_direct(&self, pieces: &mut [IoSlice<'_>], ahead: &mut ReadAhead) {
        debug_assert!(self.is_idle(), "replies would overtake each other");
        let (len, mut is_counted) = (send::len_of(pieces), false);
        self.count_sent(len);
        let outcome = self.send(pieces, |since| {
            if !std::mem::replace(&mut is_counted, true) {
                self.account.note(0, len);
            }
            let paused = self.check_pause(since, len)?;
            ahead.wait(&self.socket, paused, self.write_timeout)
        });
        if is_counted {
            self.account.note(len, 0);
            ahead.end_wait();
        }
        if let Err(error) = outcome {
            self.fail(&error);
        }
    }

    /// Sends all `pieces`. Whenever a client's socket is full, calls `wait` with the time since
    /// which the client has read nothing.
    fn send(
        &self,
        mut pieces: &mut [IoSlice<'_>],
        mut wait: impl FnMut(Instant) -> io::Result<()>,
    ) -> io::Result<()> {
        let sent = send_ready(&self.socket, pieces)?;
        IoSlice::advance_slices(&mut pieces, sent);
        if pieces.is_empty() {
            return Ok(());
        }
        self.account.await_reader(|| {
            if !self.is_client.load(Ordering::Relaxed) {
                return send_all(&self.socket, pieces);
            }
            let mut pause = Pause::begin();
            while !pieces.is_empty() {
                wait(pause.since)?;
                let sent = send_ready(&self.socket, pieces)?;
                IoSlice::advance_slices(&mut pieces, sent);
                pause.note_taken(sent);
            }
            Ok(())
        })
    }

    /// Returns how long a client with `len` unsent bytes has gone without reading.
    ///
    /// # Errors
    /// `TimedOut` if the client must be disconnected.
    fn check_pause(&self, since: Instant, len: usize) -> io::Result<Duration> {
        let paused = since.elapsed();
        if paused < self.write_timeout {
            Ok(paused)
        } else if !self.keeps_paused_clients {
            Err(TooSlow::WriteTimeout.report(&self.socket))
        } else if self.account.holds_up_others(len) {
            Err(TooSlow::OthersWait.report(&self.socket))
        } else {
            Ok(paused)
        }
    }

    /// Appends a ready reply with its claim. [`Outbox::write`] sends it.
    pub(crate) fn push(&self, bytes: Vec<u8>, room: Option<ReplyClaim>) {
        let mut state = self.lock();
        if !self.is_dead() {
            self.is_idle.store(false, Ordering::Release);
            state.ready_len += bytes.len();
            state.places.push_back(Place::Ready(Ready::Own { bytes, _room: room }));
            self.update_ready_len(&mut state);
        }
    }

    fn add_pushed(&self, state: &mut State, pushed: Ready) {
        if let Some(deferred) = &mut state.deferred {
            state.deferred_len += pushed.bytes().len();
            return deferred.push(pushed);
        }
        self.is_idle.store(false, Ordering::Release);
        state.ready_len += pushed.bytes().len();
        state.places.push_back(Place::Ready(pushed));
        self.update_ready_len(state);
    }

    /// Starts holding pushes back if `is_deferred`. Otherwise queues the pushes that were held
    /// back.
    pub(crate) fn defer_pushes(&self, is_deferred: bool) {
        let mut state = self.lock();
        if is_deferred {
            state.deferred.get_or_insert_default();
        } else if let Some(all) = state.deferred.take().filter(|_| !self.is_dead()) {
            state.deferred_len = 0;
            all.into_iter().for_each(|pushed| self.add_pushed(&mut state, pushed));
        }
    }

    /// Queues `call` to run once all earlier replies are complete, on the thread that sends them.
    /// The caller must then call [`Outbox::write`].
    pub(crate) fn call_when_complete(&self, call: Box<dyn FnOnce() + Send>) {
        let mut state = self.lock();
        if !self.is_dead() {
            self.is_idle.store(false, Ordering::Release);
            state.places.push_back(Place::Call(Call(call)));
        }
    }

    /// Reserves the next place for a later reply, with its claim.
    pub(crate) fn reserve(self: &Arc<Self>, room: Option<ReplyClaim>) -> Ticket {
        let mut state = self.lock();
        let number = state.front_number + state.places.len() as u64;
        if !self.is_dead() {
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
    pub(crate) fn wait_for_room(&self, len_max: usize, awaited_max: usize, ahead: &mut ReadAhead) {
        let state = self.wait_while(|state| state.awaited_count >= awaited_max);
        let is_too_much = |state: &State| state.ready_len > self.account.ready_len_max(len_max);
        self.wait_for_reader(state, is_too_much, ahead);
    }

    pub(crate) fn wait_completed(&self) {
        drop(self.wait_while(|state| state.awaited_count > 0));
    }

    /// Waits until everything is sent.
    pub(crate) fn wait_idle(&self, ahead: &mut ReadAhead) {
        self.wait_for_reader(self.lock(), |_| !self.is_idle(), ahead);
    }

    /// Returns whether the connection has ended, so that further replies are discarded.
    pub(crate) fn is_dead(&self) -> bool {
        self.is_dead.load(Ordering::Acquire)
    }

    /// Wakes the connection's thread from a read, as if the peer had ended its side.
    pub(crate) fn shut_input(&self) {
        // Ignore errors: the socket may be closed already.
        self.socket.shutdown(Shutdown::Read).unwrap_or_default();
    }

    /// Ends the connection, closes its socket and discards outstanding replies.
    pub(crate) fn kill(&self) {
        let mut state = self.lock();
        self.is_dead.store(true, Ordering::Release);
        state.front_number += state.places.len() as u64;
        state.places.clear();
        state.awaited_count = 0;
        state.ready_len = 0;
        // Ignore errors: the socket may be closed already.
        self.socket.shutdown(Shutdown::Both).unwrap_or_default();
        self.settle(&mut state);
    }

    fn complete(self: &Arc<Self>, number: u64, bytes: Vec<u8>) {
        let mut state = self.lock();
        if self.is_dead() {
            return;
        }
        let index = usize::try_from(number - state.front_number).unwrap_or(usize::MAX);
        let len = bytes.len();
        if let Some(place) = state.places.get_mut(index) {
            let room = if let Place::Awaited(room) = place { room.take() } else { None };
            *place = Place::Ready(Ready::Own { bytes, _room: room });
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
            self.count_sent(len);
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
            if let Err(error) = self.send(rest, |since| self.wait_in_flush(since)) {
                self.fail(&error);
            }
            // Free the claims before the outbox becomes idle.
            batch.clear();
            let mut state = self.lock();
            state.end_writing(len);
            state.paused_since = None;
            batch = state.take_ready();
            sent = 0;
            self.count_sent(len_of(&batch));
            if batch.is_empty() {
                return self.settle(&mut state);
            }
            state.is_writing = true;
            self.update_ready_len(&mut state);
            self.wake(&state);
        }
    }

    /// Waits briefly for a client that has read nothing since `since`, and lets the connection's
    /// thread read ahead.
    fn wait_in_flush(&self, since: Instant) -> io::Result<()> {
        let mut state = self.lock();
        if state.paused_since.replace(since).is_none() {
            self.wake(&state);
        }
        let len = state.ready_len;
        drop(state);
        let paused = self.check_pause(since, len)?;
        wait_for(&self.socket, PollFlags::OUT, next_wait(paused, self.write_timeout)).map(drop)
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

    /// Counts the connection's replies against `tenant` from now on. Returns the tenant's backlog:
    /// its counter of unsent bytes.
    pub(crate) fn set_tenant(&self, tenant: Option<Tenant>) -> Option<Arc<TenantBacklog>> {
        self.account.set_tenant(tenant)
    }

    /// Claims memory for a large reply, if that is possible without waiting.
    ///
    /// Claims nothing while an earlier reply is outstanding, because that reply may take long, and
    /// other connections may need the memory.
    pub(crate) fn try_claim(&self, len: usize) -> Option<ReplyClaim> {
        let is_next = self.is_idle() || self.lock().awaited_count == 0;
        if is_next { self.account.try_claim(len) } else { None }
    }

    /// Waits for memory for a large reply. Returns `None` if the connection has ended.
    ///
    /// All earlier replies are sent first, which frees their claims, so connections cannot
    /// deadlock. The caller must therefore have handed all open tickets to other threads.
    pub(crate) fn claim(&self, len: usize, ahead: &mut ReadAhead) -> Option<ReplyClaim> {
        self.wait_idle(ahead);
        if self.is_dead() {
            return None;
        }
        let room = self.account.claim(len);
        if room.is_none() {
            self.kill();
        }
        room
    }

    /// Updates this connection's ready bytes in the shared limit.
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

    fn wait_while(&self, is_too_much: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let mut state = self.lock();
        while is_too_much(&state) && !self.is_dead() {
            state = self.wait(state, None);
        }
        state
    }

    /// Waits like [`wait_while`](Self::wait_while), for a condition that ends only when the peer
    /// reads its replies. While a client is paused, reads the client's further requests ahead.
    fn wait_for_reader<'a>(
        &'a self,
        mut state: MutexGuard<'a, State>,
        is_too_much: impl Fn(&State) -> bool,
        ahead: &mut ReadAhead,
    ) {
        while is_too_much(&state) && !self.is_dead() {
            let paused = state.paused_since.map(|since| since.elapsed());
            let Some(paused) = paused.filter(|paused| *paused >= READ_AHEAD_AFTER) else {
                ahead.end_wait();
                state = self.wait(state, paused.map(|paused| READ_AHEAD_AFTER - paused));
                continue;
            };
            drop(state);
            if let Err(error) = ahead.wait(&self.socket, paused, self.write_timeout) {
                self.fail(&error);
            }
            state = self.wait(self.lock(), Some(FLUSH_TIME));
        }
        ahead.end_wait();
    }

    /// Waits until less is outstanding or a client begins to pause, for `timeout` at most.
    fn wait<'a>(
        &self,
        mut state: MutexGuard<'a, State>,
        timeout: Option<Duration>,
    ) -> MutexGuard<'a, State> {
        state.waiter_count += 1;
        state = match timeout {
            Some(timeout) => {
                self.less.wait_timeout(state, timeout).unwrap_or_else(PoisonError::into_inner).0
            }
            None => self.less.wait(state).unwrap_or_else(PoisonError::into_inner),
        };
        state.waiter_count -= 1;
        state
    }

    /// Locks the state. Poisoning is ignored, because the code that changes the state cannot panic.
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
    /// Takes the ready places at the front, and runs the callbacks among them.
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

    /// Notes that `len` bytes were written, or discarded with the connection.
    fn end_writing(&mut self, len: usize) {
        self.is_writing = false;
        self.ready_len = self.ready_len.saturating_sub(len);
    }
}

fn slices_of(batch: &[Ready]) -> Vec<IoSlice<'_>> {
    batch.iter().map(|reply| IoSlice::new(reply.bytes())).collect()
}

fn len_of(batch: &[Ready]) -> usize {
    batch.iter().map(|reply| reply.bytes().len()).sum()
}

#[cfg(test)]
#[path = "tests/outbox.rs"]
mod tests;
